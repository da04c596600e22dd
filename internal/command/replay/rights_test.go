package replay

import (
	"slices"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/connector"
)

func TestTheACLsCoverOnlyThisConnectorsReplays(t *testing.T) {
	var live connector.Spec
	live.Router.Name, live.Checkpoint.Topic, live.Producer.TransactionalID = "shop", "_walrelay.shop", "walrelay-shop"
	var got []string
	for _, n := range DefaultNeeds(live) {
		got = append(got, n.Pattern())
	}
	if want := []string{"_walrelay.shop.replay.*", "walrelay-shop-replay-*", "replay.shop.*"}; !slices.Equal(got, want) {
		t.Errorf("the ACLs cover %q, want %q", got, want)
	}

	const earlier = "20261201-091500-k3xq7a" // of release 0.11.0
	for id, want := range map[string]string{NewID("shop", time.Now()): "replay.shop.*", earlier: "replay." + earlier + "*"} {
		if got := need(DefaultPrefix(id)+".public.orders", id, nil).Pattern(); got != want {
			t.Errorf("replay %s asks for %s, want %s", id, got, want)
		}
		if got := IDs([]string{CheckpointTopic("c", id)}, "c"); !slices.Equal(got, []string{id}) {
			t.Errorf("replay %s is listed as %q", id, got)
		}
	}
}
