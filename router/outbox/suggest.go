package outbox

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/internal/base/quoting"
)

// mappingError explains why a table cannot be used as an outbox. It lists all problems, the table's columns, and a
// configuration that would work.
func mappingError(s *Source, o *Options, fields fieldColumns, problems []error) error {
	var b strings.Builder
	b.WriteString(s.label + ":")
	for _, p := range problems {
		fmt.Fprintf(&b, "\n  %v", p)
	}
	found := make([]string, len(s.columns))
	for i, c := range s.columns {
		found[i] = c.name + " " + typeName(c.typeOID)
	}
	fmt.Fprintf(&b, "\n  columns found: %s", strings.Join(found, ", "))
	mapping, lacking := suggestColumns(s, o, fields)
	if len(lacking) > 0 {
		fmt.Fprintf(&b, "\n  the table has no column left for: %s; add one, or remove the table from outbox:",
			strings.Join(lacking, ", "))
		return errors.New(b.String())
	}
	fmt.Fprintf(&b, "\n  suggested configuration (check that the columns are right):\n")
	fmt.Fprintf(&b, "    outbox:\n      - table: %s\n        columns: {%s}",
		quoting.YAML(s.path), strings.Join(mapping, ", "))
	return errors.New(b.String())
}

// suggestColumns returns "field: column" for each field that needs configuration: valid existing entries, ambiguous
// fields, and guesses for missing ones. lacking lists the fields for which no column is left.
func suggestColumns(s *Source, o *Options, fields fieldColumns) (mapping, lacking []string) {
	needed := []eventField{fieldID, fieldPayload}
	if o.Format == FormatCloudEvents || o.Topic == "" && o.Route.IsZero() && fields[fieldAggregateType] < 0 {
		needed = append(needed, fieldType)
	}
	taken := make(map[int]bool)
	for _, c := range fields {
		if c >= 0 {
			taken[c] = true
		}
	}
	byName := columnsByName(s)
	for f := range numFields {
		rule := f.rule()
		c := fields[f]
		_, configured := o.Columns[rule.name]
		switch {
		case s.isPath(o.Columns[rule.name]):
			mapping = append(mapping, rule.name+": "+quoting.YAML(o.Columns[rule.name]))
			continue
		case c >= 0 && !configured && !bothSpellings(rule, byName):
			continue // recognised automatically
		case c < 0 && slices.Contains(needed, f):
			if c = guessColumn(f, s, taken); c < 0 {
				lacking = append(lacking, rule.name)
				continue
			}
			taken[c] = true
		case c < 0:
			continue
		}
		mapping = append(mapping, rule.name+": "+quoting.YAML(s.columns[c].name))
	}
	return mapping, lacking
}

// bothSpellings reports whether the table has more than one column for a rule whose
// columns are spellings of one name.
func bothSpellings(rule fieldRule, byName map[string]int) bool {
	n := 0
	for _, name := range rule.columns {
		if _, ok := byName[name]; ok {
			n++
		}
	}
	return rule.synonyms && n > 1
}

// guessColumn returns the unused column whose name and type best match f, however poor the match. The result is
// only used as a suggestion in an error.
func guessColumn(f eventField, s *Source, taken map[int]bool) int {
	var words []string
	var types []uint32
	switch f {
	case fieldID:
		words, types = []string{"uuid", "guid", "id", "key"}, []uint32{pgtype.UUIDOID, pgtype.Int8OID, pgtype.Int4OID,
			pgtype.TextOID, pgtype.VarcharOID}
	case fieldPayload:
		words, types = []string{"payload", "body", "data", "content", "message",
			"event"}, []uint32{pgtype.JSONBOID, pgtype.JSONOID, pgtype.ByteaOID, pgtype.TextOID, pgtype.VarcharOID}
	default:
		words, types = []string{"type", "kind", "name", "topic", "event"}, []uint32{pgtype.TextOID, pgtype.VarcharOID}
	}
	best, bestScore := -1, -1
	for i, c := range s.columns {
		if taken[i] {
			continue
		}
		// A usual name outweighs a part of a name, which outweighs the type.
		score, folded := 0, naming.Fold(c.name)
		if rank := naming.OutboxRoles[f.rule().name].Rank(c.name); rank >= 0 {
			score += 100_000 - 1000*rank
		}
		if w := slices.IndexFunc(words, func(w string) bool { return strings.Contains(folded, w) }); w >= 0 {
			score += 20 * (len(words) - w)
		}
		if t := slices.Index(types, c.typeOID); t >= 0 {
			score += 2*(len(types)-t) + 5
		}
		if score > bestScore {
			best, bestScore = i, score
		}
	}
	return best
}

// typeNames holds the SQL names of the types that are common in outbox tables.
var typeNames = map[uint32]string{
	pgtype.BoolOID:        "boolean",
	pgtype.ByteaOID:       "bytea",
	pgtype.Int8OID:        "bigint",
	pgtype.Int2OID:        "smallint",
	pgtype.Int4OID:        "integer",
	pgtype.TextOID:        "text",
	pgtype.OIDOID:         "oid",
	pgtype.JSONOID:        "json",
	pgtype.BPCharOID:      "char",
	pgtype.VarcharOID:     "varchar",
	pgtype.TimestampOID:   "timestamp",
	pgtype.TimestamptzOID: "timestamptz",
	pgtype.NumericOID:     "numeric",
	pgtype.UUIDOID:        "uuid",
	pgtype.JSONBOID:       "jsonb",
}

func typeName(oid uint32) string { return cmp.Or(typeNames[oid], fmt.Sprintf("(type OID %d)", oid)) }
