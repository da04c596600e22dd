package checkpoint

import (
	"maps"
	"slices"
	"strings"
)

// This file names the states of a Member. They are not stored, but follow from its fields.
// The DESIGN.md of package membership has the transitions.

// MemberState is whether a table is captured under a member's name.
type MemberState uint8

const (
	// MemberNamed means that the table is captured, but no catalog poll has a proof for it yet. The zero Member is
	// MemberNamed too, so a caller that looks up a name must check that it has a member.
	MemberNamed MemberState = iota
	// MemberProven means that a poll has found the table published, and none has found it gone since.
	MemberProven
	// MemberLeft means that the table is dropped, renamed, unpublished or set aside, or must be read after checkpoint set.
	MemberLeft
	// MemberAwaited means that an outbox table was set aside before it was ever published. It has left at no LSN.
	MemberAwaited
)

// StateOf returns the state of a member.
func StateOf(m Member) MemberState {
	switch {
	case m.Left == nil && m.Entries == nil:
		return MemberNamed
	case m.Left == nil:
		return MemberProven
	case m.Left.LSN == 0 && !m.Left.At.IsZero():
		return MemberAwaited
	}
	return MemberLeft
}

// IsCaptured reports whether a member is MemberNamed or MemberProven.
func IsCaptured(m Member) bool { return m.Left == nil }

// HasLeft reports whether a member is MemberLeft or MemberAwaited. Member.Left then has the time.
func HasLeft(m Member) bool { return m.Left != nil }

// HasNoKey reports whether a catalog poll has found no key for a member.
func HasNoKey(m Member) bool { return m.Entries != nil && len(m.Key)+len(m.Implied) == 0 }

// Omits reports whether a table is published without an operation of Entry.Sends.
func Omits(m Member, op rune) bool {
	sends := func(e Entry) bool { return strings.ContainsRune(e.Sends, op) }
	return len(m.Entries) > 0 && !slices.ContainsFunc(m.Entries, sends)
}

// UndoneReads returns the tables whose last re-read is undone by sending the changes from lsn again. Those may have
// values from before a rewrite, or rows that a filter now excludes. An unfinished repair cannot go back either.
func UndoneReads(members map[string]Member, lsn LSN) (tables []string) {
	for _, table := range slices.Sorted(maps.Keys(members)) {
		if m := members[table]; IsCaptured(m) && !m.Outbox && (m.ReadAt > lsn || m.Repair != nil) {
			tables = append(tables, table)
		}
	}
	return tables
}
