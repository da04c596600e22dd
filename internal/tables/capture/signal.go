package capture

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// This file, with signal_requests.go, turns the rows of Debezium's signal table into snapshot requests. It does no I/O.
//
// A signal's requests are written to the checkpoint topic by the Kafka transaction that moves the position past its
// row. So they exist exactly once, and from then on they are like those of walrelay snapshot.

// The types of signals that are not controls.
const (
	SignalExecute = "execute-snapshot"
	SignalLog     = "log"
)

// maxData limits a signal's data. The column of Debezium's table has 2,048 characters.
const maxData = 64 << 10

// Signal is a row of the signal table.
type Signal struct {
	ID, Type string
	Action   checkpoint.Action // empty unless it stops, pauses or resumes
	Message  string            // of SignalLog

	tables     []pattern
	conditions []condition
	blocking   bool
}

type condition struct {
	tables pattern
	filter string
}

// IsWatermark reports whether Debezium wrote the row for itself, around a chunk of an incremental snapshot.
func (s Signal) IsWatermark() bool { return strings.HasPrefix(s.Type, "snapshot-window-") }

// ParseSignal reads an inserted row. With an error, the result still has the ID and type, if the row has them.
func ParseSignal(c *replication.Change) (s Signal, err error) {
	var texts [3]string
	for i, name := range []string{"id", "type", "data"} {
		at := slices.IndexFunc(c.Relation.Columns, func(c replication.Column) bool { return c.Name == name })
		if at < 0 && len(c.New) == len(texts) {
			at = i // Debezium goes by the position
		} else if at < 0 {
			return s, fmt.Errorf("the table has no column %s; it needs id, type and data", name)
		}
		texts[i] = string(c.New[at].Text[:min(len(c.New[at].Text), maxData+1)])
	}
	s.ID, s.Type = texts[0], texts[1]
	switch s.Type {
	case "pause-snapshot":
		s.Action = checkpoint.ActionPause
	case "resume-snapshot":
		s.Action = checkpoint.ActionResume
	case "stop-snapshot":
		s.Action = checkpoint.ActionCancel
		err = s.parseData(texts[2])
	case SignalExecute, SignalLog:
		err = s.parseData(texts[2])
	default:
		if !s.IsWatermark() {
			err = errors.New("unknown type; write execute-snapshot, stop-snapshot, pause-snapshot, resume-snapshot or log")
		}
	}
	return s, err
}

// data is the column of that name. Other members are errors: a misspelled one would widen a read or a stop.
type data struct {
	Type        string   `json:"type"`
	Collections []string `json:"data-collections"`
	Conditions  []struct {
		Collection string `json:"data-collection"`
		Filter     string `json:"filter"`
	} `json:"additional-conditions"`
	Condition    string `json:"additional-condition"` // of Debezium 2, for all tables
	SurrogateKey string `json:"surrogate-key"`        // not needed: any key can be read in ranges
	Message      string `json:"message"`
}

func (s *Signal) parseData(text string) error {
	if len(text) > maxData {
		return fmt.Errorf("data has more than %d bytes", maxData)
	}
	var d data
	text = cmp.Or(strings.TrimSpace(text), "{}")
	decoder := json.NewDecoder(strings.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(&d); err != nil {
		return fmt.Errorf("read data: %w", err)
	}
	s.Message, s.blocking = d.Message, strings.EqualFold(d.Type, "blocking")
	switch {
	case decoder.InputOffset() < int64(len(text)):
		return errors.New("data has text after its JSON object")
	case d.Type != "" && !s.blocking && !strings.EqualFold(d.Type, "incremental"):
		return fmt.Errorf("unknown snapshot type %q; write incremental or blocking", d.Type)
	case s.Type == SignalExecute && len(d.Collections) == 0:
		return errors.New(`data names no table; write {"data-collections": ["public.orders"]}`)
	}
	for _, collection := range d.Collections {
		s.tables = append(s.tables, newPattern(collection, ""))
	}
	for _, c := range d.Conditions {
		if c.Collection == "" || strings.TrimSpace(c.Filter) == "" {
			return errors.New("each of additional-conditions needs a data-collection and a filter")
		}
		s.conditions = append(s.conditions, condition{newPattern(c.Collection, "(?i)"), c.Filter})
	}
	if strings.TrimSpace(d.Condition) != "" {
		s.conditions = append(s.conditions, condition{newPattern(".*", ""), d.Condition})
	}
	return nil
}

// pattern is a data collection: schema.table, with or without SQL quotes, or a regular expression.
type pattern struct {
	text       string
	expression *regexp.Regexp // nil if text is only a name
}

func newPattern(text, flags string) pattern {
	p := pattern{text: strings.ReplaceAll(strings.TrimSpace(text), `"`, "")}
	if _, err := regexp.Compile(p.text); err == nil {
		p.expression, _ = regexp.Compile(flags + "^(?:" + p.text + ")$") // if it fails, text is a name
	}
	return p
}

func (p pattern) match(schema, table string) bool {
	name := schema + "." + table
	if name == p.text {
		return true
	}
	return p.expression != nil && p.expression.MatchString(name)
}
