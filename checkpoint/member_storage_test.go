package checkpoint

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestAMembersFilesAndColumnsAreStored(t *testing.T) {
	want := map[string]Member{"public.t": {
		OID: 1, Entries: []Entry{{Publication: 2, Moved: 3, Sends: "i"}},
		Unlogged: []uint32{4, 5}, Columns: "uAu3,,njZp8Sk+", Types: "i4,,1700.655366", Enums: []string{"6:2:1480"},
		Placement: "partition-by: [tenant]", FormerKeyTypes: []string{"1114,i", "s"},
		UnpolledColumns: map[string]LSN{"SooI": 0x1A2B3C9}, Rewriter: 812, Content: `{"oid":1}`,
	}}
	var got Checkpoint
	if err := DecodeState(EncodeState(nil, &Checkpoint{Members: want}), &got); err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(want, got.Members); d != "" {
		t.Error(d)
	}
}
