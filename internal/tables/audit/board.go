package audit

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/internal/base/problem"
)

// TableStatus is what the audit knows about one table. Its maps and slices must not be modified.
type TableStatus struct {
	Table string `json:"table"`
	// Summary has the other fields as a sentence.
	Summary string `json:"summary"`
	// Equal is the time up to which no difference was found; zero for never.
	Equal time.Time `json:"equal_up_to,omitzero"`
	// Incomplete is why that does not show the topic to be equal to the table.
	Incomplete string `json:"incomplete,omitempty"`
	// Outdated is set if the topic has differed since then.
	Outdated bool `json:"outdated,omitempty"`
	// Unchecked counts the rows that had no record to compare with.
	Unchecked int64 `json:"unchecked,omitempty"`
	// Intended counts the rows that differ because of source.skip, the publication or a dismissal.
	Intended int64 `json:"intended,omitempty"`
	// Differences counts those that are not repaired, by kind. Advice is what to do about them.
	Differences map[string]int64 `json:"differences,omitempty"`
	Examples    []Example        `json:"examples,omitempty"`
	Advice      string           `json:"advice,omitempty"`
	Repairing   bool             `json:"repairing,omitempty"`
	Repaired    *Repaired        `json:"repaired,omitempty"`
	// Problem is why the last comparison failed.
	Problem string `json:"problem,omitempty"`
	// MarkedAdvice is Advice with the marks of problem.Run, if Advice is not empty.
	MarkedAdvice string `json:"-"`
	// AboveLimit means that the table is left out for snapshot.reread-limit.
	AboveLimit bool `json:"above_limit,omitempty"`

	differed, proved time.Time // see State
	due              time.Time // when Equal is a period old
}

// Repaired is the last repair of a table.
type Repaired struct {
	At          time.Time        `json:"at"`
	Differences map[string]int64 `json:"differences"`
	Examples    []Example        `json:"examples,omitempty"`
}

// shownExamples is how many keys fit into a line.
const shownExamples = 3

// describe formats differences, as in: missing 2, extra 1, such as {"id":1}.
func describe(differences map[string]int64, examples []Example) string {
	var counts, keys []string
	for _, kind := range append(kinds(true), disordered) {
		if n := differences[kind]; n > 0 {
			counts = append(counts, fmt.Sprintf("%s %d", kind, n))
		}
	}
	for _, e := range examples[:min(len(examples), shownExamples)] {
		keys = append(keys, e.Key)
	}
	if len(keys) > 0 {
		counts = append(counts, "such as "+strings.Join(keys, ", "))
	}
	return strings.Join(counts, ", ")
}

// clock formats t in UTC, with its date unless that is today.
func clock(t, now time.Time) string {
	t = t.UTC()
	if t.Format(time.DateOnly) == now.UTC().Format(time.DateOnly) {
		return t.Format(time.TimeOnly) + " UTC"
	}
	return t.Format(time.DateTime) + " UTC"
}

func (s *TableStatus) finding() string { return "differs: " + describe(s.Differences, s.Examples) }

func (s *TableStatus) summarize(now time.Time) string {
	var parts []string
	add := func(format string, args ...any) { parts = append(parts, fmt.Sprintf(format, args...)) }
	switch {
	case len(s.Differences) > 0:
		add("%s", s.finding())
		if s.Repairing {
			add("repairing")
		} else if s.Advice != "" {
			add("%s", s.Advice)
		}
	case s.Problem != "":
	case s.AboveLimit:
		add("not compared: the table is above snapshot.reread-limit; walrelay verify compares it")
	case !s.Equal.IsZero() && !s.Outdated: // an earlier comparison says nothing about a topic that has differed since
		if s.Incomplete != "" {
			add("no difference up to %s, but incomplete, because %s", clock(s.Equal, now), s.Incomplete)
		} else {
			add("compared and equal up to %s", clock(s.Equal, now))
		}
		if s.Unchecked > 0 {
			add("%d rows are not compared", s.Unchecked)
		}
		if s.Intended > 0 {
			add("%d rows differ on purpose (source.skip, the publication or a dismissal)", s.Intended)
		}
	case !s.differed.IsZero():
		add("not compared since the repair")
	default:
		add("not compared yet")
	}
	if s.Problem != "" {
		add("not compared: %s", s.Problem)
	}
	if r := s.Repaired; r != nil && len(s.Differences) == 0 {
		add("repaired at %s: %s", clock(r.At, now), describe(r.Differences, r.Examples))
	}
	return strings.Join(parts, "; ")
}

