package membership

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// The differences that only Rules finds.
const (
	differenceType       = replication.Difference(stale.WhyNewType)
	differenceKeyAltered = replication.Difference(stale.WhyKeyAltered)
	differenceName       = replication.Difference(stale.WhyNewName)
)

// inDoubt reports whether every record may still be right. The table is compared before it is read again.
func inDoubt(d replication.Difference) bool { return !tablestate.NeedFor(stale.Subject(d)).Certain() }

// isCertain reports whether a difference causes a repair without a comparison.
func isCertain(d replication.Difference) bool { return d != replication.DifferenceNone && !inDoubt(d) }

// CanCompare reports whether topics with these records are expected to equal their tables. If not, a table in doubt is
// read again at once.
func CanCompare(o router.Options) bool {
	return !slices.Contains(o.Skip, replication.OpCreate) && !slices.Contains(o.Skip, replication.OpUpdate)
}

// Rules is the one decision whether a change in the catalog can make a topic differ from its table. The connector,
// verify and check --migration all use it. The zero value is for plain JSON.
type Rules struct {
	keys    map[string][]string // source.keys
	topic   func(schema, table string) string
	sharing extras.SharingFunc
	// overrides is nil if no table has a partition-by.
	overrides func(schema, table string) extras.Table
	// debezium means that Member.Implied counts, and that a type's modifier decides how its values are written.
	debezium bool
	// typedKeys means that a key's bytes include its schema or the schema's id.
	typedKeys bool
	unwrapped bool // records have no envelope
}

// NewRules returns the Rules for the records that o describes.
func NewRules(o router.Options) Rules {
	embedsSchemas := o.Debezium != nil && o.Debezium.Schemas
	return Rules{
		keys: o.Keys, topic: o.TableTopic, sharing: o.Sharing, overrides: o.Overrides, debezium: o.Debezium != nil,
		typedKeys: embedsSchemas || o.Encoding.Key.Registered(), unwrapped: o.Unwrapped,
	}
}

// judge compares a member with its state at an earlier poll. See replication.JudgeMember for truncate.
func (r Rules) judge(
	ctx context.Context, db Catalog, old, now checkpoint.Member, before checkpoint.CatalogPoll,
) (d replication.Difference, truncate uint32, err error) {
	constraint := old.Constraint
	old.Constraint = now.Constraint // a new constraint on the same columns is judged below
	d, truncate, err = db.Judge(ctx, old, now, before)
	if err != nil || isCertain(d) {
		return d, truncate, err
	}
	if now.Outbox || old.Entries == nil { // events are not sent again, and a first proof has no former types
		return d, truncate, nil
	}
	typed := r.compareTypes(old, now)
	switch {
	case isCertain(typed):
		return typed, 0, nil
	case typed == replication.DifferenceNone && constraint == now.Constraint:
		return d, truncate, nil
	case old.Types == "" && r.typedKeys: // from an older release; the key may have another type
		return replication.DifferenceKey, 0, nil
	case d != replication.DifferenceNone:
		return d, 0, nil
	case typed == replication.DifferenceNone && old.Types != "":
		if kept, err := db.KeyKept(ctx, now.OID, constraint, before); err != nil || kept {
			return replication.DifferenceNone, 0, err
		}
	}
	return differenceKeyAltered, 0, nil
}

// compareTypes judges the columns that both members have. A type change that alters values but not their kind rewrites
// the table, which is judged by its file.
func (r Rules) compareTypes(old, now checkpoint.Member) (d replication.Difference) {
	if old.Types == now.Types {
		return d
	}
	former, types, inKey := strings.Split(old.Types, ","), strings.Split(now.Types, ","), keyColumns(now)
	for i := range min(len(former), len(types)) {
		a, b := former[i], types[i]
		dropped := a == "" || b == ""
		if a == b || dropped {
			continue
		}
		modified := strings.Contains(a+b, ".")
		modifierCounts := modified && r.debezium
		switch {
		case kindOf(a) != kindOf(b): // ALTER TABLE a ALTER v TYPE text, from integer
			return differenceType
		case modifierCounts && !sameScale(a, b): // ALTER TABLE a ALTER v TYPE timestamp(6), from timestamp(3)
			return differenceType
		case inKey(i) && r.typedKeys: // ALTER TABLE a ALTER id TYPE bigint, from integer
			return replication.DifferenceKey
		case inKey(i) && !modified: // the keys may have another order, in which an unfinished read has skipped some
			d = differenceKeyAltered
		}
	}
	return d
}

