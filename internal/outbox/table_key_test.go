package outbox

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

func TestAnIgnoredColumnThatLooksLikeTheKeyCausesAWarning(t *testing.T) {
	rel := &replication.Relation{Columns: []replication.Column{{Name: "id"}, {Name: "aggregateId"}}}
	got := keyWarning(rel, router.OutboxColumns{EventID: "id", Key: []string{"id"}}, &router.OutboxOptions{})
	if !strings.Contains(got, `columns: {partition_key: "aggregateId"}, or key: "{id}"`) {
		t.Errorf("got %q", got)
	}
	routed := router.OutboxColumns{EventID: "id", Key: []string{"aggregateId"}}
	if got := keyWarning(rel, routed, &router.OutboxOptions{EventRouter: true}); got != "" {
		t.Errorf("with event-router: got %q", got)
	}
	for _, c := range []router.OutboxColumns{
		{EventID: "id", Key: []string{"aggregateId", "id"}},
		{EventID: "id"}, // a template
		{EventID: "aggregateId", Key: []string{"aggregateId"}},
	} {
		if got := keyWarning(rel, c, &router.OutboxOptions{}); got != "" {
			t.Errorf("%v: got %q", c, got)
		}
	}
}
