package relay

import (
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
)

// This file has the rules that each commit must keep.

// simOracle is the consumer's copies, and what the rules must know about the past.
type simOracle struct {
	keys map[keyID]*simKey
	bags map[string]map[int]int // by topic, how often it has each version of a row without a key

	drafts       map[string]*draftTopic // by name
	keptVersions map[int]bool           // rows of partitions that were dropped with the defaults
	sessionAtEnd *simSession            // when the faults have ended

	did       map[string]bool // each kind of event so far; with a simTable.id, those that had an effect on that table
	harsh     bool            // one of them was not mild
	strangers map[string]bool // topics that the other connector has written to
	restoring bool            // the connector runs on a restored database, and has not refused yet
	auditOff  bool

	streamed      map[checkpoint.Cut]bool // changes that have become records
	dismissed     map[difference]bool
	keptSince     map[string]time.Time // by member, as stored
	repairOf      map[string]string    // by table, the request of its repair
	repairSince   map[string]time.Time // and when it began
	comparedSince map[string]time.Time // by table, when its last comparison began
	swept         map[string]int       // by table, the deletes of that repair
	lost          map[string]bool      // tables that a restore has changed, and no --replace has read since
	lostEnd       checkpoint.LSN       // the end of the longest history that was lost

	checked map[string]int
}

// mustBeChecked lists what the rules count. If one becomes rare, the worlds no longer test it.
var mustBeChecked = []string{
	"deletes of sweeps", "deletes of the audit", "rows of the audit", "signals", "refused restores", "equal tables",
	"audits that end equal", "equal drafts", "rows of a difference",
	"completed rows", "repaired old records", "added values", "stand-in keys", "kept rows of partitions",
	"topics above the audit's limit",
}

func newSimOracle() simOracle {
	return simOracle{
		keys: map[keyID]*simKey{}, bags: map[string]map[int]int{}, did: map[string]bool{}, strangers: map[string]bool{},
		streamed: map[checkpoint.Cut]bool{}, dismissed: map[difference]bool{}, keptSince: map[string]time.Time{},
		repairOf: map[string]string{}, swept: map[string]int{}, lost: map[string]bool{}, checked: map[string]int{},
		comparedSince: map[string]time.Time{}, repairSince: map[string]time.Time{}, drafts: map[string]*draftTopic{},
		keptVersions: map[int]bool{},
	}
}

func (o *simOracle) happened(event string, t *simTable) { o.did[event+" "+t.id] = true }

// forgetLostHistory is called when the database has lost all that it had committed from fork on.
func (s *sim) forgetLostHistory(fork checkpoint.LSN) {
	for _, k := range s.keys {
		k.newest, k.walEnd = checkpoint.Cut{}, min(k.walEnd, fork)
	}
	for at := range s.streamed {
		if at.CommitLSN >= fork {
			delete(s.streamed, at)
		}
	}
	for i, v := range s.db.versions {
		if v.at.CommitLSN >= fork { // its row must be judged by the history that continues
			s.db.versions[i].at = checkpoint.Cut{CommitLSN: fork - 10}
		}
	}
	for _, t := range s.db.tables {
		s.lost[t.id] = true
	}
}

// checkCommit checks a Kafka transaction, and passes its records to the consumer.
func (s *sim) checkCommit(records []kgo.Record, cp *checkpoint.Checkpoint) {
	for i := range records {
		if records[i].Topic == deadTopic {
			s.noteDeadLetter(&records[i])
			continue
		}
		if records[i].Topic == schemaTopic {
			s.checkSchemaChange(&records[i])
			continue
		}
		if records[i].Key == nil && s.kafka.topics[records[i].Topic].Compacted {
			s.fail("the compacted topic %s gets a record without a key", records[i].Topic)
		}
		if isDraft(records[i].Topic) {
			s.consumeDraft(&records[i])
			continue
		}
		r := s.parse(&records[i])
		if s.traced {
			s.logf("    %s %s (version %d) in %d at %d-%d, read: %t, tombstone: %t %s",
				r.op, r.keyID, r.after, r.Partition, r.at.CommitLSN, r.at.Changes, r.read, r.Value == nil, r.repair)
		}
		if !s.restoring { // the operator repairs what happens until the refusal
			s.checkRecord(r, cp.Position)
			s.checkRestraint(r)
		}
		s.countCompletion(r)
		s.consume(r)
	}
	s.checkSignals(cp)
	s.followDecisions(cp)
}

