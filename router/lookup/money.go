package lookup

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/router"
)

// ReadMoneyScale tells `types: debezium` how many decimals money has. The text of a value does not show that: 1.250
// is a thousand yen, or one dinar and a quarter. lc_monetary cannot be pinned, because it gives the stored integer its
// meaning.
func (l *Lookup) ReadMoneyScale(o *router.Options) error {
	if o.Debezium == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(l.base, Timeout)
	defer cancel()
	d := *o.Debezium // other routers share the original
	const sql = "SELECT pg_catalog.scale(1::pg_catalog.money::pg_catalog.numeric)"
	if err := postgres.QueryOnce(ctx, l.conn, sql).Scan(&d.MoneyScale); err != nil {
		return fmt.Errorf("read the decimals of money: %w", err)
	}
	o.Debezium = &d
	return nil
}
