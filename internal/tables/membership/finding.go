package membership

import (
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

// Report is the result of a poll.
type Report struct {
	// Early means that the poll has come before its time, so that it shortens no period that is counted in polls.
	Early bool

	view       *View // with which the catalog was compared
	poll       checkpoint.CatalogPoll
	findings   []finding
	locked     []finding           // tables that could not be judged
	deferrable map[uint32][]string // see deferrableKeys
}

// finding is a table that is published differently than its proof says.
type finding struct {
	table  string
	base   string            // the name of that proof; it differs from table after a rename, and is "" for a new table
	member checkpoint.Member // the new proof
	// difference is the reason to re-read the table, or DifferenceNone.
	difference replication.Difference
	since      checkpoint.CatalogPoll // the last poll before the difference
	// walEnd is the end of WAL at the poll. What the stream sends before it may be older than the difference.
	walEnd checkpoint.LSN
	// rewrite is the 32-bit xid of a truncate that would explain the table's new file, or 0.
	rewrite uint32
	// columnCameAndWent makes even a finding without a difference wait, because only the stream has that column's name.
	columnCameAndWent bool
	oftenHarmless     bool // see that function

	// The Tracker sets the remaining fields while the finding waits.

	repeated int // by this many later polls
	// unrecoverable means that the session's start could not determine which rows of an outbox table were sent.
	unrecoverable bool
	// recovering means that this session reads the missed events. A later change of the table resets it.
	recovering bool
}

// waitingFindings holds the findings whose poll the stream has not passed yet, by schema.table.
type waitingFindings map[string]finding

// Proof implements tablestate.Findings.
func (w waitingFindings) Proof(table string) (checkpoint.Member, bool) {
	f, waits := w[table]
	return f.member, waits
}

// Differs implements tablestate.Findings.
func (w waitingFindings) Differs(oid uint32) bool {
	for _, f := range w {
		if f.member.OID == oid && f.difference != replication.DifferenceNone {
			return true
		}
	}
	return false
}

// why returns the difference as the subject of a mark or of a message.
func (f finding) why() stale.Subject { return stale.Subject(f.difference) }

// Finding is a table whose topic a change in the catalog has put in question.
type Finding struct {
	Table string
	OID   uint32
	Why   stale.Subject
	// FormerOID is the table whose rows the topic has.
	FormerOID uint32
	// InDoubt means that every record may still be right.
	InDoubt bool
	// MayBeTruncate means that nothing is done if the stream has a truncate of the table.
	MayBeTruncate bool
	// Gap means that the stream is likely to lack changes.
	Gap bool
	// Retyped means that a column with another type may have other records, even for values with the same text.
	Retyped bool
	// OtherKeys means that the keys may have other bytes, so single records cannot repair the topic.
	OtherKeys bool
}

// Findings returns the tables that the connector would compare or read again after this poll.
func (r *Report) Findings() (found []Finding) {
	for _, f := range r.findings {
		if f.difference == replication.DifferenceNone {
			continue
		}
		rules, old := r.view.rules, *r.view.proofs.ByName[f.base]
		replaced := old.OID != f.member.OID
		otherKeySchema := replaced && rules.typedKeys
		found = append(found, Finding{
			Table: f.table, OID: f.member.OID, FormerOID: old.OID, Why: f.why(),
			InDoubt: !f.need().Certain(), MayBeTruncate: f.rewrite != 0,
			Gap:       tablestate.CauseOf(f.why()) == tablestate.CauseGap && !f.oftenHarmless,
			Retyped:   replaced || isCertain(rules.compareTypes(old, f.member)),
			OtherKeys: otherKeySchema || len(rules.formerKeyTypes(old, f.member)) > 0,
		})
	}
	return found
}

// Complete reports whether all tables were judged. A locked one is left to the next poll.
func (r *Report) Complete() bool { return len(r.locked) == 0 }

// Unchanged reports whether the poll has compared all tables and found no change.
func (r *Report) Unchanged() bool { return r.Complete() && len(r.findings) == 0 }

// Differing returns the OIDs of the tables in which the poll has found a difference.
func (r *Report) Differing() (oids []uint32) {
	for _, f := range r.findings {
		if f.difference != replication.DifferenceNone {
			oids = append(oids, f.member.OID)
		}
	}
	return oids
}

// Settled reports whether the connector has nothing to do: every member is still published, and has no difference.
func (r *Report) Settled() bool {
	needsWork := func(f finding) bool {
		return f.difference != replication.DifferenceNone || checkpoint.HasLeft(f.member)
	}
	return r.Complete() && !slices.ContainsFunc(r.findings, needsWork)
}

// Outdated reports whether a later View has other proofs than the poll has compared.
func (r *Report) Outdated(v *View) bool { return r.view.proofs.Stores != v.proofs.Stores }

// At returns an Unchanged report as that of a later poll. The catalog must not have changed in between.
func (r *Report) At(poll checkpoint.CatalogPoll) *Report {
	return &Report{view: r.view, poll: poll, deferrable: r.deferrable}
}

// Members yields the proofs, by schema.table. A former name of a table has one, unless another table has taken it.
func (v *View) Members(yield func(string, checkpoint.Member) bool) {
	for table, proof := range v.proofs.ByName {
		if !yield(table, *proof) {
			return
		}
	}
}

// TypedKeys reports whether a key's bytes include its schema or the schema's id.
func (v *View) TypedKeys() bool { return v.rules.typedKeys }

// Stored returns the View of a connector that has stored all findings. It is for commands that poll more than once.
func (r *Report) Stored() *View {
	v := &View{r.view.rules, tablestate.Proofs{ByName: maps.Clone(r.view.proofs.ByName), LastPoll: r.poll}}
	for _, f := range r.findings {
		v.proofs.ByName[f.table] = &f.member
	}
	return v
}
