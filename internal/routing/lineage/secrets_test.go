package lineage

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/config"
)

func TestOnlyASecretThatWasSentInClearOutlastsTheSetting(t *testing.T) {
	rules := rulesOf(config.Globs{"*.*"}, nil)
	rules.WithholdSecrets = true
	cp := checkpoint.Checkpoint{
		Members: map[string]checkpoint.Member{
			"a.users": {OID: 1, Columns: catalogsql.HashColumn("iban") + "," + catalogsql.HashColumn("pw")},
		},
		Bindings: &checkpoint.Bindings{Hidden: map[string][]checkpoint.HiddenTable{
			"a.users": {{OID: 1, Columns: map[string][]int16{"pw": {2}}}},
		}},
	}
	for start := range 2 {
		tracker := New(rules, cp)
		for i, column := range []string{"iban", "pw", "token"} {
			if got := tracker.Secrets().Observe(1, int16(i+1), column, true); got != (column != "iban") {
				t.Errorf("start %d: %s is withheld: %t", start, column, got)
			}
		}
		cp.Bindings = tracker.Bind(cp.Bindings)
		cp.Members["a.users"] = checkpoint.Member{OID: 1, Columns: catalogsql.HashColumn("pin")}
	}
	if !New(rules, cp).Secrets().Withholds(1, "pin", true) {
		t.Error("a column that came after the setting counts as sent")
	}
	rules.WithholdSecrets = false
	if b := New(rules, cp).Bind(cp.Bindings); b.WithholdsSecrets || len(b.Secrets) > 0 {
		t.Errorf("the bindings outlast the setting: %+v", b)
	}
}

func TestIdsAndTimestampsMakeNoCopy(t *testing.T) {
	const usual = " id merchant_id created_at updatedAt"
	for table, want := range map[string]string{
		"a.teams name color": "", "a.seats user_id name": "", "a.visits": "",
		"a.t name token": LikeExcluded, "a.t token": LikeExcluded, "a.keys_old name code": LikeExcluded,
	} {
		rules := rulesOf(config.Globs{"*.*", "!a.keys"}, nil)
		cp := checkpoint.Checkpoint{Members: map[string]checkpoint.Member{"a.x": {OID: 2}}, Bindings: &checkpoint.Bindings{}}
		d := database{1: "a.keys name token" + usual, 2: "a.x y", 9: table + usual}
		if got := d.start(t, rules, &cp).Doubt(9).Why; got != want {
			t.Errorf("%s: %q, want %q", table, got, want)
		}
	}
}
