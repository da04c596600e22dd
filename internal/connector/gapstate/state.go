// Package gapstate is what a checkpoint stores for the recovery from a lost slot, and about it.
package gapstate

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/kafka"
)

// Dismiss is the action of the control request that ends State.Losses.
const Dismiss checkpoint.Action = "dismiss-losses"

// State is the content of checkpoint.Bindings.Recovery.
type State struct {
	// ServerStart identifies the checkpoint's server. A copy has the same system identifier, but another start time.
	ServerStart time.Time `json:"server_start,omitzero"`
	// Topics has the first known ID of each event topic.
	Topics map[string]string `json:"topics,omitempty"`
	// Accepted has the IDs that event topics had when they were last compared with the WAL. See KnownID.
	Accepted map[string]string `json:"accepted,omitempty"`
	// CheckpointTopic is the ID of the topic that this checkpoint was written to. It is empty if that is unknown.
	CheckpointTopic string `json:"checkpoint_topic,omitempty"`
	// Resending is set until recover --accept-kafka has sent all absent events.
	Resending KafkaLoss `json:"resending,omitempty"`
	// Restoring has, until then, the lost topics that get the older rows of an outbox, by its OID.
	Restoring map[uint32]map[string]Window `json:"restoring,omitempty"`
	// Jumps are the last moves forwards, whose events that command must not send.
	Jumps []Jump `json:"jumps,omitempty"`
	// Entries is a hash of the settings that turn rows into events. A row from before EntriesSince may have become
	// another event, or none. That time is zero if they have been the same since the first start.
	Entries      string    `json:"entries,omitempty"`
	EntriesSince time.Time `json:"entries_since,omitzero"`
	// BinaryKeys means that Entries is from a release in which binary-key is true by default.
	BinaryKeys bool `json:"binary_keys,omitempty"`
	// Routes has a hash of each outbox entry's name and way of choosing topics. The event of a row from before Rerouted
	// may be in another topic than the current settings choose.
	Routes   []string  `json:"routes,omitempty"`
	Rerouted time.Time `json:"rerouted,omitzero"`
	// BeganEmpty has the OIDs of the outboxes that had no rows at the first start, so that none was skipped.
	BeganEmpty []uint32 `json:"began_empty,omitempty"`
	// Transient lists the outboxes with after: delete whose last rows were gone before the connector could delete them.
	Transient []string `json:"transient,omitempty"`
	// Updated has the OIDs of the outboxes without after: mark whose rows were ever updated. Statistics forget that.
	Updated []uint32 `json:"updated,omitempty"`
	// Skipped is when an operator last left outbox rows unsent, and Moved is when the position last jumped.
	Skipped time.Time `json:"skipped,omitzero"`
	Moved   time.Time `json:"moved,omitzero"`

	// Selected has, by table OID, the outbox rows of a gap that are still to be read.
	Selected map[uint32]Rows `json:"selected_rows,omitempty"`
	// Unsent lists the outboxes whose gap has rows, until all of them are read.
	Unsent []string `json:"unsent,omitempty"`
	// Undone describes the records of the last commits that the server has lost.
	Undone Undone `json:"undone,omitzero"`
	// Losses are the warnings that belong to no table. They stay until they are dismissed.
	Losses []string `json:"losses,omitempty"`
	// Incidents stay until they are dismissed too. They have nothing to do with a recovery.
	Incidents []Incident `json:"incidents,omitempty"`
	// Facts has the value of each Fact, by its key.
	Facts map[string]string `json:"facts,omitempty"`
	// RowFilters is HashFilters of the last session. It tells a change of source.rows from an edit of a publication.
	RowFilters string `json:"row_filters,omitempty"`
	// Recoveries are the last ones, oldest first. Behind means that the connector has not caught up since.
	Recoveries []Recovery `json:"recoveries,omitempty"`
	Behind     bool       `json:"behind,omitempty"`
}

// Window says which rows a lost topic gets: those that were created at both times, or later.
type Window struct {
	Kept time.Time `json:"kept,omitzero"` // retention would have removed earlier ones
	Sent time.Time `json:"sent,omitzero"` // earlier ones may never have gone to the topic
}

// Undone is a range of commits. The server gives out their LSNs again, so the times of the records count too.
type Undone struct {
	From  checkpoint.LSN `json:"from"`
	To    checkpoint.LSN `json:"to"`
	Since time.Time      `json:"since,omitzero"`
	Until time.Time      `json:"until"`
}

// Has reports whether a record belongs to one of the commits.
func (u Undone) Has(commit checkpoint.LSN, written time.Time) bool {
	return commit >= u.From && commit <= u.To && written.After(u.Since) && written.Before(u.Until)
}

// Recovery is one recovery from a lost slot.
type Recovery struct {
	At         time.Time `json:"at"`
	Cause      string    `json:"cause"`
	Unattended bool      `json:"unattended,omitempty"`
}

// Of returns the State of a checkpoint. The caller may change it.
func Of(cp checkpoint.Checkpoint) (State, error) {
	s := State{Topics: map[string]string{}, Selected: map[uint32]Rows{}}
	if cp.Bindings == nil || cp.Bindings.Recovery == nil {
		return s, nil
	}
	form := stored{State: &s}
	if err := json.Unmarshal(cp.Bindings.Recovery, &form); err != nil {
		return State{}, fmt.Errorf("read the state of recoveries from the checkpoint: %w", err)
	}
	if s.Selected == nil { // stored as null
		s.Selected = map[uint32]Rows{}
	}
	if err := s.upgrade(form.Conditions); err != nil {
		return State{}, err
	}
	return s, nil
}

// Bind returns a copy of b with s.
func (s State) Bind(b *checkpoint.Bindings) *checkpoint.Bindings {
	b = b.Clone()
	b.Recovery, _ = json.Marshal(s) // strings, numbers and the times of clocks always encode
	return b
}

// HashFilters identifies the content of source.rows. It is empty if there is none.
func HashFilters(rows map[string]string) string {
	if len(rows) == 0 {
		return ""
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%q", rows))) // fmt sorts the keys
}

// Recreated reports whether an event topic with this ID may not be the one that got the first events. If so, an
// event's absence from the topic does not show that it was never sent.
func (s State) Recreated(topic, id string) bool { return kafka.MayBeGone(s.Topics[topic], id) }

// Problems returns a warning for each of Losses, Incidents and Unsent.
func (s State) Problems() []problem.Problem {
	list := problem.Warnings(problem.Gap, s.Losses...)
	for _, i := range s.Incidents {
		list = append(list, i.Problem())
	}
	for _, outbox := range s.Unsent {
		list = append(list, problem.Stale.About(outbox, "the replication slot was lost, and outbox "+outbox+
			" has yet to send the events of that gap; a running connector does that before it sends newer ones"))
	}
	return list
}
