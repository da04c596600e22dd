package checkpoint

// Postponed lists topics that could not be checked for a transaction that Kafka has left open. It keeps what is needed
// to end such a transaction later. See FORMAT.md, "Postponed topics".
type Postponed struct {
	// Topics holds the partition count of each topic.
	Topics map[string]int32 `json:"topics"`
	// Outcome is that of the last Kafka transaction before the topics were postponed: "commit", "abort" or "unknown".
	Outcome string `json:"outcome"`

	// The other fields describe the last checkpoint before the topics were postponed. Producer is -1 for a mirror's copy.
	Producer int64 `json:"producer"`
	Epoch    int16 `json:"epoch"`
	// EndsEpoch means that no later Kafka transaction had the same epoch.
	EndsEpoch bool `json:"ends_epoch,omitempty"`
	// LSN, CutLSN and CutChanges are Position.LSN and Position.Cut.
	LSN        LSN    `json:"lsn"`
	CutLSN     LSN    `json:"cut_lsn,omitempty"`
	CutChanges uint64 `json:"cut_changes,omitempty"`
}

// SetPostponed replaces the postponed topics, so the next transaction writes a state record. list must not be modified.
func (l *Log) SetPostponed(list []Postponed) { l.postponed, l.stateChanged = list, true }
