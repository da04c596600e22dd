package e2e

import (
	"net/http"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// silenceLimit is the time in which the connector must detect silence, plus a margin for a busy machine.
const silenceLimit = 3 * time.Minute

func TestAStreamThatFallsSilentIsOpenedAgain(t *testing.T) {
	t.Parallel()
	for name, lost := range map[string]harness.Direction{
		"what the server sends is lost": harness.ToClient,
		"both directions are lost":      harness.Both,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newFixture(t, `CREATE TABLE t (id int PRIMARY KEY)`)
			proxy := harness.StartProxy(t, b.pg.Server.Addr())
			b.set("source.dsn", b.pg.ProxyDSN(proxy.Addr()))
			p := b.stream()
			b.pg.Exec(`INSERT INTO t VALUES (1)`)
			b.wantIDs("t", []int{1})
			before := len(p.Lines())
			if proxy.Forget(lost) == 0 {
				t.Fatal("no connection was open")
			}
			b.pg.Exec(`INSERT INTO t VALUES (2)`)
			harness.WaitFor(t, "the connector not to be ready", silenceLimit, func() (bool, error) {
				code, _ := p.Admin().Get("/readyz")
				return code == http.StatusServiceUnavailable, nil
			})
			p.WaitLogAfter(before, silenceLimit, exactMessage(logmsg.Streaming))
			b.wantIDs("t", []int{1, 2})
			harness.WaitFor(t, "the connector to be ready", silenceLimit, func() (bool, error) {
				code, _ := p.Admin().Get("/readyz")
				return code == http.StatusOK, nil
			})
			b.stop(p)
		})
	}
}
