package checkpoint

import (
	"slices"
	"strconv"
	"strings"

	"github.com/walrelay/walrelay/internal/base/quoting"
)

// This file migrates the records of format 1 when they are decoded. Its texts are those of release 0.11.0, and must not
// change: a dismissal that waits in the checkpoint topic names its warnings by a digest of their texts.

const snapshotCommand = "walrelay snapshot -c FILE"

// upgradeState removes the prefixes with which formats 1.13 and 1.14 keep earlier releases from continuing a read.
func upgradeState(s TableState) TableState {
	return TableState(strings.TrimPrefix(strings.TrimPrefix(string(s), "needs-format-1.13:"), "needs-format-1.14:"))
}

// upgradeRequest gives a request for attached partitions their OIDs. Before format 1.3, those are only the numbers in
// its condition.
func upgradeRequest(r *Request) {
	if !strings.HasPrefix(r.ID, "attach-") || len(r.Parts) > 0 {
		return
	}
	for _, number := range strings.FieldsFunc(r.Where, func(c rune) bool { return c < '0' || c > '9' }) {
		if oid, err := strconv.ParseUint(number, 10, 32); err == nil {
			r.Parts = append(r.Parts, uint32(oid))
		}
	}
}

// formerFields are the fields of a member that only format 1 has. Before 1.3, they stand for its marks.
type formerFields struct {
	Reread rereadReason `json:"reread,omitzero"`
	Stale  bool         `json:"stale,omitzero"` // from 1.3 on, it only repeats that there are marks or a repair
}

// rereadReason says why a re-read is due that the configuration does not allow.
type rereadReason string

// UnmarshalJSON reads r as text.
func (r *rereadReason) UnmarshalJSON(data []byte) error { return unmarshalText(data, (*string)(r)) }

// upgradeMember returns a member of format 1 as format 2 has it.
func upgradeMember(table string, m Member, former formerFields) Member {
	if m.Entries == nil && m.Key != nil { // format 1.5 has the key of a table's first records there
		m.Wrote, m.Key = &Written{OID: m.OID, Key: m.Key}, nil
	}
	isExplained := len(m.Marks) > 0 || m.Repair != nil
	m.Marks = upgradeMarks(table, m.Marks)
	repair := "; repair with: " + snapshotCommand + " --table " + quoting.Shell(table) + " --replace"
	if former.Reread != "" {
		text := "the stream may have missed changes of " + table + ": " + string(former.Reread)
		m.Marks = append(m.Marks, StaleMark{Reason: "missed", Text: text + repair})
	}
	if former.Stale && !isExplained {
		text := "the topic of " + table + " may have stale rows, because a truncate was not sent or its keys changed"
		m.Marks = append(m.Marks, StaleMark{Reason: "truncate", Text: text + repair})
	}
	return m
}

func upgradeMarks(table string, marks []StaleMark) (upgraded []StaleMark) {
	const largeTable = "waiting:large-table"
	for _, mark := range marks {
		if mark.Reason == "waiting:large-topic" { // 0.8.0 has also counted the records of the topic
			if slices.ContainsFunc(marks, func(other StaleMark) bool { return other.Reason == largeTable }) {
				continue
			}
			mark.Reason = largeTable
		}
		mark.Text = upgradeAdvice(table, mark)
		upgraded = append(upgraded, mark)
	}
	return upgraded
}

// upgradeAdvice returns the text of a mark with walrelay dismiss in place of the flag --dismiss, which releases up to
// 0.10.0 advise.
func upgradeAdvice(table string, mark StaleMark) string {
	if !strings.Contains(mark.Text, "--dismiss") {
		return mark.Text
	}
	name := quoting.Shell(table)
	dismiss := "walrelay dismiss -c FILE " + warningID(mark.Reason) + " --table " + name
	return strings.NewReplacer(
		snapshotCommand+" --dismiss --table "+name, dismiss,
		snapshotCommand+" --table "+name+" --dismiss", dismiss,
		" with --dismiss", " with: "+dismiss,
	).Replace(mark.Text)
}

// warningIDs has the ids of the marks of format 1.13, by the first word of their reasons.
var warningIDs = map[string]string{
	"events": "events-missed", "partition": "partition-rows-differ", "child": "child-rows-differ",
	"missed": "changes-missed", "unswept": "rows-not-deleted", "expired": "keys-expired",
	"cancelled": "snapshot-cancelled", "dropped": "changes-dropped", "truncate": "truncate-not-sent",
	"key": "keys-changed", "topic": "topic-not-filled", "incomplete": "large-values-missing",
	"old": "records-outdated", "rows": "rows-not-whole", "lost": "recovery-loss", "marked": "marked-inserts-skipped",
}

func warningID(reason string) string {
	word := reason
	if end := strings.IndexAny(reason, ": "); end >= 0 {
		word = reason[:end]
	}
	if id, found := warningIDs[word]; found {
		return id
	}
	return "repair-pending" // the other marks are the states of a repair
}
