package lineage

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
)

func TestACheckpointShowsWhichSecretsWereSent(t *testing.T) {
	columns := catalogsql.HashColumn("value") + "," + catalogsql.HashColumn("password")
	cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{}, Bindings: &checkpoint.Bindings{
		Secrets: map[uint32]map[int16]checkpoint.SecretColumn{2: {1: {Name: "value"}, 2: {Name: "password", Sent: true}}},
		Hidden:  map[string][]checkpoint.HiddenTable{"c.keys": {{OID: 3, Columns: map[string][]int16{"value": {1}}}}},
	}}
	for i, name := range []string{"a.keys", "b.keys", "c.keys"} {
		cp.Members[name] = checkpoint.Member{OID: uint32(i + 1), Columns: columns}
	}
	for _, c := range []struct {
		withheld bool // the checkpoint's setting
		table    uint32
		number   int16
		column   string
		want     bool
	}{
		{false, 1, 2, "password", true}, {true, 1, 2, "password", false}, {true, 1, 1, "value", true},
		{true, 1, 3, "jwt", false}, {true, 2, 1, "value", false}, {true, 2, 2, "password", true},
		{false, 3, 1, "value", false}, {false, 4, 1, "value", false},
	} {
		cp.Bindings.WithholdsSecrets = c.withheld
		if got := New(Rules{}, cp).Secrets().WasSent(c.table, c.number, c.column); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
	if b := New(Rules{}, cp).Bind(cp.Bindings); b.WithholdsSecrets || len(b.Secrets) > 0 {
		t.Errorf("the bindings outlast the setting: %+v", b)
	}
}
