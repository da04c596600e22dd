package checkpoint

import (
	"testing"
	"time"
)

func TestTheStateFollowsFromTheFields(t *testing.T) {
	type member = Member
	entries, at := []Entry{{Sends: "iudt"}}, time.Unix(1, 0)
	for name, c := range map[string]struct {
		m        member
		want     MemberState
		captured bool
	}{
		"no member":       {member{}, MemberNamed, true},
		"only streamed":   {member{OID: 1}, MemberNamed, true},
		"polled":          {member{OID: 1, Entries: entries}, MemberProven, true},
		"found gone":      {member{OID: 1, Entries: entries, Left: &CatalogPoll{LSN: 5, At: at}}, MemberLeft, false},
		"adopted":         {member{OID: 1, Left: &CatalogPoll{}}, MemberLeft, false},
		"never published": {member{OID: 1, Left: &CatalogPoll{At: at}}, MemberAwaited, false},
	} {
		if got := StateOf(c.m); got != c.want {
			t.Errorf("%s: state %d, want %d", name, got, c.want)
		}
		if IsCaptured(c.m) != c.captured || HasLeft(c.m) == c.captured {
			t.Errorf("%s: IsCaptured is %v, and HasLeft is %v", name, IsCaptured(c.m), HasLeft(c.m))
		}
	}
}
