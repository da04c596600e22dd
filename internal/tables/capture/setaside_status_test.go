package capture

import (
	"testing"
	"testing/synctest"
)

// A rename can commit between a survey and its poll. The table is then captured under a name that no survey has
// selected, until the next one sets it aside.
func TestARenamedTableThatIsSetAsideCountsAsCaptured(t *testing.T) {
	for name, polled := range map[string]bool{"before a poll": false, "after a poll": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScript(t)
				s.transaction("create a 1 + create other 1")
				s.connector("given", nil)
				s.transaction("rename a b + create-unpublished unseen 1")
				if polled {
					s.run()
				}
				s.connector("aside", []string{"b", "unseen"})
				s.run()
				if list := s.state.SetAside.List(); len(list) != 2 || !list[0].Captured || list[1].Captured {
					t.Errorf("want only s.b as captured, got %+v", list)
				}
			})
		})
	}
}
