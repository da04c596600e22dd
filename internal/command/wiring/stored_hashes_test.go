package wiring

import (
	"slices"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
)

const everyOutboxKey = `
topics: {prefix: store}
outbox:
  - table: public.outbox
    topic: "{prefix}.{aggregate_type}.{tenant}"
    key: "{aggregate_id}"
    partition: shard
    format: cloudevents
    cloudevents: binary
    null-payload: "null"
    columns: {type: kind, payload: body, id: uid}
    headers: [tenant, "kind:eventType"]
    headers-from: meta
    decode: [base64, gzip]
    where: {kind: ["order.*", "!<test>"]}
    binary-key: true
    raw: true
    published: {column: state, value: sent, also: [skipped]}
    after: mark
    marked-inserts: skip
  - table: "tenant_*.events"
    header-names: names
    header-values: values
    envelope: [tenant]
    json-strings: true
    json-key: true
  - table: public.routed
    event-router: true
    route: {by: kind, regex: "(.*)", replacement: "events.$1"}
  - message-prefix: orders
    topic: orders
`

// Checkpoints hold these hashes, and the values are those of 0.11.0. With another one, an upgrade counts as an edit of
// the outboxes, and later recoveries can judge fewer rows.
func TestAnUnchangedFileKeepsItsStoredHashes(t *testing.T) {
	const head = "name: shop\nkafka: {brokers: [\"k:9092\"]}\n" +
		"source: {dsn: \"postgres://db/shop\", tables: [public.orders], rows: {public.orders: id > 0}}\n"
	usualRoute := []string{"13fcf8972784406b"}
	for _, c := range []struct {
		name, file, entries string
		routes              []string
	}{
		{"no outbox", "", "60ec07ee7de47e98", nil},
		{"an empty list", "outbox: []", "60ec07ee7de47e98", nil},
		{"only a table", "outbox: [{table: public.outbox}]", "62f36b7d57648c60", usualRoute},
		{"binary keys", "outbox: [{table: public.outbox, binary-key: true}]", "7bc09d8c33e17728", usualRoute},
		{"the second set of defaults", "defaults: 2\noutbox: [{table: public.outbox}]", "7bc09d8c33e17728", usualRoute},
		{"empty lists", "outbox: [{table: public.outbox, headers: [], columns: {}}]", "cf71900b0ade7246", usualRoute},
		{
			"every key", everyOutboxKey, "cfa5b5b2f09800b5",
			[]string{"a7c406d4c49acd64", "1db6dea2949951b7", "f4d70fff9efd5c64", "a729a4cec12ce3ed"},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			file, err := config.Parse([]byte(head+c.file), nil, nil)
			if err != nil {
				t.Fatal(err)
			}
			spec, err := Spec(file, zerolog.Nop())
			if err != nil {
				t.Fatal(err)
			}
			s := gapstate.State{Entries: c.entries}
			s.UseRoutes(checkpoint.Checkpoint{}, spec.Router, time.Time{})
			s.UseEntries(spec.Router, time.Now(), false)
			if !s.EntriesSince.IsZero() || !slices.Equal(s.Routes, c.routes) {
				t.Errorf("entries and routes are %q, %#v; want %q, %#v", s.Entries, s.Routes, c.entries, c.routes)
			}
			if got, want := gapstate.HashFilters(file.Source.Rows), "1cebb6352087a618"; got != want {
				t.Errorf("the row filters have the hash %q, want %q", got, want)
			}
		})
	}
}
