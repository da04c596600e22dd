package router

import (
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/schema"
)

// halls returns a table (id int, seats int[][], price numeric(9,2)), and makes o declare its dimensions.
func halls(t *testing.T, o *Options) *replication.Relation {
	rel := relationOf(t, "halls", "id int", "seats int", "price int")
	rel.Columns[1].TypeOID, rel.Columns[2].TypeOID = pgtype.Int4ArrayOID, pgtype.NumericOID
	rel.Columns[2].TypeMod = 9<<16 + 2 + 4
	o.Dimensions = func(*replication.Change) ([]int, error) { return []int{0, 2, 0}, nil }
	return rel
}

func TestAnArrayFollowsItsDeclaredDimensions(t *testing.T) {
	eachRegistryFormat(t, func(t *testing.T, o Options, registry *fakeRegistry) {
		rel := halls(t, &o)
		r := mustRouter(t, o, newFixedTopics())
		for text, want := range map[string]string{"{{1,NULL},{3,4}}": "[[1,null],[3,4]]", "{}": "[]", "{1}": "null"} {
			b := NewBatch(Limits{})
			if err := r.Route(insertOf(rel, "1", text, "1.50"), b); err != nil {
				t.Fatal(err)
			}
			got := registry.decode(t, b.bytes(b.records[0].value))
			if !strings.Contains(got, `"seats":`+want+",") || r.LostValue() != (want == "null") {
				t.Errorf("%s: %s; lost a value: %t", text, got, r.LostValue())
			}
		}
	})
}

func TestOnlyAnUnfitValueOfTheNewRowMakesItNotWhole(t *testing.T) {
	eachRegistryFormat(t, func(t *testing.T, o Options, _ *fakeRegistry) {
		rel, fit, unfit := halls(t, &o), rowOf("1", "{{1}}", "1.50"), rowOf("1", "{1}", "1.50")
		o.ToastMarker = new("__unchanged")
		keepsNaN := o.Debezium == nil && o.Encoding.Value != schema.Avro
		for _, o.Unwrapped = range []bool{false, true} {
			r := mustRouter(t, o, newFixedTopics())
			for name, test := range map[string]struct {
				old, new replication.Tuple
				lost     bool
			}{
				"corrected":     {unfit, fit, false},
				"unchanged":     {nil, without(fit, []int{1}), false},
				"from the old":  {unfit, without(fit, []int{1}), true},
				"a decimal NaN": {nil, rowOf("1", "{{1}}", "NaN"), !keepsNaN},
			} {
				c := insertOf(rel)
				c.Op, c.Old, c.New = replication.OpUpdate, test.old, test.new
				if err := r.Route(c, NewBatch(Limits{})); err != nil || r.LostValue() != test.lost {
					t.Errorf("%s, unwrapped %t: lost a value: %t, %v", name, o.Unwrapped, r.LostValue(), err)
				}
			}
		}
	})
}

func TestARowThatFitsDiffersFromARecordWithItsValueInTheHeader(t *testing.T) {
	o, _ := registryOptions(schema.Avro, false)
	rel := halls(t, &o)
	form, err := mustRouter(t, o, newFixedTopics()).RowForm(rel)
	if err != nil {
		t.Fatal(err)
	}
	for _, test := range []struct {
		text, header string
		equal        bool
	}{{"{{1}}", `{"seats":[[1]]}`, false}, {"{1}", `{"seats":[1]}`, true}} {
		row, err := form.AppendRow(nil, rowOf("1", test.text, null))
		record, _ := form.MarkUnfit([]byte(`{"id":1,"seats":null,"price":null}`), []byte(test.header))
		if err != nil || (string(row) == string(record)) != test.equal || form.Unfit() != test.equal {
			t.Errorf("%s: row %s, record %s, unfit %t, %v", test.text, row, record, form.Unfit(), err)
		}
	}
}
