package lookup

import (
	"slices"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/replication"
)

func TestAChangeKeepsItsDimensionsIfTheCatalogIsNewer(t *testing.T) {
	const ints = pgtype.Int4ArrayOID
	rel := &replication.Relation{Columns: []replication.Column{{Name: "a", TypeOID: ints}, {Name: "b", TypeOID: ints}}}
	c := &replication.Change{Relation: rel, New: replication.Tuple{{Text: []byte("{{{1}}}")}, {}}}
	for name, test := range map[string]struct {
		declared []declaredColumn
		want     []int
	}{
		"unchanged":     {[]declaredColumn{{"a", ints, 1}, {"b", ints, 2}}, []int{1, 2}},
		"renamed":       {[]declaredColumn{{"x", ints, 2}, {"b", ints, 1}}, []int{2, 1}},
		"dropped":       {[]declaredColumn{{"gone", 0, 1}, {"a", ints, 1}, {"gone too", 0, 2}}, []int{1, 2}},
		"another type":  {[]declaredColumn{{"a", pgtype.TextOID, 0}, {"b", ints, 2}}, []int{3, 2}},
		"table dropped": {nil, []int{3, 0}},
	} {
		if got := dimensionsOf(c, test.declared); !slices.Equal(got, test.want) {
			t.Errorf("%s: %v, want %v", name, got, test.want)
		}
	}
}
