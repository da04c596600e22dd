package find

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/command/tail"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// Result is the answer in one word. Scripts rely on the values.
type Result string

// The results.
const (
	Delivered  Result = "delivered" // also as a delete
	Excluded   Result = "excluded"
	Missing    Result = "missing"
	Different  Result = "different"
	DeadLetter Result = "dead-letter"
	Waiting    Result = "waiting"
	Unknown    Result = "unknown"
)

// Answer is the result of Run. -o json prints its JSON encoding.
type Answer struct {
	Table       string          `json:"table"`
	Key         json.RawMessage `json:"key"` // as in the records; an event's id
	Result      Result          `json:"result"`
	Reason      string          `json:"reason"`
	Remedy      string          `json:"remedy"`
	Row         json.RawMessage `json:"row"`     // as it would be sent
	Records     []Record        `json:"records"` // newest first
	DeadLetters []Letter        `json:"dead_letters"`
	Searched    Searched        `json:"searched"`

	steps   []problem.Step // Remedy in parts
	rowText string
}

// Place says where a record is.
type Place struct {
	Topic     string    `json:"topic"`
	Partition int32     `json:"partition"`
	Offset    int64     `json:"offset"`
	Time      time.Time `json:"time"`
	Position  string    `json:"position"`
}

// Record is a record of the key or the event.
type Record struct {
	Place
	Op    string          `json:"op"`
	Value json.RawMessage `json:"value"`
	// Withheld names the columns that the record has, and Value lacks because they may be hidden now.
	Withheld []string `json:"withheld,omitempty"`

	text string
}

// Letter is a dead letter of the key or the event. It never has the row.
type Letter struct {
	Place
	Reason string `json:"reason"`
	Error  string `json:"error,omitempty"`
	// Receipt is how the dead letter of an event has ended: sent, found or dismissed.
	Receipt string `json:"receipt,omitempty"`
}

// Searched says how far the topics were read.
type Searched struct {
	Bytes      int64      `json:"bytes"`      // uncompressed, including dead letters
	Partitions int        `json:"partitions"` // of which some part was read
	Of         int        `json:"of_partitions"`
	Since      *time.Time `json:"since"` // those partitions were read back to here; nil if they had no record
	Complete   bool       `json:"complete"`
}

func placeOf(r *kgo.Record) Place {
	return Place{r.Topic, r.Partition, r.Offset, r.Timestamp.UTC(), string(fold.Header(r, "position"))}
}

const timeLayout = "2006-01-02 15:04:05 UTC"

// String formats the place for a person.
func (p Place) String() string {
	return fmt.Sprintf("%s, %s, partition %d, offset %d", p.Time.Format(timeLayout), p.Topic, p.Partition, p.Offset)
}

// asJSON returns JSON as it is, other text as a string, and binary data in base64.
func asJSON(b []byte) json.RawMessage {
	switch {
	case !utf8.Valid(b):
		encoded, _ := json.Marshal(b) // bytes always encode
		return encoded
	case b == nil, json.Valid(b):
		return b
	}
	return jsonString(string(b))
}

func jsonString(s string) json.RawMessage {
	encoded, _ := json.Marshal(s) // a string always encodes
	return encoded
}

// Text formats the answer for a person.
func (a *Answer) Text() string {
	var b strings.Builder
	line := func(label, text string) {
		if text != "" {
			fmt.Fprintf(&b, "  %-7s %s\n", label, quoting.Terminal(text))
		}
	}
	fmt.Fprintf(&b, "%s: %s\n", strings.TrimSpace(quoting.Terminal(a.Table)+" "+tail.Show(a.Key)), a.Result)
	line("reason", a.Reason)
	line("row", a.rowText)
	repeatsRow := a.Result == Delivered && a.Reason == "" && a.Row != nil && len(a.Records) == 1
	for _, r := range a.Records {
		line("record", r.Op+", "+r.Place.String())
		if !repeatsRow {
			line("", r.text)
		}
		if len(r.Withheld) > 0 {
			line("", "not shown, because they are hidden or gone now: "+strings.Join(r.Withheld, ", "))
		}
	}
	for _, l := range a.DeadLetters {
		line("letter", l.Reason+", "+l.Place.String())
		line("", l.Error)
		if l.Receipt != "" {
			line("", "receipt: "+l.Receipt)
		}
	}
	line("read", a.Searched.text())
	label := "next"
	for _, step := range a.steps {
		if step.Command != "" {
			step.Text = "  " + step.Command
		}
		line(label, step.Text)
		label = ""
	}
	return b.String()
}

func (s Searched) text() string {
	if s.Of == 0 {
		return ""
	}
	text := fmt.Sprintf("%s of %d of %d partitions", wording.Bytes(s.Bytes), s.Partitions, s.Of)
	switch {
	case s.Complete:
		return text + ", which is all that Kafka has"
	case s.Since != nil:
		return text + ", back to " + s.Since.Format(timeLayout)
	}
	return text
}
