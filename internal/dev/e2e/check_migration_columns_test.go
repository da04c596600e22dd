package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestCheckingAMigrationListsTheNewColumnsThatNoRuleHides(t *testing.T) {
	t.Parallel()
	u, k := startNewUser(t), harness.Kafka(t)
	u.dsn, u.broker = u.pg.DSN(), k.Brokers()[0]
	u.configure(k.Unique(), `, columns: {public.orders: {include: ["*", phone], exclude: [tax_id], gone: [tax_id]}}`, "",
		"outbox: [{table: public.outbox}]")
	u.write("m.sql", "ALTER TABLE orders ADD tax_id text, ADD phone text; ALTER TABLE outbox ADD remark text")
	out := u.sh(0, "walrelay check -c c.yaml --migration m.sql --migration-timeout 1m",
		"public.orders gets the columns (phone)")
	if strings.Contains(out, "public.outbox gets") {
		t.Error("a column of the outbox is listed, although no event has it")
	}
}
