//go:build year

package year

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kgo"
)

type row map[string]json.RawMessage

type rowKey struct {
	partition int32
	key       string
}

// tableCopy is a table as docs/consumers.md says to rebuild it. It shares no code with walrelay.
type tableCopy map[rowKey]row

type change struct {
	Op            string
	Before, After row
}

func parseChange(r *kgo.Record) (c change, err error) {
	if r.Value == nil {
		return change{Op: "d"}, nil
	}
	err = json.Unmarshal(r.Value, &c)
	return c, err
}

func keyOf(r *kgo.Record, c change) rowKey {
	key := rowKey{r.Partition, string(r.Key)}
	if r.Key == nil { // the rows of the join table are distinct, and never updated
		key.key = fmt.Sprintf("%s", c.After)
		if c.Op == "d" {
			key.key = fmt.Sprintf("%s", c.Before)
		}
	}
	return key
}

func (t tableCopy) apply(r *kgo.Record, c change) {
	switch key := keyOf(r, c); {
	case c.Op == "t":
		maps.DeleteFunc(t, func(k rowKey, _ row) bool { return k.partition == r.Partition })
	case c.Op == "d":
		delete(t, key)
	default:
		old := t[key]
		t[key] = maps.Clone(c.After)
		for _, column := range missingColumns(r) {
			if value, ok := old[column]; ok {
				t[key][column] = value
			}
		}
	}
}

// missingColumns returns the columns that keep their old values.
func missingColumns(r *kgo.Record) (columns []string) {
	for _, h := range r.Headers {
		if h.Key == "toast-missing" {
			_ = json.Unmarshal(h.Value, &columns) // an invalid header shows as a row that differs
		}
	}
	return columns
}

// replace is apply for a topic that is fully compacted: nothing is left of the key's earlier records.
func (t tableCopy) replace(r *kgo.Record, c change) {
	delete(t, keyOf(r, c))
	t.apply(r, c)
}

// repeats reports whether an earlier record has all values of r. A column that it lacks counts as NULL.
func (r row) repeats(earlier row) bool {
	for column, value := range r {
		if string(value) != cmp.Or(string(earlier[column]), "null") {
			return false
		}
	}
	return true
}

// copies has a table for each topic.
type copies map[string]tableCopy

func (c copies) of(topic string) tableCopy {
	if c[topic] == nil {
		c[topic] = tableCopy{}
	}
	return c[topic]
}