func (s *sim) checkRecord(r simRecord, position checkpoint.Position) {
	isEvent := r.Value != nil || s.with["bare"] // any other tombstone follows its delete
	if !r.read && isEvent && r.op != replication.OpTruncate {
		if s.streamed[r.at] {
			s.fail("the change at %v is sent twice", r.at)
		}
		s.streamed[r.at] = true
	}
	switch {
	case r.op == replication.OpTruncate:
		// limits.md: "For a table without a key, a repair first empties the consumers' copies"
		if r.read && r.table != "k" && !s.did["replace "+r.table] || s.routerOptions().Debezium != nil {
			s.fail("a truncate of %s is sent", r.table)
		}
	case r.table == "k" || !isEvent:
	case r.op == replication.OpDelete && r.read:
		s.checkDelete(r, position)
	case r.op == replication.OpDelete:
		s.checkOrder(r, r.at)
	default:
		s.checkOrder(r, s.db.versions[r.after].at)
	}
	if r.repair == audit.Reason && isEvent {
		s.checkAuditRecord(r)
	}
}

// checkRestraint fails if a repair by difference sends a row that consumers have had since before its comparison.
func (s *sim) checkRestraint(r simRecord) {
	if !r.read || r.op != replication.OpCreate || r.repair != "" || r.table == "k" || s.harsh {
		return
	}
	t, stored := tableOf(s.db.tables, r.table), s.load()
	if tablestate.PhaseOf(stored.Members[t.String()], stored.Tables[t.rel.OID]) != tablestate.Comparing {
		return
	}
	s.checked["rows of a difference"]++
	if k := s.key(r.keyID); k.has(t, r.after) && k.written.Before(s.comparedSince[t.id]) {
		s.fail("a repair sends %s, which does not differ", k)
	}
}

// checkOrder fails if a key goes back in time. written is where the row got the state that the record shows.
func (s *sim) checkOrder(r simRecord, written checkpoint.Cut) {
	k := s.key(r.keyID)
	if r.read && s.did["swap "+r.table] { // A limit: "A table is replaced while it is read"
		return
	}
	if written.CommitLSN < k.newest.CommitLSN || written.CommitLSN == k.newest.CommitLSN && written.Changes < k.newest.Changes {
		s.fail("%s goes back from %v to %v", k, k.newest, written)
	}
	k.newest = written
}

func (s *sim) checkAuditRecord(r simRecord) {
	k := s.key(r.keyID)
	mild := !s.harsh && !s.with["reread-limit"] && !s.with["delete-limit"]
	if mild && !k.mayRepair {
		s.fail("the audit repairs %s, which it has repaired or nobody has damaged", k)
	}
	if r.op == replication.OpDelete {
		if k.foreign && k.damaged && !s.did["repair "+r.table] {
			s.fail("the audit deletes %s unasked, but another program has written it", k)
		}
		s.checked["deletes of the audit"]++
		return
	}
	s.checked["rows of the audit"]++
	k.mayRepair = false
	written := s.db.versions[r.after].at.CommitLSN
	if at := s.db.after(written); written > r.at.CommitLSN && at < len(s.db.wal) && len(s.db.wal[at].changes) > 0 {
		s.fail("the audit sends %s at %d, before its change at %d", k, r.at.CommitLSN, written)
	}
}

// checkDelete checks a delete that no change has caused.
func (s *sim) checkDelete(r simRecord, position checkpoint.Position) {
	k := s.key(r.keyID)
	approved := s.did["approve "+r.table] // the operator's word that the keys may go
	if strings.HasPrefix(r.word, strangerPrefix) {
		if !approved || s.with["others-visible"] {
			s.fail("%s is deleted, but it is another connector's", k)
		}
		return
	}
	// The limit and dismissal do not apply to verify --repair, TRUNCATE and --replace.
	asked := approved || r.repair == "request" || s.did["truncate "+r.table] || r.repair == audit.Reason && s.did["repair "+r.table]
	if r.repair != audit.Reason {
		s.checked["deletes of sweeps"]++
		s.swept[r.table]++
	}
	_, hasRow := tableOf(s.db.tables, r.table).find(r.word)
	switch {
	case !asked && r.repair != audit.Reason && s.with["delete-limit"] && s.swept[r.table] > simDeleteLimit:
		s.fail("a repair deletes %d keys of %s without approval", s.swept[r.table], r.table)
	case !asked && k.kept && (r.schema == "" || !hasRow && !s.did["rename "+r.table]):
		s.fail("%s is deleted, but the operator has kept it", k)
	case !k.partitions[r.Partition]:
		s.fail("%s is deleted, but it is not live in partition %d", k, r.Partition)
	case s.hasKeptRow(k, r.at.CommitLSN, position.LSN):
		s.fail("%s is deleted, but its row exists", k)
	}
}

