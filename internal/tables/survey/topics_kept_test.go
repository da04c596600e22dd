package survey

import (
	"maps"
	"testing"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

func TestTablesKeepTheTopicsOfAnOlderRelease(t *testing.T) {
	const template = "{prefix}.{schema}.{table}"
	now, err := router.TableTopics(template, "shop")
	if err != nil {
		t.Fatal(err)
	}
	former, err := router.PlainTableTopics(template, "shop")
	if err != nil {
		t.Fatal(err)
	}
	tables := []replication.Table{
		{OID: 5, Schema: "public", Name: "счет"}, {OID: 4, Schema: "public", Name: "цены"}, {OID: 3, Schema: "public", Name: "Order Items"},
		{OID: 2, Schema: "public", Name: "a b"}, {OID: 1, Schema: "public", Name: "a_b"}, {OID: 6, Schema: "public", Name: "x y"},
		{OID: 7, Schema: "public", Name: "größe"},
	}
	written := map[string]int32{"shop.public.____": 6, "shop.public.Order_Items": 6, "shop.public.a_b": 6}
	written[former("public", "größe")], written[now("public", "größe")] = 6, 6 // the older release ran in between
	want := map[string]string{
		"public.цены": "shop.public.____", "public.Order Items": "shop.public.Order_Items",
		"public.x y": "shop.public.x_y", // without a record so far
	}
	got := formerTopics(tables, written, now, former)
	if !maps.Equal(got, want) {
		t.Errorf("kept %v, want %v", got, want)
	}
	topic := router.KeepTopics(now, got)
	if a, b := topic("public", "цены"), topic("public", "счет"); a != "shop.public.____" || b != now("public", "счет") {
		t.Errorf("topics %s and %s", a, b)
	}
}
