package gapstate

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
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
	hash := hashEntries(o, noEntry)
	// The default of binary-key was false. It changes no event, because a start is refused if it would.
	isSame := s.Entries == hash || s.Entries == hashEntries(o, lacksBinaryKey)
	if !isSame && !isFirst {
		s.EntriesSince = now
	}
	s.Entries, s.BinaryKeys = hash, true
}

// MayHaveTextKeys reports whether the entries without binary-key may have sent bytea keys as text. b is the
// checkpoint's.
func (s *State) MayHaveTextKeys(o router.Options, b *checkpoint.Bindings) bool {
	switch s.Entries {
	case hashEntries(o, noEntry):
		return false
	case hashEntries(o, lacksBinaryKey), hashEntries(o, anyEntry):
		return true
	}
	// The entries were edited too. Before BinaryKeys, the files that withheld secrets by default had binary keys.
	withheld := b != nil && b.WithholdsSecrets
	return !s.BinaryKeys && !withheld
}

func noEntry(outbox.Options) bool          { return false }
func anyEntry(outbox.Options) bool         { return true }
func lacksBinaryKey(o outbox.Options) bool { return o.BinaryKeyImplied }

// hashEntries returns State.Entries as it would be if some entries had binary-key: false.
func hashEntries(o router.Options, hasTextKeys func(outbox.Options) bool) string {
	var entries []hashedEntry
	for _, entry := range o.Outbox {
		entry.BinaryKey = entry.BinaryKey && !hasTextKeys(entry)
		entries = append(entries, hashedEntryOf(entry))
	}
	return hashSettings(o.Prefix, entries, o.SkipsMarked)
}

func hashSettings(settings ...any) string {
	text, _ := json.Marshal(settings) // they are plain values from the file
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}
