package e2e

import (
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/recovery"
	"github.com/walrelay/walrelay/internal/recovery/resend"
)

// editOutbox sets a key of the outbox's entry.
func (c *lostKafka) editOutbox(key string, value any) {
	c.config["outbox"].([]any)[0].(yamlMap)[key] = value
	c.set(yamlMap{"outbox": c.config["outbox"]})
}

//test:extended
func TestEventsOfAnEarlierFileAreFoundInTheirTopic(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "keep", nil)
	c.deliver(2)
	c.pg.Exec("ALTER TABLE outbox ADD event_id uuid NOT NULL DEFAULT gen_random_uuid()")
	c.editOutbox("columns", yamlMap{"id": "event_id"}) // events 3 and 4 cannot be routed any more
	c.deliver(1)
	c.mirrorEvents()()
	c.mirrorCheckpoint()()
	c.deliver(1)

	c.editOutbox("columns", yamlMap{"id": "id"}) // events 5 and 6 get other ids
	c.waitSlotReleased()
	c.deleteTopic(c.checkpointTopic())
	c.accept(0)
	c.deliver(1)
	c.wantEvents(1, 2, 3, 4, 5, 6, 7)
}

//test:extended
func TestAMirrorThatEndsBeforeTheWALGetsAWarning(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "keep", nil)
	lagging := c.mirrorEvents()
	c.deliver(1)
	c.renewAnchor()
	c.deliver(1)
	lagging()
	c.mirrorCheckpoint()()
	if r := c.accept(1); !strings.Contains(strings.Join(r.Losses, "\n"), "--table public.outbox --all --in-place") {
		t.Errorf("losses: %q", r.Losses)
	}
	c.start()
	c.expectOutput("outbox replay --table public.outbox --all --in-place --yes", 0)
	c.wantEvents(1, 2, 4, 3)
}

//test:extended
func TestAMirrorThatBeginsLaterGetsNoEarlierEvents(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "keep", nil)
	c.deliver(3)
	var offsets kadm.Offsets
	offsets.AddOffset(c.events, 0, c.kafka.Committed(t, c.events)[3].Offset, -1)
	deleted, err := kadm.NewClient(c.kafka.Client(t)).DeleteRecords(t.Context(), offsets)
	failOn(t, err)
	failOn(t, deleted.Error())
	lagging := c.mirrorEvents()
	c.deliver(1)
	lagging()
	c.mirrorCheckpoint()()
	if r := c.accept(1); !strings.Contains(strings.Join(r.Losses, "\n"), "1 events "+string(resend.Unmirrored)) {
		t.Errorf("losses: %q", r.Losses)
	}
	c.wantEvents(4, 5, 6)
}

//test:extended
func TestATopicThatWasDeletedOnPurposeStaysDeleted(t *testing.T) {
	t.Parallel()
	c := newLostKafka(t, "keep", nil)
	c.editOutbox("topic", c.events+"{event_type}")
	c.deliver(1)
	c.deleteTopic(c.events + "paid")
	c.start()
	c.waitIncident("event-topic-deleted")
	c.expectOutput("dismiss event-topic-deleted --yes", 0)
	waitRisks(t, c.proc, nil)
	if r := c.accept(0); r.Way != recovery.Nothing {
		t.Errorf("the action is %s, with the events %v", r.Way, r.Absent)
	}
}

//test:extended
func TestACompactedTopicIsNotFilledBesideTheConnector(t *testing.T) {
	t.Parallel()
	compacted := yamlMap{"public.outbox": yamlMap{"config": yamlMap{"cleanup.policy": "compact"}}}
	c := newLostKafka(t, "keep", yamlMap{"topics": yamlMap{"overrides": compacted}})
	c.deliver(2)
	c.deleteTopic(c.events)
	c.deliver(1) // it has the key of event 3
	c.start()
	c.waitIncident("event-topic-deleted")
	c.expectOutput("recover --accept-kafka --yes", 4, "stop the connector")
	c.stop()
	c.accept(1)
	c.wantEvents(5, 4)
}
