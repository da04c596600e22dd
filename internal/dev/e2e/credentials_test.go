package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestARotatedPasswordIsReloaded(t *testing.T) {
	t.Parallel()
	pg, kafka := harness.Postgres(t), harness.Kafka(t)
	name, file := "rotate_"+kafka.Unique(), filepath.Join(t.TempDir(), "password")
	store := func(password string) {
		if err := os.WriteFile(file, []byte(password), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	pg.Exec(`CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1);
		CREATE ROLE ` + name + ` LOGIN SUPERUSER PASSWORD 's3cr3t-1'`)
	t.Cleanup(func() { pg.Exec(`DROP OWNED BY ` + name + `; DROP ROLE ` + name) })
	store("s3cr3t-1")
	p := harness.Start(t, map[string]any{
		"name": name, "admin": map[string]any{"listen": ""}, "kafka": map[string]any{"brokers": kafka.Brokers()},
		"source": map[string]any{
			"dsn":              fmt.Sprintf("postgres://%s@%s/%s", name, pg.Server.Addr(), pg.Name),
			"password-command": []string{"cat", file},
		},
	})
	kafka.WaitCommitted(t, name+".public.t", 1)

	pg.Exec(`ALTER ROLE ` + name + ` PASSWORD 's3cr3t-2'`)
	for i, fault := range []struct{ stored, cause, logged string }{
		{"s3cr3t-1", "28P01", "password authentication failed"},
		{"", "source.password-command", "source.password-command"},
	} {
		store(fault.stored)
		pg.Exec(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = $1`, name)
		wantLine(t, p.WaitLog(time.Minute, mentions(fault.cause)), harness.Text(fault.logged))
		pg.Exec(`INSERT INTO t VALUES ($1)`, i+2)
		store("s3cr3t-2")
		kafka.WaitCommitted(t, name+".public.t", i+2)
	}
	p.Term()
	if code := p.Wait(time.Minute); code != 0 || strings.Contains(p.Stderr(), "s3cr3t") {
		t.Errorf("exit code %d: %s", code, p.Stderr())
	}

	// The DSN has no password, so each command must obtain one.
	for _, command := range []string{"slot show", "snapshot --table public.t", "reset --yes"} {
		c := harness.Start(t, nil, append(strings.Fields(command), "-c", p.ConfigFile)...)
		if code := c.Wait(time.Minute); code != 0 {
			t.Errorf("%s: exit code %d: %s", command, code, c.Stderr())
		}
	}
}
