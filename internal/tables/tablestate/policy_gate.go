package tablestate

// Evidence is what a key's last record shows about its writer.
type Evidence uint8

// The kinds of evidence.
const (
	EvidenceProven    Evidence = iota // it names this table and connector, or has one of the connector's producer ids
	EvidenceStray                     // no connector wrote it
	EvidenceUnproven                  // some connector wrote it, and no other one is known to use the topic
	EvidenceContested                 // others use the topic, and their records look the same
)

// Authority is on whose word keys are deleted.
type Authority struct {
	// Approved means that an operator has seen why deletes wait, and has allowed them.
	Approved bool
	// Empties means that the deletes stand for a truncate of the application or the operator.
	Empties bool
	// Asked means that the audit has found the keys, and that an operator has ordered their repair.
	Asked bool
	// Kept means that an operator has decided to keep rows that the table has lost. No record shows whether its key is
	// among those: a stream that lags writes the rows of a detached partition after the decision.
	Kept bool
	// Mixed means that another table has written under this table's name, and still has its rows.
	Mixed bool
}

// Verdict is what happens to a key that is gone.
type Verdict uint8

// The verdicts. Each but the first keeps the key, and is reported.
const (
	VerdictDelete       Verdict = iota
	VerdictWaitKept             // for approval
	VerdictWaitUnproven         // for approval
	VerdictLeave                // for good
	Verdicts                    // their number
)

// Gate decides about a key that is live in a topic, although the table has no row for it. Every delete of a repair
// passes it. twin means that the table has the row, under another spelling of the key.
func Gate(e Evidence, twin bool, a Authority) Verdict {
	switch {
	case e == EvidenceContested:
		return VerdictLeave
	case a.Approved:
		return VerdictDelete
	case e == EvidenceUnproven, e == EvidenceStray && !a.Asked:
		return VerdictWaitUnproven
	case a.Mixed:
		return VerdictWaitUnproven
	case a.Kept && !twin && !a.Empties && !a.Asked:
		return VerdictWaitKept
	}
	return VerdictDelete
}

// Limited reports whether snapshot.delete-limit applies to the keys that pass the Gate.
func (a Authority) Limited() bool { return !a.Approved && !a.Empties && !a.Asked }
