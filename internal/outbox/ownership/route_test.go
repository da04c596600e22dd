package ownership

import (
	"encoding/json"
	"testing"

	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// Connectors of different releases find each other by these, so the values are those of 0.11.0.
func TestARouteKeepsItsStoredFormAndItsLocks(t *testing.T) {
	entry := outbox.Options{
		Schema: "public", Table: "outbox", Topic: "{prefix}.{aggregate_type}", Where: map[string][]string{"kind": {"a*"}},
	}
	r := routesOf(router.Options{Prefix: "shop", Outbox: []outbox.Options{entry}}, "cluster")[0]
	const want = `{"outbox":"public.outbox","topics":"shop.*","where":837772790,"kafka":"cluster"}`
	if got, err := json.Marshal(r); err != nil || string(got) != want {
		t.Errorf("a publication's comment has %s, want %s; error %v", got, want, err)
	}
	for polls, want := range map[bool][2]uint32{false: {268751016, 199443727}, true: {268751016, 2063423956}} {
		if got := r.lock(polls); got != want {
			t.Errorf("polls %t: the advisory lock is %v, want %v", polls, got, want)
		}
	}
}
