package undelivered

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/router"
)

// partition is a Reader of records whose offsets have no gaps, as on a mirror.
type partition []*kgo.Record

func (partition) List(context.Context, ...string) (start, end map[string]fold.Offsets, err error) {
	return nil, nil, nil
}

func (p partition) Read(_ context.Context, _ string, _, _ fold.Offsets, handle func(*kgo.Record) error) error {
	for offset, r := range p {
		r.Offset = int64(offset)
		if err := handle(r); err != nil {
			return err
		}
	}
	return nil
}

func TestAReceiptEndsItsOwnLetterOnAMirror(t *testing.T) {
	letter := func(position string) *kgo.Record {
		return &kgo.Record{
			Value:   fmt.Appendf(nil, `{"table":"public.outbox","position":%q,"op":"c"}`, position),
			Headers: []kgo.RecordHeader{{Key: "position", Value: []byte(position)}},
		}
	}
	sent := func(offset int64, sum uint32) *kgo.Record {
		value, err := json.Marshal(receipt{Outcome: outcomeSent, Offset: offset, Letter: sum})
		if err != nil {
			t.Fatal(err)
		}
		return &kgo.Record{Value: value, Headers: []kgo.RecordHeader{{Key: headerReceipt, Value: []byte(outcomeSent)}}}
	}
	records := partition{
		letter("a"), letter("b"), letter("c"), letter("d"),
		sent(2, checksum(letter("b"))), sent(3, checksum(letter("expired"))), sent(0, 0), // the last is one of 0.10.0
	}
	l := Letters{Reader: records, Options: router.Options{DeadLetterTopic: "dead"}, Ledger: Ledger{"public.outbox": {}}}
	unsent, err := l.ByPosition(t.Context())
	if want := map[string]bool{"a": false, "b": false, "c": true, "d": true}; err != nil || !maps.Equal(unsent, want) {
		t.Errorf("unsent: %v, error %v; want %v", unsent, err, want)
	}
}

// Names and ids are compared as they are, however JSON has them.
func TestADeadLetterIsOfItsRow(t *testing.T) {
	var records partition
	for _, letter := range []string{
		`{"table":"shop & co.outbox","op":"c","row":{"event<id>":"7"}}`,
		`{"table":"shop & co.outbox","op":"c","row":{"event<id>":"a\"b\\\u0001"}}`,
		`{"table":"shop & co.outbox","op":"c","row":{"event<id>":null}}`,
		`{"table":"public.t","op":"c","row":{"event<id>":"8"}}`,
	} {
		records = append(records, &kgo.Record{Value: []byte(letter)})
	}
	l := Letters{Reader: records, Ledger: Ledger{"shop & co.outbox": {}, "public.t": {}}}
	unsent, _, err := l.ByID(t.Context(), "shop & co.outbox", "event<id>")
	if want := map[string]bool{"7": true, "a\"b\\\x01": true}; err != nil || !maps.Equal(unsent, want) {
		t.Errorf("unsent: %v, error %v; want %v", unsent, err, want)
	}
}
