package outbox

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/outbox"
)

func TestAnIgnoredColumnThatLooksLikeTheKeyCausesAWarning(t *testing.T) {
	rel := &replication.Relation{Columns: []replication.Column{{Name: "id"}, {Name: "aggregateId"}}}
	got := keyWarning(rel, outbox.Columns{EventID: "id", Key: []string{"id"}}, &outbox.Options{})
	if !strings.Contains(got, `columns: {partition_key: "aggregateId"}, or key: "{id}"`) {
		t.Errorf("got %q", got)
	}
	routed := outbox.Columns{EventID: "id", Key: []string{"aggregateId"}}
	if got := keyWarning(rel, routed, &outbox.Options{EventRouter: true}); got != "" {
		t.Errorf("with event-router: got %q", got)
	}
	for _, c := range []outbox.Columns{
		{EventID: "id", Key: []string{"aggregateId", "id"}},
		{EventID: "id"}, // a template
		{EventID: "aggregateId", Key: []string{"aggregateId"}},
	} {
		if got := keyWarning(rel, c, &outbox.Options{}); got != "" {
			t.Errorf("%v: got %q", c, got)
		}
	}
}

// keyWarning returns the text of ignoredKey, or "".
func keyWarning(rel *replication.Relation, c outbox.Columns, entry *outbox.Options) string {
	if refusal := ignoredKey(rel, c, entry); refusal != nil {
		return refusal.Error()
	}
	return ""
}
