package problem

import (
	"slices"
	"strings"
)

// Class decides how a risk reaches a person.
type Class string

// The classes.
const (
	// Happened is stored in the checkpoint, and stays in the status until it is repaired or dismissed.
	Happened Class = "happened"
	// Ticket is a defect with a remedy. It raises a ticket for as long as it holds, unless the file accepts it.
	Ticket Class = "ticket"
	// Note is common, and harms only after a future accident. The status lists it apart, and it raises no alert.
	Note Class = "note"
)

// classes has the ids that the status can show, sorted.
// A warning that only describes a choice is Harmless instead, and needs no class.
var classes = map[Class][]ID{
	Happened: {
		"changes-dropped", "changes-missed", "child-rows-differ", "child-rows-stay", "event-topic-deleted",
		"events-missed", "events-out-of-sequence", "events-undelivered", "from-later-release",
		"kafka-loss-not-checked", "kafka-not-restored",
		"keys-changed", "keys-expired", "large-values-missing", "marked-inserts-sent",
		"marked-inserts-skipped", "outbox-replaced", "outbox-rows-ignored", "outbox-rows-out-of-order",
		"partition-rows-differ", "partitions-added", "publication-edit-undone", "publication-newer-than-slot",
		"records-outdated", "recovery-loss", "repair-pending", "rows-not-deleted", "rows-not-whole",
		"signal-rejected", "snapshot-cancelled", "topic-deleted", "topic-not-filled", "truncate-not-sent",
	},
	Ticket: {
		"anchor-bloats-catalogs",
		"anchor-blocks-failover-slots",
		"children-not-selected",
		"children-of-unsent-table",
		"column-entry-matches-nothing",
		"column-undecided",
		"complete-topic-compacted",
		"doubtful-outbox-sent-as-table",
		"doubtful-table-unprotected",
		"doubtful-table-withheld",
		"entry-matches-nothing",
		"event-topics-near-limit",
		"former-outbox-not-sent",
		"former-outbox-sent-as-table",
		"hidden-column-has-new-name",
		"identity-cannot-change",
		"irregular-aggregate-seq",
		"new-partitions-lack-identity",
		"outbox-children-not-sent",
		"outbox-column-list",
		"outbox-entry-outdated",
		"outbox-has-other-sender",
		"outbox-ids-collide",
		"outbox-index-suggests-upserts",
		"outbox-mappings-not-stored",
		"outbox-mark-doubtful",
		"outbox-partition-key-may-change",
		"outbox-pattern-skips-rows",
		"outbox-published-without-entry",
		"outbox-rows-rewritten",
		"outbox-twin-without-entry",
		"outbox-unfinished",
		"outbox-written-by-subscription",
		"partition-exclusion-ignored",
		"partition-of-excluded-table",
		"partition-of-uncaptured-table",
		"partition-unlogged",
		"patroni-drops-slots",
		"polling-beside-slot",
		"publication-of-other-connector",
		"published-without-identity",
		"row-filter-outdated",
		"shared-topic-truncates",
		"slot-idle-timeout",
		"standby-feedback-off",
		"table-locked",
		"table-published-as-partitions",
		"table-withheld",
		"topic-compaction-differs",
		"topic-has-other-writer",
		"unclean-elections",
	},
	Note: {
		"azure-failover-loses-slot",
		"failover-may-lose-slot",
		"guard-not-set-up",
		"insync-replicas-one",
		"lost-slot-message-outbox",
		"lost-slot-messages",
		"lost-slot-no-key",
		"lost-slot-no-order",
		"lost-slot-no-time",
		"lost-slot-outbox-unreadable",
		"lost-slot-rows-deleted",
		"neon-drops-inactive-slots",
		"outbox-not-checked",
		"outbox-rows-skipped",
		"polling-without-order",
		"retention-removes-rows",
		"risks-not-checked",
		"standby-without-slot",
		"table-published-not-selected",
		"wal-retention-small",
	},
}

// Class returns the class of the risk, or "" if it has none.
func (id ID) Class() Class {
	for class, ids := range classes {
		if slices.Contains(ids, id) {
			return class
		}
	}
	return ""
}

// IDs returns the ids of a class.
func (c Class) IDs() []ID { return slices.Clone(classes[c]) }

// About returns a warning about the setup of a table or topic, which text names.
func (id ID) About(table, text string) Problem {
	p := Setup.About(table, text)
	p.ID = id
	return p
}

// Warnings returns a warning about the setup for each text that is not empty. They name no table.
func (id ID) Warnings(texts ...string) []Problem { return id.WarningsOf(Setup, texts...) }

// WarningsOf is Warnings for another code.
func (id ID) WarningsOf(code Code, texts ...string) []Problem {
	list := Warnings(code, texts...)
	for i := range list {
		list[i].ID = id
	}
	return list
}

// IsNote reports whether the status lists p under Report.Notes. What makes the connector unready never is.
func (p Problem) IsNote() bool {
	isQuiet := p.Accepted || p.Standing || p.ID.Class() == Note
	return p.Warning && isQuiet
}

// MayBeAccepted reports whether p raises a ticket that Accept can end.
func (p Problem) MayBeAccepted() bool {
	return p.Warning && !p.Harmless && !p.IsNote() && p.ID.Class() == Ticket
}

// Accept is the key accept of the file. An entry is an id, or an id and a table with a colon between them.
type Accept []string

// SplitAccepted returns the parts of an entry of Accept. No id has a colon, but a table may.
func SplitAccepted(entry string) (id, table string, hasTable bool) { return strings.Cut(entry, ":") }

// Names reports whether a has the id, alone or for this table.
func (a Accept) Names(id ID, table string) bool {
	return slices.Contains(a, string(id)) || slices.Contains(a, string(id)+":"+table)
}

// Apply returns a copy of list, in which the tickets that a names are notes.
func (a Accept) Apply(list []Problem) []Problem {
	list = slices.Clone(list)
	for i, p := range list {
		list[i].Accepted = a.Names(p.ID, p.Table()) && p.Warning && p.ID.Class() == Ticket
	}
	return list
}
