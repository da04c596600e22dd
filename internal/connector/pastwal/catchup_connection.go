package pastwal

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

const (
	codeTooManyConnections = "53300"
	// readBuffer replaces the driver's 8 KiB, which would cost a system call for every 30 rows.
	readBuffer = 256 << 10
)

// connection is an ordinary connection with a walsender's settings, on which the text of values depends. The server
// drops its copy of the slot when it ends.
type connection struct {
	*pgconn.PgConn
	copied bool // it has a copy of the slot
	tooNew bool // see replication.ErrPublicationTooNew
}

func (s Source) connect(ctx context.Context) (*connection, error) {
	cfg, err := s.Config()
	if err != nil {
		return nil, err
	}
	c := &connection{}
	cfg = cfg.Copy()
	replication.PinServer(cfg, s.Server)
	delete(cfg.RuntimeParams, "replication")
	cfg.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { c.tooNew = c.tooNew || replication.NoticeTooNew(n) }
	// The usual frontend would cut a huge message as if it were one value.
	cfg.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		f := pgproto3.NewFrontend(bufio.NewReaderSize(r, readBuffer), w)
		f.SetMaxBodyLen(maxMessage)
		return f
	}
	if c.PgConn, err = pgconn.ConnectConfig(ctx, cfg); err != nil {
		return nil, err
	}
	return c, nil
}

// limitFile has the server end a call whose temporary file exceeds fileLimit. Nothing else bounds that file: a
// compressed value is small in the WAL, and a call cannot end inside a transaction. A lower limit stays in force.
func (c *connection) limitFile(ctx context.Context) error {
	limit := strconv.Itoa(fileLimit >> 10)
	_, err := c.row(ctx, `SELECT pg_catalog.set_config(name, $1::text, false) FROM pg_catalog.pg_settings
 WHERE name = 'temp_file_limit' AND setting::bigint NOT BETWEEN 0 AND $1::text::bigint`, limit)
	if replication.HasCode(err, replication.CodeInsufficientPrivilege) {
		return errNoFileLimit
	}
	if err != nil {
		return fmt.Errorf("set temp_file_limit: %w", err)
	}
	return nil
}

// slot returns the name of the connection's copy.
func (c *connection) slot() string { return "walrelay_catch_up_" + strconv.Itoa(int(c.PID())) }

// copySlot replaces the connection's copy with one of the slot source.
func (c *connection) copySlot(ctx context.Context, source string) error {
	if c.copied {
		if _, err := c.row(ctx, `SELECT FROM pg_catalog.pg_drop_replication_slot($1)`, c.slot()); err != nil {
			return fmt.Errorf("drop a copy of the slot: %w", err)
		}
	}
	if _, err := c.row(ctx, `SELECT FROM pg_catalog.pg_copy_logical_replication_slot($1, $2, true)`,
		source, c.slot()); err != nil {
		return fmt.Errorf("copy slot %s: %w", source, err)
	}
	c.copied = true
	return nil
}

// row returns the first row as text, or nil.
func (c *connection) row(ctx context.Context, sql string, args ...string) (row []string, err error) {
	params := make([][]byte, len(args))
	for i, arg := range args {
		params[i] = []byte(arg)
	}
	result := c.ExecParams(ctx, sql, params, nil, nil, nil).Read()
	if result.Err != nil || len(result.Rows) == 0 {
		return nil, result.Err
	}
	for _, value := range result.Rows[0] {
		row = append(row, string(value))
	}
	return row, nil
}

// checkReread fails if the copy would begin to read more than limit bytes before at.
func (c *connection) checkReread(ctx context.Context, at, limit checkpoint.LSN) error {
	row, err := c.row(ctx, `SELECT true FROM pg_catalog.pg_replication_slots
 WHERE slot_name = $1 AND $2::pg_catalog.pg_lsn - restart_lsn > $3::numeric`,
		c.slot(), at.String(), strconv.FormatUint(uint64(limit), 10))
	if err != nil {
		return fmt.Errorf("read a copy of the slot: %w", err)
	}
	if row != nil {
		return errReread
	}
	return nil
}

func (c *connection) close() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = c.Close(ctx) // the socket is closed in any case
}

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
