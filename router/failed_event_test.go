package router

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/router/outbox"
)

func TestAFailedEventNamesItsInvalidTopicOnce(t *testing.T) {
	events, entry := testEvents(t)
	o, detail := testOptions(), ""
	o.Outbox = []outbox.Options{entry}
	o.OnFailedEvent = func(e extras.FailedEvent) error {
		detail = e.Detail
		return nil
	}
	err := mustRouter(t, o, newFixedTopics()).Route(insertOf(events, "e1", "k", "not valid", "p"), NewBatch(Limits{}))
	if err != nil || strings.Count(detail, "not valid") != 1 || !strings.Contains(detail, "Kafka does not allow") {
		t.Errorf("got %q, %v", detail, err)
	}
}
