package config

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"
)

// LatestDefaults is the set of defaults that new files name. Set 1 is that of Default.
const LatestDefaults = 2

// laterDefault is the value of a key in a later set of defaults.
type laterDefault struct {
	since  int    // the first set that has it
	path   string // as in specs
	value  any    // of the field's type
	effect string // what a user notices
	// fits, if not nil, reports whether the value agrees with the rest of the file. Polling needs none: see walOnly.
	fits func(Config, keysInFile) bool
}

// keysInFile reports whether the file has the key at path.
type keysInFile func(path string) bool

// laterDefaults is the only place where sets of defaults differ. A set never changes once it is released.
func laterDefaults() []laterDefault {
	return []laterDefault{
		{
			since: 2, path: "dead-letter.events", value: EventsWait,
			effect: "an event that cannot be delivered waits, with all that follows it",
		},
		{
			since: 2, path: "source.secrets", value: secretsWithhold,
			effect: "a new column that is named like a secret is withheld, and one that is sent already stays",
		},
		{
			since: 2, path: "source.hold", value: Duration(24 * time.Hour),
			effect: "all tables wait a day for a topic or registry, or until the slot is in danger",
		},
		{
			since: 2, path: "source.catch-up.readers", value: 2,
			effect: "a large backlog is read through two temporary slots, if the server has room for them",
		},
		{
			since: 2, path: "source.toast", value: TOASTLookup,
			effect: "large values that an update leaves unchanged are looked up",
			// Under this key, the file has already chosen what becomes of those values.
			fits: func(_ Config, has keysInFile) bool { return !has("format.toast") },
		},
		{
			since: 2, path: "topics.compact-after", value: Duration(7 * 24 * time.Hour),
			effect: "new topics of tables with a key are compacted, and keep every change for a week",
			// Without lookups, compaction would remove the only record that has a large value.
			fits: func(c Config, _ keysInFile) bool { return c.Source.TOAST == TOASTLookup },
		},
		{
			since: 2, path: "source.dropped-partitions", value: map[string]string{"*.*": "keep"},
			effect: "the rows of a dropped partition stay in the topic without a warning",
			fits:   func(c Config, _ keysInFile) bool { return !c.IsOutbox("*.*") },
		},
		{
			since: 2, path: "source.detached-partitions", value: DetachedIgnore,
			effect: "a detached partition is not sent again as a table of its own",
		},
		{
			since: 2, path: "outbox[].binary-key", value: true,
			effect: "an event's bytea key has its bytes, and so another partition than with set 1",
			fits:   func(c Config, _ keysInFile) bool { return !c.Format.EncodesEventKeys() },
		},
		{
			since: 2, path: "snapshot.reread-limit", value: 1_000_000,
			effect: "an automatic re-read of over a million rows waits for approval",
		},
		{
			since: 2, path: "snapshot.old-records", value: oldRecordsRepair,
			effect: "old rows are sent again when a column is added with a default, renamed, included or hidden",
		},
		{
			since: 2, path: "topics.added-values", value: true,
			effect: "a schema-change record has the value of an added column",
			// A registry may reject another property in the JSON Schema of an existing subject.
			fits: func(c Config, _ keysInFile) bool { return c.Format.Value != "json-schema" },
		},
		{since: 2, path: "audit.enabled", value: true, effect: "the audit compares tables with their topics"},
		{
			since: 2, path: "audit.interval", value: Duration(24 * time.Hour), fits: leavesAuditOpen,
			effect: "the audit compares each table once a day",
		},
		{
			since: 2, path: "audit.limited", value: true, fits: leavesAuditOpen,
			effect: "the audit leaves out tables and topics above the limit for re-reads",
		},
	}
}

// leavesAuditOpen is false for a file that turns the audit on itself, and so expects all tables, round after round.
func leavesAuditOpen(_ Config, has keysInFile) bool { return !has("audit.enabled") }

// applyDefaults gives the keys that the file omits the values of its set of defaults.
func (c *Config) applyDefaults(has keysInFile) {
	for _, d := range laterDefaults() {
		if d.since > c.Defaults || !d.appliesTo(*c, has) {
			continue
		}
		for path, field := range c.fieldsWithKey(d.path) {
			if !has(path) {
				field.Set(reflect.ValueOf(d.value))
			}
		}
	}
}

// DescribeDefaults returns one line for the operator: that a later set of defaults exists, or what this set causes.
func (c Config) DescribeDefaults() string {
	if c.Defaults < LatestDefaults {
		return fmt.Sprintf("the file has the defaults of set %d; \"defaults: %d\" selects those for production "+
			"(docs/reference/configuration.md#sets-of-defaults)", c.Defaults, LatestDefaults)
	}
	parts := []string{fmt.Sprintf("the file has the defaults of set %d", c.Defaults)}
	for _, d := range laterDefaults() {
		for _, field := range c.fieldsWithKey(d.path) {
			if reflect.DeepEqual(field.Interface(), d.value) {
				parts = append(parts, fmt.Sprintf("%s (%s)", d.effect, d.path))
				break
			}
		}
	}
	return strings.Join(parts, "; ")
}

func (d laterDefault) appliesTo(c Config, has keysInFile) bool {
	covers := func(k struct{ path, why string }) bool { return strings.HasPrefix(d.path+".", k.path+".") }
	if c.Source.Mode == ModePolling && slices.ContainsFunc(append(walOnly(), tableFormatKeys()...), covers) {
		return false
	}
	return d.fits == nil || d.fits(c, has)
}

// fieldsWithKey returns the fields of a key, by their path in the file. A key in a list, such as outbox[].after, has
// one field for each entry.
func (c *Config) fieldsWithKey(key string) map[string]reflect.Value {
	found := map[string]reflect.Value{}
	var walk func(v reflect.Value, path string)
	walk = func(v reflect.Value, path string) {
		switch {
		case !strings.HasPrefix(key, specPath(path)):
		case specPath(path) == key:
			found[path] = v
		case isGroup(v.Type()):
			for _, f := range fieldsOf(v) {
				walk(f.value, join(path, f.key))
			}
		case isGroupList(v.Type()):
			for i := range v.Len() {
				walk(v.Index(i), fmt.Sprintf("%s[%d]", path, i))
			}
		}
	}
	walk(reflect.ValueOf(c).Elem(), "")
	return found
}