// kindOf returns the part of an item of Member.Types that is equal for types whose values can have equal records.
func kindOf(item string) string {
	if item[0] > '9' {
		return item[:1]
	}
	oid, _, _ := strings.Cut(item, ".")
	return oid
}

// sameScale reports whether two items of Member.Types are numerics with the same scale.
func sameScale(a, b string) bool { return scaleOf(a) >= 0 && scaleOf(a) == scaleOf(b) }

// numericPrefix begins the item of Member.Types for a numeric with a modifier.
const numericPrefix = "1700."

// scaleOf returns the scale of a numeric, or -1 for any other item of Member.Types.
func scaleOf(item string) int {
	modifier, isNumeric := strings.CutPrefix(item, numericPrefix)
	typmod, err := strconv.Atoi(modifier)
	if err != nil || !isNumeric {
		return -1
	}
	return (typmod - 4) & 0xffff // PostgreSQL adds 4 to the precision and scale
}

// keyColumns returns a function that reports whether the column with an index in Member.Types may be in the key.
func keyColumns(m checkpoint.Member) func(int) bool {
	columns := strings.Split(m.Columns, ",")
	var hashes []string
	for _, name := range slices.Concat(m.Key, m.Implied) {
		hash := hashColumn(name)
		if !slices.Contains(columns, hash) {
			return func(int) bool { return true } // the server has hashed the name in another encoding
		}
		hashes = append(hashes, hash)
	}
	return func(i int) bool { return slices.Contains(hashes, columns[i]) }
}

// judgeRename returns what it means for its topic that a table has another name than its proof.
func (r Rules) judgeRename(former, table string, now checkpoint.Member) replication.Difference {
	switch {
	case former == table, now.Outbox:
	case !r.sameTopic(former, table):
		return differenceName
	case r.typedKeys && len(now.Key)+len(now.Implied) > 0: // the schema of a key has the name of its table
		return replication.DifferenceKey
	}
	return replication.DifferenceNone
}

// recordsAlike reports whether a table's records under one name replace those under the other.
func (r Rules) recordsAlike(a, b string) bool { return r.sameTopic(a, b) && !r.typedKeys }

// topicOf returns the topic of schema.table.
func (r Rules) topicOf(table string) string {
	if r.topic == nil {
		return table
	}
	t := tablestate.Named(table)
	return r.topic(t.Schema, t.Name)
}

// isAnonymous reports whether the records of schema.table do not name it.
func (r Rules) isAnonymous(table string) bool {
	t := tablestate.Named(table)
	return r.unwrapped && !r.sharing.Of(t.Schema, t.Name).HasHeader()
}

// sameTopic reports whether two tables, as schema.table, have one topic in which their records look alike.
func (r Rules) sameTopic(a, b string) bool {
	s, t := tablestate.Named(a), tablestate.Named(b)
	if r.sharing.Of(s.Schema, s.Name).HasHeader() || r.sharing.Of(t.Schema, t.Name).HasHeader() {
		return false
	}
	return r.topic != nil && r.topic(s.Schema, s.Name) == r.topic(t.Schema, t.Name)
}

// Placement returns checkpoint.Member.Placement for a table.
func (r Rules) Placement(schema, table string) string {
	if r.overrides == nil {
		return ""
	}
	return r.overrides(schema, table).Placement()
}

// KeyForm returns checkpoint.Member.KeyForm for a table.
func (r Rules) KeyForm(schema, table string) string {
	return r.sharing.Of(schema, table).KeyForm(r.typedKeys)
}
