package checkpoint

import "strconv"

// StaleMark is one reason why a table's topic may not match the table.
type StaleMark struct {
	Reason string `json:"reason"` // a member has at most one mark for each
	// Text says what has happened. In a mark from format 1, which has no Remedy, it also has the advice.
	Text string `json:"text"`
	// Remedy identifies what an operator can do. Command is for a remedy whose command has a condition on rows.
	Remedy  string `json:"remedy"`
	Command string `json:"command"`
	// Joined means that the mark of a gap also stands for later gaps.
	Joined bool `json:"joined"`
	// Repairing means that the mark is older than the member's Repair, and ends with it.
	Repairing bool `json:"repairing"`
}

// Repair is an unfinished repair of a table's topic: a read, and then deletes for the keys that have only old records.
// It is immutable.
type Repair struct {
	Reason string
	// Reading means that the read is not done. Request is the ID of its request, and empty for a first snapshot.
	Reading bool
	Request string
	// Offsets holds the end of each partition of Topic before the read; nil until known. Records below it are old.
	Topic   Topic
	Offsets []int64
	// Truncate, if not zero, ends with a truncate that was not sent. It replaces Offsets: records before it are old.
	Truncate Cut
	// Kept holds the hashes of keys whose rows exist, but became dead letters.
	Kept []uint64
	// Again means that a deleted key is another spelling of a key that exists, so the table must be read once more.
	Again bool
	// Approved means that an operator has allowed the deletes that would otherwise wait.
	Approved bool
}

func appendMark(dst []byte, m StaleMark) []byte {
	dst = append(dst, '{')
	dst = field(dst, "reason", m.Reason, appendString)
	dst = optional(dst, "text", m.Text, appendString)
	dst = optional(dst, "remedy", m.Remedy, appendString)
	dst = optional(dst, "command", m.Command, appendString)
	dst = optional(dst, "joined", m.Joined, strconv.AppendBool)
	dst = optional(dst, "repairing", m.Repairing, strconv.AppendBool)
	return append(dst, '}')
}

// appendRepair appends r in the form of repairRecord.
func appendRepair(dst []byte, r *Repair) []byte {
	dst = append(dst, '{')
	dst = field(dst, "reason", r.Reason, appendString)
	dst = optional(dst, "reading", r.Reading, strconv.AppendBool)
	dst = optional(dst, "request", r.Request, appendString)
	dst = optional(dst, "topic", r.Topic.Name, appendString)
	dst = optional(dst, "topic_id", r.Topic.ID, appendString)
	dst = optionalList(dst, "offsets", r.Offsets, appendNumber)
	if !r.Truncate.IsZero() {
		dst = field(dst, "truncate_lsn", r.Truncate.CommitLSN, appendLSN)
		dst = field(dst, "truncate_changes", r.Truncate.Changes, appendNumber)
	}
	dst = optionalList(dst, "kept", r.Kept, appendNumber)
	dst = optional(dst, "again", r.Again, strconv.AppendBool)
	dst = optional(dst, "approved", r.Approved, strconv.AppendBool)
	return append(dst, '}')
}

type repairRecord struct {
	Reason          string   `json:"reason"`
	Reading         bool     `json:"reading"`
	Request         string   `json:"request"`
	Topic           string   `json:"topic"`
	TopicID         string   `json:"topic_id"`
	Offsets         []int64  `json:"offsets"`
	TruncateLSN     jsonLSN  `json:"truncate_lsn"`
	TruncateChanges uint64   `json:"truncate_changes"`
	Kept            []uint64 `json:"kept"`
	Again           bool     `json:"again"`
	Approved        bool     `json:"approved"`
}

func (r *repairRecord) repair() *Repair {
	if r == nil {
		return nil
	}
	return &Repair{
		Reason: r.Reason, Reading: r.Reading, Request: r.Request, Topic: Topic{Name: r.Topic, ID: r.TopicID},
		Offsets: append([]int64(nil), r.Offsets...), Kept: append([]uint64(nil), r.Kept...), Again: r.Again,
		Truncate: Cut{CommitLSN: LSN(r.TruncateLSN), Changes: r.TruncateChanges}, Approved: r.Approved,
	}
}
