package undelivered

import (
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/router"
)

// headerReceipt has the outcome, and tells a receipt from a dead letter.
const headerReceipt = "receipt"

// The outcomes.
const (
	outcomeSent      = "sent"
	outcomeFound     = "found" // its topic had the event already
	outcomeDismissed = "dismissed"
)

// receipt is the value of the record that ends the letter at Offset of the same partition. A mirror has other
// offsets, so Letter has that letter's checksum. It is 0 in the receipts of 0.10.0.
type receipt struct {
	Outcome string `json:"receipt"`
	Outbox  string `json:"outbox"`
	Offset  int64  `json:"offset"`
	Letter  uint32 `json:"letter,omitempty"`
}

func checksum(letter *kgo.Record) uint32 { return crc32.ChecksumIEEE(letter.Value) }

// openLetters has the offsets of one partition's letters that no receipt has ended, by checksum.
type openLetters map[uint32][]int64

// end removes the letter of a receipt, and returns its offset, or -1 if it has expired. The letters before from
// have not been read.
func (o openLetters) end(x receipt, from int64) int64 {
	offsets := o[x.Letter]
	switch {
	case x.Letter == 0, len(offsets) == 0 && x.Offset < from:
		return x.Offset
	case len(offsets) == 0:
		return -1
	}
	i := max(slices.Index(offsets, x.Offset), 0)
	offset := offsets[i]
	o[x.Letter] = slices.Delete(offsets, i, i+1)
	return offset
}

// AppendReceipt adds the receipt for the event's letter to b.
func (e *Event) AppendReceipt(r *router.Router, b *router.Batch) error {
	value, err := json.Marshal(receipt{Outcome: e.outcome, Outbox: e.outbox, Offset: e.letter.offset, Letter: e.checksum})
	if err != nil {
		return fmt.Errorf("encode a receipt: %w", err)
	}
	key := fmt.Appendf(nil, "receipt/%d", e.letter.offset) // compaction must not remove it
	return r.AppendReceipt(b, e.letter.partition, key, value, headerReceipt, e.outcome)
}
