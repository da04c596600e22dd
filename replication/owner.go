package replication

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/postgres"
)

// Owner is the connector that keeps a managed publication in sync with its source.tables. There is only one,
// because two would remove each other's tables. It is recorded in the publication's comment, where all connectors
// of the database can read it.
type Owner struct {
	Connector string
	Slot      string
}

// IsZero reports whether no owner is known.
func (o Owner) IsZero() bool { return o == Owner{} }

// OwnerOf returns the connector that wrote a checkpoint, or zero if that is not recorded.
func OwnerOf(cp checkpoint.Checkpoint) Owner {
	if cp.Bindings == nil {
		return Owner{}
	}
	return Owner{Connector: cp.Bindings.Connector, Slot: cp.Bindings.Slot}
}

// Uses reports whether a slot or its anchor slot has the name of one of o's slots.
func (o Owner) Uses(slot string) bool {
	return o.Slot == slot || AnchorName(o.Slot) == slot || o.Slot == AnchorName(slot)
}

// record is the text that names the owner in a comment.
func (o Owner) record() string {
	return fmt.Sprintf(`managed by walrelay connector "%s", slot "%s"`, o.Connector, o.Slot)
}

// recordPattern finds a record in a comment, which may hold more text than that.
const recordPattern = `managed by walrelay connector "([^"]*)", slot "([^"]*)"`

// parseOwner returns the owner that a comment names, zero if it names none.
func parseOwner(comment string) Owner {
	m := regexp.MustCompile(recordPattern).FindStringSubmatch(comment)
	if m == nil {
		return Owner{}
	}
	return Owner{Connector: m[1], Slot: m[2]}
}

// comment adds the record to a comment and keeps any other text.
func (o Owner) comment(old string) string {
	switch {
	case old == "":
		return o.record()
	case !parseOwner(old).IsZero():
		// A function, because "$" in a name must not be expanded.
		return regexp.MustCompile(recordPattern).ReplaceAllStringFunc(old, func(string) string { return o.record() })
	}
	return old + " (" + o.record() + ")"
}

// commentSQL is the statement that records o as the owner.
func (o Owner) commentSQL(publication, old string) string {
	return "COMMENT ON PUBLICATION " + quote(publication) + " IS " + QuoteLiteral(o.comment(old))
}

// Claim is a publication and the owner that its comment names.
type Claim struct {
	Publication string
	Comment     string
	Owner       Owner // zero: none is recorded
	SlotFound   bool  // the owner's slot exists in this database
}

// Claims are all publications of a database, seen by one connector.
type Claims struct {
	Self Owner
	// Known lists the publications in the connector's checkpoint for this database. It has streamed from them,
	// regardless of their comments.
	Known []string
	List  []Claim
	// Slots holds the logical slots of the whole cluster. Only Name, Database, Active and ConfirmedFlush are set.
	Slots map[string]Slot
}

// ReadClaims reads the owners of all publications of the database.
func ReadClaims(ctx context.Context, conn *pgx.Conn, self Owner) (Claims, error) {
	results := postgres.QueryEach(ctx, conn, `
SELECT slot_name::text, database::text, active, coalesce(confirmed_flush_lsn, '0/0')::text, current_database()::text
  FROM pg_catalog.pg_replication_slots WHERE database IS NOT NULL`, `
SELECT pubname::text, coalesce(pg_catalog.obj_description(oid, 'pg_publication'), '')
  FROM pg_catalog.pg_publication ORDER BY 1`)
	c := Claims{Self: self, Slots: map[string]Slot{}}
	var slot Slot
	var database string
	columns := []any{&slot.Name, &slot.Database, &slot.Active, scanLSN(&slot.ConfirmedFlush), &database}
	if err := results[0].ForEach(columns, func() { c.Slots[slot.Name] = slot }); err != nil {
		return c, fmt.Errorf("read the slots of publications' owners: %w", err)
	}
	var claim Claim
	err := results[1].ForEach([]any{&claim.Publication, &claim.Comment}, func() {
		claim.Owner = parseOwner(claim.Comment)
		theirs, found := c.Slots[claim.Owner.Slot]
		claim.SlotFound = found && theirs.Database == database
		c.List = append(c.List, claim)
	})
	if err != nil {
		return c, fmt.Errorf("read the owners of publications: %w", err)
	}
	return c, nil
}

// Trust returns c with the publications that a checkpoint proves to be the connector's. A
// checkpoint of another source proves nothing here.
func (c Claims) Trust(cp checkpoint.Checkpoint, db Database) Claims {
	if cp.Source.SystemID != db.SystemID || cp.Source.Database != db.Name {
		return c
	}
	for _, p := range cp.Publications {
		c.Known = append(c.Known, p.Name)
	}
	return c
}