// HideValues removes the examples, and the values that an error quotes.
func (s *TableStatus) HideValues(now time.Time) {
	s.Examples, s.Problem = nil, problem.HideValues(s.Problem)
	if r := s.Repaired; r != nil {
		s.Repaired = &Repaired{At: r.At, Differences: r.Differences}
	}
	s.Summary = s.summarize(now)
}

// rank puts the tables that need attention first.
func (s *TableStatus) rank() int {
	return slices.Index([]bool{len(s.Differences) > 0, s.Problem != "", s.Repaired != nil, s.Equal.IsZero(), true}, true)
}

// Board publishes the results of the audit. It outlives sessions, and is safe for concurrent use.
type Board struct {
	verified, due, incomplete, open *prometheus.GaugeVec
	found                           *prometheus.CounterVec

	mu     sync.Mutex
	tables map[string]TableStatus
}

// NewBoard returns an empty Board. It registers its metrics with reg, if not nil.
func NewBoard(reg prometheus.Registerer) *Board {
	b := &Board{
		tables: map[string]TableStatus{},
		verified: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "walrelay_audit_verified_timestamp_seconds",
			Help: "Time up to which the audit proved a table equal to its topic; 0 for never.",
		}, []string{"table"}),
		due: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "walrelay_audit_due_timestamp_seconds",
			Help: "Time of the last comparison without a difference, plus audit.interval; 0 if there was none.",
		}, []string{"table"}),
		incomplete: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "walrelay_audit_incomplete", Help: "1 if the audit cannot see all of a table, or leaves it out.",
		}, []string{"table"}),
		open: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "walrelay_audit_open_differences", Help: "Differences that the audit found and that are not repaired.",
		}, []string{"table"}),
		found: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "walrelay_audit_differences_total", Help: "Differences that the audit found, by table and kind.",
		}, []string{"table", "kind"}),
	}
	if reg != nil {
		reg.MustRegister(b.verified, b.due, b.incomplete, b.open, b.found)
	}
	return b
}

// Status returns all tables. Those with differences or problems come first.
func (b *Board) Status(now time.Time) []TableStatus {
	b.mu.Lock()
	list := slices.Collect(maps.Values(b.tables))
	b.mu.Unlock()
	for i := range list {
		s := &list[i]
		s.Outdated = !s.Equal.IsZero() && s.Equal.Before(s.differed)
		if s.Incomplete == "" && !s.Equal.IsZero() && s.Equal.Equal(s.differed) {
			s.Incomplete = "not everything could be compared before the last restart"
		}
		s.Summary = s.summarize(now)
	}
	slices.SortFunc(list, func(x, y TableStatus) int { return cmp.Or(x.rank()-y.rank(), cmp.Compare(x.Table, y.Table)) })
	return list
}

func (b *Board) set(s TableStatus, outbox bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, known := b.tables[s.Table]; !known {
		for _, kind := range kinds(outbox) {
			b.found.WithLabelValues(label(s.Table), kind)
		}
	}
	b.tables[s.Table] = s
	b.verified.WithLabelValues(label(s.Table)).Set(timestamp(s.proved))
	if s.AboveLimit {
		b.due.DeleteLabelValues(label(s.Table))
	} else {
		b.due.WithLabelValues(label(s.Table)).Set(timestamp(s.due))
	}
	incomplete := 0.0
	if s.AboveLimit || s.Equal.After(s.proved) {
		incomplete = 1
	}
	b.incomplete.WithLabelValues(label(s.Table)).Set(incomplete)
	b.open.WithLabelValues(label(s.Table)).Set(float64(sum(s.Differences)))
}

func timestamp(t time.Time) float64 { return float64(max(t.UnixMilli(), 0)) / 1000 }

// count adds the differences that are new. Each comparison finds the unrepaired ones again.
func (b *Board) count(table string, before, now map[string]int64) {
	for kind, n := range now {
		b.found.WithLabelValues(label(table), kind).Add(float64(max(n-before[kind], 0)))
	}
}

func (b *Board) remove(table string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.tables, table)
	b.verified.DeleteLabelValues(label(table))
	b.due.DeleteLabelValues(label(table))
	b.incomplete.DeleteLabelValues(label(table))
	b.open.DeleteLabelValues(label(table))
}

// label makes a table's name acceptable to Prometheus.
func label(table string) string { return strings.ToValidUTF8(table, "_") }
