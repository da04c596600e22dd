package checkpoint

import "time"

// Action is what a control request does to snapshots that are unfinished or due.
type Action string

// The actions. A Request without one asks for a read.
const (
	ActionPause  Action = "pause"
	ActionResume Action = "resume"
	ActionCancel Action = "cancel"
	// ActionApprove starts a re-read that waits for approval. ActionDismiss accepts a topic as it is.
	ActionApprove Action = "approve"
	ActionDismiss Action = "dismiss"
	// ActionRepair compares tables with their topics, and sends what differs.
	ActionRepair Action = "repair"
	// ActionAccept accepts the duplicates that were written to the topics of tables up to Request.At.
	ActionAccept Action = "accept"
)

// keyControl starts the ID of a control request, which is also its key. Under KeyRequest, an older release would
// mistake it for a request to read.
const keyControl = "control/"

// NewControl returns a request to act on the snapshots of tables. If there are none, it applies to all tables.
func NewControl(a Action, tables []string, now time.Time) Request {
	return Request{ID: keyControl + NewRequestID(now), Action: a, Tables: tables, At: now}
}

// Optional reports whether the table's topic loses nothing if this read is cancelled. That holds only for an
// operator's request without a truncate. A full read of a partitioned table may also cover attached partitions.
func (p TableProgress) Optional(partitioned bool) bool {
	r := p.Request
	if r == nil || r.ID == "" {
		return false
	}
	manual := r.ID[0] >= '0' && r.ID[0] <= '9' // the connector's own requests have a prefix
	return manual && !r.Replace && !p.Whole && (r.Where != "" || !partitioned)
}
