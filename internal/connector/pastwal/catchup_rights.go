package pastwal

import (
	"context"
	"errors"
	"fmt"

	"github.com/walrelay/walrelay/replication"
)

// FileLimit returns the highest temp_file_limit under which a pass runs.
func FileLimit() string { return fmt.Sprintf("%dMB", fileLimit>>20) }

// MayCatchUp reports whether the role of conn has the right that a pass needs. It changes nothing.
func MayCatchUp(ctx context.Context, conn *replication.Conn) (bool, error) {
	tx, err := conn.Begin(ctx)
	if err != nil {
		return false, fmt.Errorf("try to set temp_file_limit: %w", err)
	}
	err = (&connection{PgConn: conn.PgConn()}).limitFile(ctx)
	if errors.Is(err, errNoFileLimit) {
		return false, tx.Rollback(ctx)
	}
	return err == nil, errors.Join(err, tx.Rollback(ctx))
}
