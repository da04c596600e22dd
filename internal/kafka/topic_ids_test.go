package kafka

import "testing"

func TestOnlyMayBeGoneCountsAnUnknownPresentID(t *testing.T) {
	for _, c := range []struct {
		was, now        string
		recreated, gone bool
	}{{"1", "1", false, false}, {"1", "2", true, true}, {"1", "", false, true}, {"", "2", false, false}} {
		if Recreated(c.was, c.now) != c.recreated || MayBeGone(c.was, c.now) != c.gone {
			t.Errorf("want %+v", c)
		}
	}
}
