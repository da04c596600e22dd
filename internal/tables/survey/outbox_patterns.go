package survey

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/tables/guard"
	"github.com/walrelay/walrelay/replication"
)

// patternWarnings warns about outbox patterns that match no table, and about those whose future tables would lose their
// first events. Neither is refused: the first tenant may come later, and the application may wait before it writes.
func (s *Surveyor) patternWarnings(ctx context.Context, v *Result) (warnings []problem.Problem, err error) {
	for _, entry := range s.o.Publications.Outbox {
		if !glob.IsPattern(entry) {
			continue
		}
		if !slices.ContainsFunc(v.all, func(t replication.Table) bool { return glob.Covers(entry, t.String()) }) {
			warnings = append(warnings, problem.Notes(fmt.Sprintf("outbox pattern %s matches no table", entry))...)
		}
		if s.o.Existing || s.o.Snapshot.ReadsOutbox(entry) {
			continue
		}
		guarded, err := guard.Publishes(ctx, v.in.Conn, s.o.Publications.Publication, entry)
		if err != nil {
			return nil, err
		}
		if !guarded {
			text := fmt.Sprintf("outbox pattern %s reads no existing rows, so events that are "+
				"written to a new table before walrelay has published it are not sent; "+
				"to resolve: install the guard with check --fix, or use snapshot: pending, without snapshot.mode: never", entry)
			warnings = append(warnings, setupWarnings("outbox-pattern-skips-rows", []string{text})...)
		}
	}
	return warnings, nil
}
