package anchor

import (
	"strings"
	"testing"
)

func TestTheListOfFailoverSlotsIsReadAsTheExtensionReadsIt(t *testing.T) {
	for list, want := range map[FailoverSlots]bool{
		"name_like:%%": true, "name_like:%": true, "plugin:pgoutput": true, "name:shop_anchor": true,
		"shop_anchor": true, "other , NAME:Shop_Anchor": true, `a,"name_like:shop%"`: true, "name_like:sho__anchor": true,
		`name_like:shop\_%`: true,

		"": false, "shop": false, "name:shop,name:other": false, "plugin:wal2json": false, "name_like:shop": false,
		"name_like:%shop": false, `"Shop_anchor"`: false, `name_like:sho\_%`: false, `name_like:shop\%`: false,
		"name_like:shop.anchor": false, "name:shop%": false, "pgoutput": false, `""`: false,
	} {
		if got := list.HasAnchor("shop"); got != want {
			t.Errorf("%s: got %t", list, got)
		}
	}
	long := strings.Repeat("a", 60)
	if FailoverSlots("name:"+long).Has(long, "") || !FailoverSlots(long).Has(long, "") {
		t.Error("an item is not cut after 63 bytes, with its key")
	}
}
