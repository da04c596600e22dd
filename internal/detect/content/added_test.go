package content

import "testing"

// ALTER TABLE a ADD x int, ADD price int DEFAULT 5; and later: … USING coalesce(x, 7), … USING price * 100
func TestTheValueOfAnAddedColumnIsKnownAfterItsRewrite(t *testing.T) {
	const integer, bigint = 23, 20
	id := Column{Name: "id", Type: integer}
	var c Content
	for _, layout := range []Layout{
		{Columns: []Column{id}},
		{Columns: []Column{id, {Name: "x", Type: integer}, {Name: "price", Type: integer, HasValue: true, Value: "5"}}},
		{Files: 1, Columns: []Column{id, {Name: "x", Type: bigint}, {Name: "price", Type: bigint}, {Name: "new"}}},
	} {
		c, _ = c.Next(Table{OID: 1, Layout: layout}, true)
	}
	for value, want := range map[[2]string]bool{
		{"x", "7"}: true, {"x", ""}: true, {"price", "500"}: true, {"price", "5"}: false, {"new", "1"}: false,
	} {
		if got := c.Contradicts(value[0], value[1]); got != want {
			t.Errorf("%q: got %t", value, got)
		}
	}
}
