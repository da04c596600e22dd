//go:build year

package year

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"
)

// kind is a column of the report.
type kind string

const (
	wrongRows     kind = "wrong rows"
	wrongEvents   kind = "wrong events"
	leaks         kind = "leaks"
	falseWarnings kind = "false warnings"
	needlessCalls kind = "needless calls"
	missingCalls  kind = "missing calls"
	calls         kind = "calls"
	rowsRead      kind = "rows sent by reads"
	rowsRepeated  kind = "without need"

	shownFaults = 6 // of a kind in a month
)

// report counts what each month has brought. It is safe for concurrent use.
type report struct {
	t      *testing.T
	began  time.Time
	mu     sync.Mutex
	months []tally
}

type tally struct {
	name          string
	counts, shown map[kind]int
}

// newReport returns a report that is printed when the test ends.
func newReport(t *testing.T) *report {
	r := &report{t: t, began: time.Now()}
	r.begin("set-up")
	t.Cleanup(r.show)
	return r
}

func (r *report) begin(name string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.t.Logf("%s, month %d: %s", time.Since(r.began).Round(time.Second), len(r.months), name)
	r.months = append(r.months, tally{name, map[kind]int{}, map[kind]int{}})
}

func (r *report) current() tally { return r.months[len(r.months)-1] }

func (r *report) add(k kind, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.current().counts[k] += n
}

func (r *report) count(k kind) int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.current().counts[k]
}

// fault is add for something that fails the test.
func (r *report) fault(k kind, n int, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := r.current()
	m.counts[k] += n
	if m.shown[k]++; m.shown[k] <= shownFaults {
		r.t.Errorf("%s: %.900s", k, fmt.Sprintf(format, args...))
	}
}

func (r *report) show() {
	kinds := []kind{
		wrongRows, wrongEvents, leaks, falseWarnings, needlessCalls, missingCalls, calls, rowsRead, rowsRepeated,
	}
	var text strings.Builder
	table := tabwriter.NewWriter(&text, 0, 0, 2, ' ', 0)
	for _, k := range kinds {
		fmt.Fprint(table, "\t", k)
	}
	for _, m := range r.months {
		fmt.Fprint(table, "\n", m.name)
		for _, k := range kinds {
			fmt.Fprint(table, "\t", m.counts[k])
		}
	}
	must(r.t, table.Flush())
	r.t.Logf("seed %d\n%s", *seed, &text)
}
