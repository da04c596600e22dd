package lineage

import (
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/config"
)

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
