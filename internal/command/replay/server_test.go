package replay

import (
	"context"
	"errors"
	"net"
	"net/url"
	"os"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// During a failover the catalog connection reaches the old primary and later connections reach the new one.
// Both have the same system identifier and the same slots, but not the same WAL.
func TestAllConnectionsMustReachTheSameServer(t *testing.T) {
	t.Parallel()
	old := harness.Postgres(t, harness.Dedicated())
	old.Exec("CREATE PUBLICATION p")
	promoted := old.Standby(nil)
	promoted.Exec("SELECT pg_promote()")
	for _, pg := range []*harness.PG{old, promoted} {
		pg.Exec("SELECT pg_create_logical_replication_slot(s, 'pgoutput') FROM unnest('{s, s_anchor}'::text[]) s")
	}
	db, err := replication.ReadDatabase(t.Context(), connectTo(t, old))
	if err != nil {
		t.Fatal(err)
	}
	steps := map[string]func(ctx context.Context, s *session) error{
		"replay": func(ctx context.Context, s *session) error { return s.inspect(ctx) },
		"checkpoint set": func(ctx context.Context, s *session) (err error) {
			if err = s.Connect(ctx); err == nil {
				s.hold, err = s.Acquire(ctx)
			}
			return err
		},
	}
	for name, step := range steps {
		for later, want := range map[*harness.PG]error{old: nil, promoted: replication.ErrOtherServer} {
			s := &session{base: t.Context(), o: Options{Spec: connector.Spec{
				DSN: old.DSN(), AppName: "walrelay_test", Slot: "s", Publications: replication.PlanOptions{Publication: "p"}, Buffer: 1 << 20,
				ConnOptions: []replication.ConnOption{redirectAfterFirst(t, later)},
			}}}
			s.Spec, s.Live.Source, s.Publications = &s.o.Spec, db.Source(), []string{"p"}
			if err := step(t.Context(), s); !errors.Is(err, want) {
				t.Errorf("%s: error %v, want %v", name, err, want)
			}
			s.close()
		}
	}
}

func connectTo(t *testing.T, pg *harness.PG) *replication.Conn {
	t.Helper()
	conn, err := replication.Connect(t.Context(), pg.DSN(), "walrelay_test")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(context.WithoutCancel(t.Context())) })
	return conn
}

// redirectAfterFirst sends every connection but the first to pg.
func redirectAfterFirst(t *testing.T, pg *harness.PG) replication.ConnOption {
	t.Helper()
	to, err := url.Parse(pg.DSN())
	if err != nil {
		t.Fatal(err)
	}
	redirect := replication.WithDial(func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", to.Host)
	})
	first := true
	return func(cfg *pgconn.Config) {
		if !first {
			redirect(cfg)
		}
		first = false
	}
}
