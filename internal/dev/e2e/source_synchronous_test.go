package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestASynchronousStandbyThatIsWalrelayIsNamed(t *testing.T) {
	t.Parallel()
	b := newFixtureOn(t, harness.Postgres(t, harness.Dedicated()), harness.Kafka(t))
	b.pg.Exec(`CREATE TABLE t (id int PRIMARY KEY)`)
	p := b.stream()
	b.pg.Exec(`ALTER SYSTEM SET synchronous_standby_names = '*'`)
	b.pg.Exec(`SELECT pg_reload_conf()`)
	wantLine(t, p.WaitLog(longTimeout, hasCode(problem.Setup), mentions("synchronous_standby_names")),
		harness.Message("synchronous_standby_names = '*' includes walrelay"))
	if _, status := p.Admin().Get("/status"); !strings.Contains(status, "includes walrelay") {
		t.Errorf("/status does not say so: %s", status)
	}
	if code, body := p.Admin().Get("/readyz"); code != 200 {
		t.Errorf("a warning made it unready: %s", body)
	}
	b.pg.Exec(`ALTER SYSTEM SET synchronous_standby_names = ''`)
	b.pg.Exec(`SELECT pg_reload_conf()`)
	harness.WaitFor(t, "the warning to end", longTimeout, func() (bool, error) {
		_, status := p.Admin().Get("/status")
		return !strings.Contains(status, "includes walrelay"), nil
	})
	b.stop(p)
}
