package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/registry"
	"github.com/walrelay/walrelay/router/schema"
)

// A member that is added to a JSON record but not to its schema fails here.
func TestRegistryFormatsHaveTheContentOfJSON(t *testing.T) {
	layouts := map[string]func(*router.Options){
		"plain":    func(*router.Options) {},
		"debezium": func(o *router.Options) { o.Debezium = &router.DebeziumOptions{Schemas: true} },
		"unwrapped": func(o *router.Options) {
			o.Unwrapped, o.DeletedField = true, true
			o.AddFields = []router.AddedField{
				{Member: "op", Name: "__op"}, {Member: "tx_id", Name: "__tx"}, {Member: "context.user", Name: "__user"},
			}
		},
	}
	eachRecordCase(t, func(t *testing.T, recorded *recordCase) {
		fake := srfake.New()
		defer fake.Close()
		for name, layout := range layouts {
			c := *recorded
			layout(&c.options.Router)
			want := c.records(t)
			for _, f := range []schema.Format{schema.Avro, schema.JSONSchema, schema.Protobuf} {
				fake.Reset()
				// The recordings change types in ways that any other level rejects.
				client := registry.New(registry.Options{URL: fake.URL(), Compatibility: "NONE"})
				c.options.Router.Encoding = router.Encoding{Key: f, Value: f, Registry: client}
				got := c.records(t)
				if len(got) != len(want) {
					t.Fatalf("%s %s: %d records, want %d", name, f, len(got), len(want))
				}
				for i, r := range got {
					_, framed := schema.ID(r.Value)
					noError(t, client.Decode(t.Context(), r, true, true))
					// Protobuf has no JSON type, so a JSON null is text there. With Debezium's types it always is.
					if f == schema.Protobuf && name != "debezium" && r.Topic == "shop.public.jsons" {
						r.Value = bytes.ReplaceAll(r.Value, []byte(`"j":"null"`), []byte(`"j":null`))
					}
					if r.Topic != want[i].Topic || !framed && r.Value != nil && strings.Contains(r.Topic, "public") ||
						content(r.Key) != content(want[i].Key) || content(r.Value) != content(want[i].Value) {
						t.Errorf("%s %s %s:\n got %s %s\nwant %s %s", name, f, r.Topic,
							content(r.Key), content(r.Value), content(want[i].Key), content(want[i].Value))
					}
				}
			}
		}
	})
}

func (c *recordCase) records(t *testing.T) (all []*kgo.Record) {
	out := &recordLog{t: t, partitions: 1, log: cdctest.Log{Partitions: map[string]int32{}}}
	c.route(t, loadRecording(t, c), out, func(b *router.Batch) {
		for _, r := range b.Prefix() {
			record := &kgo.Record{Topic: r.Topic().Name, Key: bytes.Clone(b.Key(&r)), Value: bytes.Clone(b.Value(&r))}
			for i, end := r.Headers(); i < end; i++ {
				name, value := b.Header(i)
				record.Headers = append(record.Headers, kgo.RecordHeader{Key: name, Value: bytes.Clone(value)})
			}
			all = append(all, record)
		}
	})
	return all
}

// content prints JSON without what the formats may change: null members, the spelling of floats, whether JSON is
// embedded or a string, and wrappers.
func content(data []byte) string {
	var members map[string]json.RawMessage
	var items []json.RawMessage
	var text string
	parts := map[any]string{}
	switch {
	case string(data) == "null":
		return "null"
	case json.Unmarshal(data, &text) == nil:
		return content([]byte(text))
	case json.Unmarshal(data, &items) == nil:
		for i, item := range items {
			parts[i] = content(item)
		}
	case json.Unmarshal(data, &members) != nil:
		if f, err := strconv.ParseFloat(string(data), 64); err == nil && bytes.ContainsAny(data, ".eE") {
			return strconv.FormatFloat(f, 'f', -1, 64)
		}
		return string(data)
	case members["schema"] != nil && members["payload"] != nil:
		return content(members["payload"])
	case members["value"] != nil && len(members) == 1:
		return content(members["value"])
	}
	for name, value := range members {
		if string(value) != "null" {
			parts[name] = content(value)
		}
	}
	return fmt.Sprint(parts)
}
