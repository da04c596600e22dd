package verify

import (
	"context"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/router"
)

type deniedTopics struct{ sweep.Topics }

func (deniedTopics) List(context.Context, ...string) (start, end map[string]fold.Offsets, _ error) {
	return nil, nil, kerr.TopicAuthorizationFailed
}

// The row leads to the topic payment, and the record is in order. The topic retired may not be read.
func TestWhichRecordOfAnotherTopicIsTheEventOfARow(t *testing.T) {
	for name, tt := range map[string]struct {
		id, value string
		want      bool
	}{
		"a number with the same content": {"5", "paid", true},
		"a number with another value":    {"5", "ordered", false},
		"a UUID with another value":      {"0b0e7a3c-5d1f-4c8e-9a42-6f1d2e3c4b5a", "ordered", true},
	} {
		t.Run(name, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			c := &tablePass{run: &run{}}
			c.Topics = deniedTopics{}
			m := &movedRows{topics: []string{"order", "payment", "retired"}, isAlone: true}
			defer func() { must(m.close()) }()
			id, key := []byte(tt.id), []byte("1")
			number, err := m.addRow(c, router.Event{Topic: "payment", ID: id, Key: key, Value: []byte("paid")})
			must(err)
			headers := []kgo.RecordHeader{{Key: "id", Value: id}}
			must(m.addRecord(c, "order", &kgo.Record{Key: key, Value: []byte(tt.value), Headers: headers}))
			must(m.readOther(t.Context(), c, "retired"))
			must(m.finish(t.Context()))
			if got := m.has(row{value: []byte{rowRequired, byte(number)}}); got != tt.want {
				t.Errorf("got %t", got)
			}
		})
	}
}
