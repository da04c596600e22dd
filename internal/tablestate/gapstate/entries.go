package gapstate

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

// hashedEntry has the settings of an outbox entry that decide which rows become which events. Checkpoints store a hash
// of its JSON, so the names, types and order of the fields must never change. A new field needs the tag
// `json:",omitzero"`, and its zero value must be what files had before.
type hashedEntry struct {
	Schema, Table, Prefix, Topic, Key                 string
	Columns                                           map[string]string
	Partition, Format, CloudEvents                    string
	Headers                                           []string
	HeadersFrom, HeaderNames, HeaderValues            string
	Decode                                            []string
	Where                                             map[string][]string
	Envelope                                          []string
	JSONStrings, JSONKey, BinaryKey, EventRouter, Raw bool
	Route                                             hashedRoute
	NullPayload                                       string
	Published                                         hashedMark
}

// hashedRoute and hashedMark follow the rules of hashedEntry.
type (
	hashedRoute struct{ By, Regex, Replacement string }
	hashedMark  struct {
		Column, Value string
		Also          []string
	}
)

func hashedEntryOf(o outbox.Options) hashedEntry {
	return hashedEntry{
		Schema: o.Schema, Table: o.Table, Prefix: o.Prefix, Topic: o.Topic, Key: o.Key, Columns: o.Columns,
		Partition: o.Partition, Format: o.Format, CloudEvents: o.CloudEvents, Headers: o.Headers,
		HeadersFrom: o.HeadersFrom, HeaderNames: o.HeaderNames, HeaderValues: o.HeaderValues, Decode: o.Decode,
		Where: o.Where, Envelope: o.Envelope, JSONStrings: o.JSONStrings, JSONKey: o.JSONKey, BinaryKey: o.BinaryKey,
		EventRouter: o.EventRouter, Raw: o.Raw, NullPayload: o.NullPayload,
		Route:     hashedRoute{By: o.Route.By, Regex: o.Route.Regex, Replacement: o.Route.Replacement},
		Published: hashedMark{Column: o.Published.Column, Value: o.Published.Value, Also: o.Published.Also},
	}
}

// UseEntries records the current settings of the outboxes. isFirst means that no row was sent with any others.
func (s *State) UseEntries(o router.Options, now time.Time, isFirst bool) {
	var entries []hashedEntry
	for _, entry := range o.Outbox {
		entries = append(entries, hashedEntryOf(entry))
	}
	hash := hashSettings(o.Prefix, entries, o.SkipsMarked)
	if hash != s.Entries && !isFirst {
		s.EntriesSince = now
	}
	s.Entries = hash
}

func hashSettings(settings ...any) string {
	text, _ := json.Marshal(settings) // they are plain values from the file
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}