// Find returns the claim on a publication; found is false if there is no such publication.
func (c Claims) Find(publication string) (claim Claim, found bool) {
	for _, claim := range c.List {
		if claim.Publication == publication {
			return claim, true
		}
	}
	return Claim{}, false
}

// foreign reports whether a claim belongs to another connector. A connector with a new name or slot keeps the
// publications in its checkpoint.
func (c Claims) foreign(claim Claim) bool {
	known := slices.Contains(c.Known, claim.Publication)
	switch {
	case claim.Owner.IsZero(), claim.Owner == c.Self:
		return false
	case claim.Owner.Slot == c.Self.Slot:
		return !known
	case claim.Owner.Connector == c.Self.Connector:
		return !known || claim.SlotFound
	}
	return true
}

// Owns reports whether a publication is recorded as the connector's, or its checkpoint names it.
func (c Claims) Owns(publication string) bool {
	claim, found := c.Find(publication)
	return found && !c.foreign(claim) && (!claim.Owner.IsZero() || slices.Contains(c.Known, publication))
}

// SlotOwner returns the other connector that owns a slot or its anchor slot, according to the publications. It
// returns zero if none is known.
func (c Claims) SlotOwner(slot string) Owner {
	for _, claim := range c.List {
		if c.foreign(claim) && claim.Owner.Uses(slot) {
			return claim.Owner
		}
	}
	return Owner{}
}

// OwnsSlot reports whether a publication names the slot as the connector's.
func (c Claims) OwnsSlot(slot string) bool {
	return slices.ContainsFunc(c.List, func(claim Claim) bool { return claim.Owner.Slot == slot && !c.foreign(claim) })
}

// correctSlot is the remedy if a slot has another owner. Any action on the slot itself would harm that owner.
const correctSlot = "correct source.slot in the file; if it is left out, the slot is named after the connector"

// VerifySlotKind refuses a slot that cannot belong to a connector of this database.
func VerifySlotKind(s Slot, database string) error {
	kind := s.Type
	if s.Plugin != "" {
		kind += " with plugin " + s.Plugin
	}
	switch {
	case s.Type != "logical" || s.Plugin != Plugin:
		return &checkpoint.Refusal{
			What:   fmt.Sprintf("slot %q is %s, not logical with plugin %s", s.Name, kind, Plugin),
			Risk:   "it belongs to another program, which would lose its position",
			Remedy: correctSlot,
		}
	case s.Database != database:
		return &checkpoint.Refusal{
			What: fmt.Sprintf("slot %q belongs to database %q, source.dsn names %q", s.Name, s.Database, database),
			Risk: "it belongs to another connector, which would lose its position",
			Remedy: "correct source.dsn or source.slot in the file; " +
				"slot names are shared by all databases of a cluster",
		}
	}
	return nil
}

// VerifySlot refuses a slot name that belongs to another connector, even if the slot does not exist.
func (c Claims) VerifySlot(slot string) error {
	other := c.SlotOwner(slot)
	if other.IsZero() {
		return nil
	}
	return c.RefuseSlot(slot, other)
}

// RefuseSlot is the refusal for a slot of another connector.
func (c Claims) RefuseSlot(slot string, other Owner) error {
	return &checkpoint.Refusal{
		What: fmt.Sprintf("slot %q, or its anchor, belongs to connector %q (slot %q), "+
			"but this file configures connector %q", slot, other.Connector, other.Slot, c.Self.Connector),
		Risk:   "that connector would lose its position",
		Remedy: correctSlot,
	}
}

// VerifyCheckpoint refuses a checkpoint that another connector wrote for the given source. A connector keeps its
// checkpoint if only its name changes. If its slot or database changes, the former slot must be gone.
func (c Claims) VerifyCheckpoint(topic string, owner Owner, source checkpoint.Source, db Database) error {
	same := owner.Slot == c.Self.Slot && CheckSource(source, db) == nil
	if owner.Connector != "" && owner.Connector != c.Self.Connector && !same {
		return c.RefuseCheckpoint(topic, owner)
	}
	slot, found := c.Slots[owner.Slot]
	if !found || source.SystemID != db.SystemID || slot.Name == c.Self.Slot && slot.Database == db.Name {
		return nil
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("the checkpoint belongs to database %q and its slot %q, which still exists; "+
			"this file names database %q and slot %q", slot.Database, slot.Name, db.Name, c.Self.Slot),
		Risk: fmt.Sprintf("the connector that uses that slot would lose its position in topic %s", topic),
	},
		"correct source.dsn or source.slot in the file",
		"a second connector needs its own name and kafka.checkpoint-topic",
		"to replace the first one, remove it using its own file")
}

