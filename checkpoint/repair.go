package checkpoint

import "strconv"

// StaleMark is one reason why a table's topic may not match the table.
type StaleMark struct {
	Reason string `json:"reason"` // a member has at most one mark for each
	Text   string `json:"text"`   // for the status, with the remedy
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

func appendMarks(dst []byte, marks []StaleMark) []byte {
	dst = append(dst, '[')
	for _, m := range marks {
		dst = appendString(append(dst, `{"reason":`...), m.Reason)
		dst = appendString(append(dst, `,"text":`...), m.Text)
		if m.Repairing {
			dst = append(dst, `,"repairing":true`...)
		}
		dst = append(dst, "},"...)
	}
	return append(dst[:len(dst)-1], ']')
}

// appendRepair appends r in the form of repairRecord. It omits empty fields.
func appendRepair(dst []byte, r *Repair) []byte {
	dst = appendString(append(dst, `{"reason":`...), r.Reason)
	if r.Reading {
		dst = append(dst, `,"reading":true`...)
	}
	for _, f := range [...][2]string{{`,"request":`, r.Request}, {`,"topic":`, r.Topic.Name}, {`,"topic_id":`, r.Topic.ID}} {
		if f[1] != "" {
			dst = appendString(append(dst, f[0]...), f[1])
		}
	}
	dst = appendNumbers(dst, `,"offsets":[`, r.Offsets)
	if !r.Truncate.IsZero() {
		dst = r.Truncate.CommitLSN.Append(append(dst, `,"truncate_lsn":"`...))
		dst = strconv.AppendUint(append(dst, `","truncate_changes":`...), r.Truncate.Changes, 10)
	}
	dst = appendNumbers(dst, `,"kept":[`, r.Kept)
	if r.Again {
		dst = append(dst, `,"again":true`...)
	}
	if r.Approved {
		dst = append(dst, `,"approved":true`...)
	}
	return append(dst, '}')
}

// appendNumbers appends start and the rest of an array of non-negative numbers, unless there are none.
func appendNumbers[T int64 | uint64](dst []byte, start string, numbers []T) []byte {
	if len(numbers) == 0 {
		return dst
	}
	dst = append(dst, start...)
	for _, n := range numbers {
		dst = append(strconv.AppendUint(dst, uint64(n), 10), ',')
	}
	return append(dst[:len(dst)-1], ']')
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
