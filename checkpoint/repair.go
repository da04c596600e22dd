package checkpoint

// StaleMark is one reason why a table's topic may not match the table.
type StaleMark struct {
	Reason string `json:"reason"` // a member has at most one mark for each
	// Text says what has happened. In a mark from format 1, which has no Remedy, it also has the advice.
	Text string `json:"text,omitzero"`
	// Remedy identifies what an operator can do. Command is for a remedy whose command has a condition on rows.
	Remedy  string `json:"remedy,omitzero"`
	Command string `json:"command,omitzero"`
	// Joined means that the mark of a gap also stands for later gaps.
	Joined bool `json:"joined,omitzero"`
	// Repairing means that the mark is older than the member's Repair, and ends with it.
	Repairing bool `json:"repairing,omitzero"`
}

// Repair is an unfinished repair of a table's topic: a read, and then deletes for the keys that have only old records.
// It is immutable.
type Repair struct {
	Reason string `json:"reason"`
	// Reading means that the read is not done. Request is the ID of its request, and empty for a first snapshot.
	Reading bool   `json:"reading,omitzero"`
	Request string `json:"request,omitzero"`
	// Offsets holds the end of each partition of Topic before the read; nil until known. Records below it are old.
	Topic   Topic   `json:",embed"`
	Offsets []int64 `json:"offsets,omitempty"`
	// Truncate, if not zero, ends with a truncate that was not sent. It replaces Offsets: records before it are old.
	Truncate Cut `json:",embed"`
	// Kept holds the hashes of keys whose rows exist, but became dead letters.
	Kept []uint64 `json:"kept,omitempty"`
	// Again means that a deleted key is another spelling of a key that exists, so the table must be read once more.
	Again bool `json:"again,omitzero"`
	// Approved means that an operator has allowed the deletes that would otherwise wait.
	Approved bool `json:"approved,omitzero"`
}
