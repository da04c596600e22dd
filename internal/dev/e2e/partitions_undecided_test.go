package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The only record of p_1 has expired, so no comparison finds its row.
//
//test:extended
func TestALossThatAnAgedTopicCannotShowIsReportedAsUnknown(t *testing.T) {
	t.Parallel()
	b := newOperationsFixture(t, harness.Postgres(t), "managed")
	b.pg.Exec(strings.ReplaceAll(partitionedSQL, "#", "p"))
	b.untilCaughtUp()
	b.expire(b.topic("p"))
	b.pg.Exec("TRUNCATE p_1; ANALYZE p_1")
	undecided := exactMessage("cannot tell whether a partition was truncated or only compacted")
	hint := wantLogged(t, b.untilCaughtUp(), undecided).Field("hint")
	p := b.stream()
	dismiss := strings.Replace(regexp.MustCompile(`dismiss [^;]*`).FindString(hint), "FILE", p.ConfigFile, 1) + " --yes"
	if code := harness.Start(t, nil, strings.Fields(dismiss)...).Wait(snapshotTimeout); code != 0 {
		t.Fatalf("%s: exit code %d", dismiss, code)
	}
	p.WaitLog(snapshotTimeout, exactMessage(logmsg.StaleDismissed))
}
