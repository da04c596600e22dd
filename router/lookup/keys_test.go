package lookup

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

func TestKeyChoice(t *testing.T) {
	for _, tt := range []struct {
		name                       string
		identity                   replication.ReplicaIdentity
		key, implied, hidden, want string
	}{
		{"order of the index", 'd', "b a", "", "", "b1 a1"},
		{"hidden default", 'd', "b a", "", "a", "b1 a"},
		{"unique index", 'f', "", "c a", "", "c1 a1"},
		{"unique index with a hidden column", 'f', "", "c a", "c", ""},
		{"unique index on a newer column", 'f', "", "d", "", ""},
		{"primary key within the identity", 'i', "a b", "b", "", "b1"},
		{"primary key outside the identity", 'i', "a b", "c", "", "a1 b1"},
	} {
		rel := &replication.Relation{OID: 1, Schema: "public", Name: "t", Identity: tt.identity}
		now := replication.KeyDefinition{Key: strings.Fields(tt.key), Implied: strings.Fields(tt.implied)}
		for _, name := range []string{"a", "b", "c"} {
			rel.Columns = append(rel.Columns, replication.Column{Name: name, Identity: strings.Contains(tt.key, name)})
			now.Columns = append(now.Columns, checkpoint.KeyColumn{Name: name, Default: "1"})
		}
		keys := new(Lookup).FollowKeys(&router.Options{
			Debezium: &router.DebeziumOptions{},
			Columns:  map[string]router.ColumnOptions{"public.t": {Exclude: strings.Fields(tt.hidden)}},
		}, nil)
		var got []string
		for _, c := range keys.choose(rel, now) {
			got = append(got, c.Name+c.Default)
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
