//go:build year

package year

import (
	"encoding/json"
	"fmt"
	"maps"

	"github.com/twmb/franz-go/pkg/kgo"
)

// row has no entry for NULL.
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

// apply reports whether the record has changed a row that exists afterwards.
func (t tableCopy) apply(r *kgo.Record, c change) (news bool) {
	key := rowKey{r.Partition, string(r.Key)}
	if r.Key == nil { // the rows of the join table are distinct, and never updated
		key.key = fmt.Sprintf("%s", c.After)
		if c.Op == "d" {
			key.key = fmt.Sprintf("%s", c.Before)
		}
	}
	switch c.Op {
	case "t":
		maps.DeleteFunc(t, func(k rowKey, _ row) bool { return k.partition == r.Partition })
	case "d":
		delete(t, key)
	default:
		if t[key] == nil {
			t[key] = row{}
		}
		for column, value := range c.After {
			was := string(t[key][column])
			if t[key][column] = value; string(value) == "null" {
				delete(t[key], column)
			}
			news = news || string(t[key][column]) != was
		}
	}
	return news
}

// copies has a table for each topic.
type copies map[string]tableCopy

func (c copies) of(topic string) tableCopy {
	if c[topic] == nil {
		c[topic] = tableCopy{}
	}
	return c[topic]
}
