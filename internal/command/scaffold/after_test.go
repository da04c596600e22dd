package scaffold

import (
	"slices"
	"testing"
)

func TestRowsAreMarkedOrDeletedOnlyWithEvidence(t *testing.T) {
	for columns, want := range map[string]string{
		"n int":                                     "keep",
		"published_at time false":                   "keep",
		"published_at time false true":              "mark",
		"published_at time true, status int=1 1 2":  "keep",
		"status text='NEW'::text NEW PUBLISHED":     "mark",
		"status text='NEW'::text PUBLISHED WAITING": "keep",
		"recipient text, sent_at time false true":   "keep",
		"processed_at time false true":              "keep",
		"status text='NEW'::text NEW SENT":          "keep",
		"kafka_topic text, kafka_key text, kafka_value text, kafka_header_keys text, leader_id int": "delete",
	} {
		lines := Recognize(tableOf("outbox", "id int, type text, payload json, "+columns), false).Lines()
		if !slices.Contains(lines, "after: "+want) {
			t.Errorf("%s: got %q, want after: %s", columns, lines, want)
		}
	}
}

func TestAnAnswerChoosesAmongWhatTheTableAllows(t *testing.T) {
	plain := Recognize(tableOf("outbox", "id int, type text, payload json"), false)
	store := Recognize(tableOf("store", "event_id int, event_type text, metadata json, data json, valid_at time"), false)
	d := Draft{Outbox: []string{"store", "plain"}, entries: map[string]*Entry{"plain": plain, "store": store}}
	answers := []string{"yes", "mark", "delete"}
	d.AskAfter(func(string, string) (answer string) {
		answer, answers = answers[0], answers[1:]
		return answer
	})
	if plain.keys["after"] != "delete" || store.keys["after"] != "keep" {
		t.Errorf("the outbox has %q, and the event store %q", plain.Lines(), store.Lines())
	}
}

func TestTheEntryNamesItsTopicAndKey(t *testing.T) {
	for columns, want := range map[string][2]string{
		"n int":                                {anyTopic, `"{id}"`},
		"aggregateId text":                     {anyTopic, `"{aggregateId}"`},
		"aggregateType text, aggregateId text": {`"outbox.event.{aggregateType}"`, `"{aggregateId}"`},
		"topic text, message_key bytea":        {`"{topic}"`, `"{message_key}"`},
	} {
		e := Recognize(tableOf("outbox", "id int, type text, payload json, "+columns), false)
		if got := [2]string{e.keys["topic"], e.keys["key"]}; got != want {
			t.Errorf("%s: got %s, want %s", columns, got, want)
		}
	}
}
