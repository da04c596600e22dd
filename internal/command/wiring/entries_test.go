package wiring

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/config"
)

const fileWithTables = `
name: shop
kafka: {brokers: ["k:9092"]}
source:
  dsn: postgres://db/shop
  tables: ["*.*", "!s.b"]
  columns: {s.a: {exclude: [c]}}
  keys: {s.a: [id], "s.*": [id]}
  rows: {s.a: id > 0}
  skip-unchanged: {s.a: {}}
  dropped-partitions: {"*.*": keep, s.a: delete}
  signal-table: s.signals
  replica-identity: {s.a: full}
snapshot: {exclude: [s.c], rows: {s.a: id > 0}}
topics: {routes: [{match: 's\..*', topic: t}], overrides: {s.a: {partitions: 2}}}
`

func TestTheSurveyGetsTheTablesThatKeysName(t *testing.T) {
	c, err := config.Parse([]byte(fileWithTables), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, e := range tableEntries(c) {
		got = append(got, fmt.Sprintf("%s %s [%s] %t", e.Path, e, e.Exact, e.Match("s", "a")))
	}
	want := []string{
		`source.tables "!s.b" [s.b] false`,
		`snapshot.exclude "s.c" [s.c] false`,
		`source.columns "s.a" [s.a] true`,
		`source.keys "s.*" [] true`,
		`source.keys "s.a" [s.a] true`,
		`source.rows "s.a" [s.a] true`,
		`snapshot.rows "s.a" [s.a] true`,
		`source.dropped-partitions "s.a" [s.a] true`,
		`source.replica-identity "s.a" [s.a] true`,
		`source.signal-table "s.signals" [s.signals] false`,
		`topics.overrides "s.a" [s.a] true`,
		`topics.routes "s\\..*" [] true`,
		`source.skip-unchanged "s.a" [s.a] true`,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("entries (-want +got):\n%s", diff)
	}
}

// A replay has no survey, and must refuse the rows of such a table under the name of its parent too.
func TestEveryCommandKnowsTheTablesThatAreExcludedByName(t *testing.T) {
	c, err := config.Parse([]byte(fileWithTables), nil, nil)
	if err != nil {
		t.Fatal(err)
	}
	spec, err := Spec(c, zerolog.Nop())
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff([]string{"s.b"}, spec.Lineage().ExcludedNames); diff != "" {
		t.Error(diff)
	}
}
