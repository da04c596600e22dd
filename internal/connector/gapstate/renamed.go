package gapstate

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/router/outbox"
)

// rename describes the past of an outbox table. Its JSON is the value of a fact.
type rename struct {
	Former []string  `json:"former"` // its other names
	At     time.Time `json:"at"`     // when the last rename was noticed
}

func renameKey(table string) string { return "renamed:" + table }

func (s State) renameOf(table string) (r rename) {
	_ = json.Unmarshal([]byte(s.Facts[renameKey(table)]), &r) // it is empty without a rename
	return r
}

// UseNames records the names that an outbox table has had, and reports whether one is new. isTaken reports whether
// another table has a name.
func (s *State) UseNames(table string, names []string, isTaken func(string) bool, now time.Time) (changed bool) {
	for _, name := range names {
		if name == table || slices.Contains(s.renameOf(table).Former, name) {
			continue
		}
		former := slices.Concat(s.renameOf(table).Former, s.renameOf(name).Former, []string{name})
		slices.Sort(former)
		value, _ := json.Marshal(rename{Former: slices.Compact(former), At: now}) // strings and a clock's time encode
		changed, _ = s.addFact(Fact{renameKey(table), string(value)})
		if !isTaken(name) { // so that a rename back is news
			delete(s.Facts, renameKey(name))
		}
	}
	return changed
}

// FormerNames returns the names under which an outbox table has chosen other topics, and until when. entry names the
// table, as that of router.Router.OutboxEntry does.
func (s State) FormerNames(entry *outbox.Options) (names []string, until time.Time) {
	r := s.renameOf(entry.Schema + "." + entry.Table)
	for _, name := range r.Former {
		schema, table, _ := strings.Cut(name, ".")
		hadOtherSchema := schema != entry.Schema && strings.Contains(entry.Topic, "{schema")
		hadOtherTable := table != entry.Table && strings.Contains(entry.Topic, "{table")
		if hadOtherSchema || hadOtherTable {
			names, until = append(names, name), r.At
		}
	}
	return names, until
}
