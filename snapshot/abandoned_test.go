package snapshot

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

const (
	// timeScale is how many times shorter the timeouts are in these tests.
	timeScale = 20
	// growingRows has small rows, and then more large ones than the sockets can buffer.
	growingRows = `CREATE TABLE t AS SELECT n, repeat('x', CASE WHEN n > 150 THEN 500000 ELSE 1 END) AS v
  FROM generate_series(1, 300) n`
	evenRows = "CREATE TABLE t AS SELECT n, repeat('x', 250000) AS v FROM generate_series(1, 300) n"
	lockers  = ` FROM pg_locks JOIN pg_stat_activity a USING (pid)
 WHERE relation = 't'::regclass AND a.datname = current_database() AND backend_type = 'client backend'`
)

// scaleTimeouts replaces the readers by one with short timeouts.
func (s *stand) scaleTimeouts(opts ...replication.ConnOption) {
	scale := func(c *pgconn.Config) {
		for _, name := range []string{"idle_in_transaction_session_timeout", "tcp_user_timeout"} {
			ms, err := strconv.Atoi(c.RuntimeParams[name])
			if err != nil {
				s.t.Errorf("read %s: %v", name, err)
			}
			c.RuntimeParams[name] = strconv.Itoa(ms / timeScale)
		}
	}
	s.readers = NewReaders(s.t.Context(), ReaderOptions{
		Connect:      replication.NewConnector(s.DSN(), "walrelay_test", append(opts, scale)...),
		Publications: []string{testPublication},
	})
	s.readers.keepAlive /= timeScale
	s.t.Cleanup(s.readers.Close)
}

// freezingConn blocks its reader once that has received a number of bytes.
type freezingConn struct {
	net.Conn
	left   int
	frozen *atomic.Bool
	thaw   <-chan struct{}
}

func (c *freezingConn) Read(p []byte) (int, error) {
	if c.left <= 0 {
		c.frozen.Store(true)
		<-c.thaw
	}
	n, err := c.Conn.Read(p)
	c.left -= n
	return n, err
}

func TestAFrozenReaderLosesItsLock(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		order *Order
		wait  string // the server's wait event
	}{
		"between two fetches": {&Order{Kind: OrderWhole, Rows: 5}, "ClientRead"},
		"in a fetch":          {&Order{Kind: OrderWhole}, "ClientWrite"},
		"in a chunk":          {&Order{Kind: OrderRange, Key: []string{"n"}, Rows: 300}, "ClientWrite"},
	} {
		t.Run(name, func(t *testing.T) {
			if c.wait == "ClientWrite" && runtime.GOOS != "linux" {
				t.Skip("only Linux has tcp_user_timeout")
			}
			t.Parallel()
			s := mustStand(t, harness.DefaultMajor(t), evenRows, "ALTER TABLE t ADD PRIMARY KEY (n)")
			var frozen atomic.Bool
			s.scaleTimeouts(replication.WithDial(func(ctx context.Context, network, addr string) (net.Conn, error) {
				conn, err := new(net.Dialer).DialContext(ctx, network, addr)
				return &freezingConn{Conn: conn, left: 1 << 20, frozen: &frozen, thaw: t.Context().Done()}, err
			}))
			c.order.Table = s.mustTable("public.t")
			s.readers.Do(c.order)
			harness.WaitFor(t, "the freeze", harness.DefaultTimeout, func() (bool, error) { return frozen.Load(), nil })
			s.WaitValue(c.wait, "SELECT coalesce(max(wait_event), '')"+lockers)
			s.Exec("SET lock_timeout = '20s'; ALTER TABLE t ADD note text")
		})
	}
}

func TestASlowWholeReadEndsOnceAndWhole(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		table  string
		pieces int // that are taken before the wait
	}{
		"its first pieces wait":     {evenRows, 0},
		"it waits between fetches":  {evenRows, 140},
		"it waits for a long fetch": {growingRows, 5},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := mustStand(t, harness.DefaultMajor(t), c.table)
			s.scaleTimeouts()
			s.readers.Do(&Order{Kind: OrderWhole, Table: s.mustTable("public.t"), Bytes: 400_000})
			read := 0
			for pieces, last := 0, false; !last; pieces++ {
				if pieces == c.pieces { // the session outlives both timeouts without another fetch
					s.WaitValue("t", fmt.Sprintf("SELECT count(*) > 0"+lockers+" AND now() - query_start > '%d ms'",
						2*postgres.AbandonedAfter.Milliseconds()/timeScale))
				}
				piece := s.next()
				if piece.Err != nil || piece.Broken {
					t.Fatalf("the read broke after %d rows; error %v", read, piece.Err)
				}
				for i := range piece.Rows.Len() {
					if read++; string(piece.Rows.Tuple(i, nil)[0].Text) != strconv.Itoa(read) {
						t.Fatalf("row %d is out of order", read)
					}
				}
				if size := piece.Rows.Bytes(); size > 1e6 {
					t.Fatalf("a piece has %d bytes", size)
				}
				last = piece.Last
				s.readers.Recycle(piece)
			}
			if read != 300 {
				t.Errorf("read %d rows, want 300", read)
			}
			s.mustDo(&Order{Kind: OrderSnapshot})
		})
	}
}
