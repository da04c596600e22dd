package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The only record of p_1 has expired, so no comparison finds its row.
func TestALossThatAnAgedTopicCannotShowIsReportedAsUnknown(t *testing.T) {
	t.Parallel()
	b := newOperationsFixture(t, harness.Postgres(t), "managed")
	b.pg.Exec(strings.ReplaceAll(partitionedSQL, "#", "p"))
	b.untilCaughtUp()
	b.expire(b.topic("p"))
	b.pg.Exec("TRUNCATE p_1; ANALYZE p_1")
	p := b.stream()
	hint := p.WaitLog(snapshotTimeout, exactMessage("cannot tell whether a partition was truncated or only compacted")).
		Field("hint")
	waitMarks := func(want bool) {
		harness.WaitFor(t, "the checkpoint to have or lose the warning", snapshotTimeout, func() (bool, error) {
			marks := b.checkpoint().Members["public.p"].Marks
			warns := len(marks) > 0 && strings.Contains(marks[0].Text, hint)
			return warns == want, nil
		})
	}
	waitMarks(true)
	dismiss := strings.Replace(regexp.MustCompile(`snapshot [^;]*`).FindString(hint), "FILE", p.ConfigFile, 1)
	if code := harness.Start(t, nil, strings.Fields(dismiss)...).Wait(snapshotTimeout); code != 0 {
		t.Fatalf("%s: exit code %d", dismiss, code)
	}
	waitMarks(false)
}