// RefuseCheckpoint is the refusal for the checkpoint topic of a connector with another name.
func (c Claims) RefuseCheckpoint(topic string, owner Owner) error {
	return &checkpoint.Refusal{
		What: fmt.Sprintf("checkpoint topic %s belongs to connector %q (slot %q), "+
			"but this file configures connector %q",
			topic, owner.Connector, owner.Slot, c.Self.Connector),
		Risk:   "that connector would lose its position",
		Remedy: "correct kafka.checkpoint-topic or name in the file; by default the topic is named after the connector",
	}
}

// Manages reports whether all the publications exist, and their comments name this connector.
func (c Claims) Manages(publications ...string) bool {
	return !c.Self.IsZero() && !slices.ContainsFunc(publications, func(name string) bool {
		claim, _ := c.Find(name)
		return claim.Owner != c.Self
	})
}

// VerifyPublications refuses publications that another connector manages, or that are not known to be this
// connector's. adopted means that the connector has a slot but no checkpoint yet. The publications are then assumed
// to have been created for it.
func (c Claims) VerifyPublications(adopted bool, names ...string) error {
	var problems []error
	for _, name := range names {
		claim, found := c.Find(name)
		switch {
		case !found:
		case c.foreign(claim):
			problems = append(problems, c.refuseManaged(claim))
		case claim.Owner.IsZero() && !adopted && !slices.Contains(c.Known, name):
			problems = append(problems, c.refuseUnclaimed(claim))
		}
	}
	return errors.Join(problems...)
}

func (c Claims) refuseManaged(claim Claim) error {
	remedy := []string{
		"give source.publication another name in this file, or leave it out",
		"or set source.publication-mode: existing in the files of both connectors, " +
			"and keep the tables of the publication up to date yourself",
	}
	if !claim.SlotFound {
		remedy = append(remedy, fmt.Sprintf("or, if connector %q was removed (its slot does not exist), "+
			"transfer the publication: %s", claim.Owner.Connector, c.Self.commentSQL(claim.Publication, claim.Comment)))
	}
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("publication %q is managed by connector %q (slot %q)",
			claim.Publication, claim.Owner.Connector, claim.Owner.Slot),
		Risk: "two connectors that manage one publication remove each other's tables from it, and lose changes",
	}, remedy...)
}

func (c Claims) refuseUnclaimed(claim Claim) error {
	return advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("publication %q exists, but there is no record that connector %q created it",
			claim.Publication, c.Self.Connector),
		Risk: "walrelay would change its tables and options, and its other users would lose changes",
	},
		"set source.publication-mode: existing to use it as it is",
		"or give source.publication another name",
		fmt.Sprintf("or, if nobody else uses it, transfer it: %s",
			c.Self.commentSQL(claim.Publication, claim.Comment)))
}

// OwnerError means that a publication that has to be managed is another connector's.
type OwnerError struct{ err error }

func (e *OwnerError) Error() string { return e.err.Error() }

// Unwrap returns the refusals.
func (e *OwnerError) Unwrap() error { return e.err }

// claimSQL returns the statements that record this connector as the owner of new or unclaimed publications. Only
// the owning role may write a comment, so a publication of another role gets none.
func claimSQL(targets []target, c Claims) []string {
	if c.Self.IsZero() {
		return nil
	}
	var statements []string
	for _, t := range targets {
		claim, _ := c.Find(t.name)
		if claim.Owner != c.Self && (!t.exists || t.have.Owned) {
			statements = append(statements, c.Self.commentSQL(t.name, claim.Comment))
		}
	}
	return statements
}

// Release removes the connector's record from a publication that it does not manage any
// more. Without a record, or without the right to change it, nothing happens.
func Release(ctx context.Context, conn *pgx.Conn, self Owner, publication string) error {
	claims, err := ReadClaims(ctx, conn, self)
	if err != nil {
		return err
	}
	pub, found, err := ReadPublication(ctx, conn, publication)
	claim, _ := claims.Find(publication)
	if err != nil || !found || !pub.Owned || claim.Owner != self {
		return err
	}
	rest := strings.ReplaceAll(strings.ReplaceAll(claim.Comment, " ("+self.record()+")", ""), self.record(), "")
	var standby bool
	if err := postgres.QueryRow(ctx, conn, "SELECT pg_is_in_recovery()").Scan(&standby); err != nil || standby {
		return err // a standby cannot write; the record does no harm
	}
	statement := "COMMENT ON PUBLICATION " + quote(publication) + " IS " + QuoteLiteral(rest)
	if err := (mover{conn: conn}).commit(ctx, shortWaitSQL, []string{statement}, nil); err != nil {
		return fmt.Errorf("release publication %s: %w", publication, err)
	}
	return nil
}