// hasKeptRow reports whether the row of a key's last record has had that key from that record on, as far as the stream
// can have shown: up to the transaction that follows commit, and not beyond end.
func (s *sim) hasKeptRow(k *simKey, commit, end checkpoint.LSN) bool {
	d, version := s.db, s.db.versions[k.version]
	from := min(d.after(version.at.CommitLSN+10), len(d.wal)) - 1
	for _, txn := range d.wal[from:] {
		if txn.EndLSN > end || txn.CommitLSN > max(commit, d.wal[from].CommitLSN) && len(txn.changes) > 0 {
			break
		}
		t := tableOf(txn.tables, k.table)
		at, exists := t.find(k.word)
		if !exists || d.versions[t.rows[at].version].first != version.first {
			return false
		}
		if (txn.CommitLSN >= commit || txn.EndLSN >= k.walEnd) && s.currentKey(t, k.word) != k.keyID {
			return false
		}
	}
	return true
}

// checkSignals fails unless a checkpoint has one request for each valid signal that it passes.
func (s *sim) checkSignals(cp *checkpoint.Checkpoint) {
	passed := func(p checkpoint.Position, txn *simTxn) bool {
		return p.HasTransaction(txn.CommitLSN) || p.Skip(txn.CommitLSN) > 0
	}
	due := 0
	for i := s.db.after(s.kafka.position.LSN); i < len(s.db.wal); i++ {
		if txn := &s.db.wal[i]; txn.signal && passed(cp.Position, txn) && !passed(s.kafka.position, txn) {
			due++
		}
	}
	if due != len(cp.NewRequests) && !s.restoring {
		s.fail("a checkpoint passes %d signals, and has %d requests", due, len(cp.NewRequests))
	}
	s.checked["signals"] += due
}

// followDecisions notes the repairs that a checkpoint begins, and the operator's requests that it accepts.
func (s *sim) followDecisions(cp *checkpoint.Checkpoint) {
	for name, member := range cp.Members {
		if isDraft(name) {
			s.followDraft(name, member)
			continue
		}
		t := tableOf(s.db.tables, name)
		if r := member.Repair; r != nil && r.Request != s.repairOf[t.id] {
			s.repairOf[t.id], s.repairSince[t.id], s.swept[t.id] = r.Request, time.Now(), 0
		}
		if !s.did["dismiss "+t.id] {
			continue
		}
		state, err := tablestate.ParseAuditState(member.Audit)
		s.must(err)
		if state.Kept.After(s.keptSince[name]) {
			s.keptSince[name] = state.Kept
			before := state.Kept
			if member.Repair != nil && s.repairSince[t.id].Before(before) { // the rows that it has sent since had not gone
				before = s.repairSince[t.id]
			}
			s.keep(t, name, before)
		}
	}
	for _, r := range s.kafka.requests {
		if !slices.Contains(cp.AcceptedRequests, r.ID) || len(r.Tables) == 0 {
			continue
		}
		t := tableOf(s.db.tables, r.Tables[0])
		if p := cp.Tables[t.rel.OID]; r.Replace && !s.restoring && p.Request != nil && p.Request.ID == r.ID {
			s.lost[t.id] = false
		}
		if r.Action == checkpoint.ActionDismiss {
			s.logf("%s is dismissed with %v", r.Tables[0], s.differences(t))
			// The table may have another name for a moment, and its keys another schema.
			named := *t
			named.rel = new(*t.rel)
			named.rel.Name = strings.TrimPrefix(r.Tables[0], "s.")
			for _, d := range append(s.differences(t), s.differences(&named)...) {
				s.dismissed[d] = true
			}
			for id, k := range s.keys { // differences leaves out former partitions, and rows that are dead letters
				if id.table == t.id && (k.live() || k.inFormerPartition(s.did)) && id != s.currentKey(t, id.word) {
					s.dismissed[difference{id, -1}] = true
				}
			}
		}
	}
}

// keep notes the extra keys that a dismissal under a name has accepted.
func (s *sim) keep(t *simTable, name string, since time.Time) {
	for _, d := range s.differences(t) {
		if k := s.keys[d.keyID]; d.version < 0 && k != nil && d.topic == s.topicOf(name[2:]) {
			k.kept = k.written.Before(since) && k.rejected.Before(since)
		}
	}
}
