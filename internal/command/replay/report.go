package replay

import (
	"cmp"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// Report is what a replay delivered, or what a dry run would deliver. After a resume it covers only this run.
type Report struct {
	ID           string       `json:"id"`
	From         string       `json:"from_lsn"`
	To           string       `json:"to_lsn"`
	DryRun       bool         `json:"dry_run"`
	Prefix       string       `json:"topic_prefix"`
	Transactions int64        `json:"transactions"` // with Options.Tables, only those with records
	Records      int64        `json:"records"`
	Topics       []TopicCount `json:"topics"`
	// LastPosition is the header position of the last record. A consumer skips the live records up to it.
	LastPosition string `json:"last_position,omitempty"`
	// CurrentRows is the command that must follow if the replay may end with values that a repair has replaced.
	CurrentRows string `json:"current_rows,omitempty"`
}

// TopicCount is the report for one topic. Records includes tombstones and dead letters.
type TopicCount struct {
	Topic       string     `json:"topic"`
	Records     int64      `json:"records"`
	Tombstones  int64      `json:"tombstones"`
	DeadLetters int64      `json:"dead_letters"`
	FirstLSN    string     `json:"first_commit_lsn"`
	FirstTime   *time.Time `json:"first_commit_time"` // null for a message outside a transaction
	LastLSN     string     `json:"last_commit_lsn"`
	LastTime    *time.Time `json:"last_commit_time"`
}

// counts tallies the routed records by topic.
type counts struct {
	topics    map[*router.Topic]*topicCount
	last      *router.Topic
	lastCount *topicCount
	total     int64
	lastSeq   uint64 // of the last record in its transaction
}

type topicCount struct {
	records, tombstones, dead int64
	first, latest             checkpoint.LSN
	firstTime, lastTime       time.Time
}

func (n *counts) add(b *router.Batch, from int, c *replication.Change) {
	commit, seq, at := c.LSN-1, uint64(0), time.Time{} // as in a message's position header
	if c.Txn != nil {
		commit, seq, at = c.Txn.CommitLSN, c.Seq, c.Txn.CommitTime
	}
	b.Added(from, func(t *router.Topic, copies int, tombstone, dead bool) {
		if t != n.last {
			if n.topics == nil {
				n.topics = map[*router.Topic]*topicCount{}
			}
			if n.topics[t] == nil {
				n.topics[t] = &topicCount{first: commit, firstTime: at}
			}
			n.last, n.lastCount = t, n.topics[t]
		}
		n.lastCount.records += int64(copies)
		n.total += int64(copies)
		if tombstone {
			n.lastCount.tombstones++
		}
		if dead {
			n.lastCount.dead++
		}
		n.lastCount.latest, n.lastCount.lastTime, n.lastSeq = commit, at, seq
	})
}

// endsWith reports whether the last record belongs to the transaction with this commit LSN.
func (n *counts) endsWith(commit checkpoint.LSN) bool {
	return n.lastCount != nil && n.lastCount.latest == commit
}

// lastPosition returns that of the last record, or "" if there is none.
func (n *counts) lastPosition() string {
	if n.lastCount == nil {
		return ""
	}
	return checkpoint.ChangeID{CommitLSN: n.lastCount.latest, Seq: n.lastSeq}.String()
}

func (n *counts) list() []TopicCount {
	list := make([]TopicCount, 0, len(n.topics))
	for t, c := range n.topics {
		list = append(list, TopicCount{
			Topic: t.Name, Records: c.records, Tombstones: c.tombstones, DeadLetters: c.dead,
			FirstLSN: c.first.String(), FirstTime: timeOrNil(c.firstTime),
			LastLSN: c.latest.String(), LastTime: timeOrNil(c.lastTime),
		})
	}
	slices.SortFunc(list, func(a, b TopicCount) int { return cmp.Compare(a.Topic, b.Topic) })
	return list
}

func timeOrNil(t time.Time) *time.Time {
	if t.IsZero() {
		return nil
	}
	return &t
}
