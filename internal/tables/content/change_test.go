package content

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/lineage"
)

// tableOf returns a table with the key id. A column is name, name=default, name! for NOT NULL, or - if dropped.
func tableOf(columns string, hidden router.ColumnOptions) Table {
	t := Table{
		OID: 1, Key: []string{"id"}, Hidden: hidden,
		Settings: SettingsOf(router.Options{Columns: map[string]router.ColumnOptions{"s.t": hidden}}),
		Secrets:  lineage.New(lineage.Rules{WithholdSecrets: true}, checkpoint.Checkpoint{}).Secrets(),
	}
	for text := range strings.FieldsSeq(columns) {
		name, value, hasValue := strings.Cut(text, "=")
		t.Layout.Columns = append(t.Layout.Columns, Column{
			Name: strings.Trim(name, "-!"), Category: "S", Filled: strings.HasSuffix(name, "!"),
			HasValue: hasValue, Value: value,
		})
	}
	return t
}

func TestWhichChangesLeaveOldRecordsBehind(t *testing.T) {
	type rules = router.ColumnOptions
	exclude := func(column string) rules { return rules{Exclude: []string{column}} }
	mask := func(column, salt string) rules {
		return rules{Masks: map[string]format.Mask{column: {Kind: format.MaskHMAC, Salt: []byte(salt)}}}
	}
	const same = "id v token"
	for name, c := range map[string]struct {
		columns string
		was, is rules
		files   int64
		want    stale.Subject
	}{
		"nothing":             {columns: same},
		"a nullable column":   {columns: same + " n", files: 1},
		"a backfilled column": {columns: same + " n!"},
		"a dropped column":    {columns: "id - token"},
		"a default":           {columns: same + " n=", want: stale.WhyValueAdded},
		"a NOT NULL rename":   {columns: "id w! token", want: stale.WhyValueAdded},
		"a forgotten default": {columns: same + " n!", files: 1, want: stale.WhyValueLacking},
		"a withheld default":  {columns: same + " password=x"},
		"a rename":            {columns: "id w token", want: stale.WhyValueLacking},
		"a hidden rename":     {columns: "id w token", was: exclude("v"), is: exclude("w")},
		"a wider list":        {columns: same, was: rules{Include: []string{"id"}}, want: stale.WhyColumnRules},
		"a released secret":   {columns: same, is: rules{Include: []string{"*", "token"}}, want: stale.WhyColumnRules},
		"an excluded secret":  {columns: same, is: exclude("token")},
		"an exclusion":        {columns: same, is: exclude("v"), want: stale.WhyColumnExcluded},
		"another salt":        {columns: same, was: mask("v", "a"), is: mask("v", "b"), want: stale.WhyColumnRules},
		"a masked key":        {columns: same, is: mask("id", "a"), want: stale.WhyKeySettings},
		"a complete list":     {columns: same, is: rules{Include: []string{"id", "v"}}},
	} {
		first, changes := Content{}.Next(tableOf(same, c.was), false)
		stored, err := Parse(first.String())
		if err != nil || len(changes) > 0 {
			t.Fatal(name, changes, err)
		}
		now := tableOf(c.columns, c.is)
		now.Layout.Files = c.files
		_, changes = stored.Next(now, false)
		if got := append(slices.Collect(maps.Keys(changes)), ""); got[0] != c.want || len(changes) > 1 {
			t.Errorf("%s: %v, want %q", name, changes, c.want)
		}
	}
}

func TestAColumnThatNoPollSawCountsOnlyIfRowsWereSentWithoutIt(t *testing.T) {
	c, _ := Content{}.Next(tableOf("id", router.ColumnOptions{Include: []string{"id"}}), false)
	now := tableOf("id early late", router.ColumnOptions{})
	now.Streamed = strings.Split(now.Layout.Names(), ",")[1:2]
	if _, changes := c.Next(now, false); !slices.Equal(changes[stale.WhyColumnRules], []string{"early"}) {
		t.Error(changes)
	}
}

func TestAnAddedValueOutlivesARewriteAndIsNeverAHiddenOne(t *testing.T) {
	hidden := router.ColumnOptions{Exclude: []string{"note"}}
	c, _ := Content{}.Next(tableOf("id n=7 note=private", hidden), false)
	c, changes := c.Next(tableOf("id n remark=private", hidden), true)
	values := c.AddedValues(&replication.Relation{OID: 1, Columns: []replication.Column{{Name: "n"}}})
	if values["n"] != "7" || len(changes) > 0 || strings.Contains(c.String(), "private") {
		t.Errorf("%v and %v from %s", values, changes, c)
	}
}

// Another hash would give every table a warning after an upgrade.
func TestStoredSettingsNeverChange(t *testing.T) {
	o := router.Options{Unwrapped: true, Encoding: router.Encoding{Key: "string", Value: "avro"}}
	if got, want := SettingsOf(o), (Settings{Format: "xTm3N8Xx", KeyFormat: "+/jMs23/"}); got != want {
		t.Errorf("%+v, want %+v", got, want)
	}
	if got := SettingsOf(router.Options{Tombstones: true}); got != (Settings{}) {
		t.Errorf("plain JSON has %+v", got)
	}
}
