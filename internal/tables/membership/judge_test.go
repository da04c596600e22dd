package membership

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

func TestWhichTypeChangesAlterRecords(t *testing.T) {
	const none, key, doubt = replication.DifferenceNone, replication.DifferenceKey, differenceKeyAltered
	// The columns are id, which is the key, and v. 1700 is numeric, and 1114 is timestamp.
	for _, c := range []struct {
		name, old, now             string
		plain, debezium, typedKeys replication.Difference
	}{
		{"unknown before", "", "i4,s", none, none, none},
		{"dropped and added", "i4,s", "i4,,i4", none, none, none},
		{"bigint", "i4,i4", "i4,i8", none, none, none},
		{"bigint key", "i4,s", "i8,s", doubt, doubt, key},
		{"collation", "s,s", "s,s/950", none, none, none},
		{"collation of the key", "s,s", "s/950,s", doubt, doubt, key},
		{"wider numeric", "i4,1700.524294", "i4,1700.786438", none, none, none},
		{"wider numeric key", "1700.524294,s", "1700.786438,s", none, none, key},
		{"numeric without a scale", "i4,1700.524294", "i4,1700", none, differenceType, none},
		{"finer timestamp", "i4,1114.3", "i4,1114.6", none, differenceType, none},
		{"timestamptz", "i4,1114", "i4,1184", differenceType, differenceType, differenceType},
		{"text beside a bigint key", "i4,i4", "i8,s", differenceType, differenceType, key},
	} {
		member := func(types string) checkpoint.Member {
			return checkpoint.Member{Key: []string{"id"}, Columns: "uAu3,njZp,AAAA", Types: types}
		}
		for i, rules := range []Rules{{}, {debezium: true}, {typedKeys: true}} {
			want := []replication.Difference{c.plain, c.debezium, c.typedKeys}[i]
			if got := rules.compareTypes(member(c.old), member(c.now)); got != want {
				t.Errorf("%s, %+v: %q, want %q", c.name, rules, got, want)
			}
		}
	}
}
