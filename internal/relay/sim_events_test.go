package relay

import (
	"fmt"
	"slices"
	"strconv"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/recovery"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
)

// simEvent is a kind of event. It is done to one table, if it needs any.
type simEvent struct {
	name   string
	weight int
	mild   bool // it gives the audit nothing to repair, or only the vandal's damage
	do     func(*sim, *simTable)
}

// simEvents lists what can happen. Every world has the first three kinds, and some of the others.
var simEvents = []simEvent{
	{"work", 60, true, func(s *sim, _ *simTable) { s.work(1 + s.r.IntN(16)) }},
	{"write", 25, true, func(s *sim, t *simTable) { s.write(t, true) }},
	{"gap", 5, true, func(s *sim, t *simTable) { s.write(t, false) }},
	{"rest", 4, true, func(s *sim, _ *simTable) { s.work(100) }},

	// The database
	{"swap", 1, false, (*sim).swap},
	{"rename", 2, false, (*sim).rename},
	{"rewrite", 2, false, func(s *sim, t *simTable) { s.rewrite(t, s.r.IntN(2) == 0) }},
	{"retype", 1, false, func(s *sim, t *simTable) {
		t.retyped++
		s.rewrite(t, true)
	}},
	{"vacuum", 1, true, func(s *sim, t *simTable) {
		t.file, t.truncated = s.db.newOID(), 0
		s.db.commit(nil)
	}},
	{"restore", 1, false, (*sim).restore},
	{"aside", 2, false, func(s *sim, t *simTable) {
		s.aside[t.id] = !s.aside[t.id]
		s.survey()
	}},

	// Migrations, with the setting drafts
	migration("migrate", 8, nil), migration("recreate", 3, (*sim).recreate),
	migration("rename-draft", 3, (*sim).renameDraft), migration("republish", 3, (*sim).republish),
	migration("key-gap", 3, (*sim).insertWithoutKey), migration("drop-partition", 3, (*sim).dropPartition),

	// The process
	{"kill", 4, true, func(s *sim, _ *simTable) {
		s.kill()
		s.start()
	}},
	{"stop", 1, true, func(s *sim, _ *simTable) { s.stop() }},
	{"disconnect", 1, true, func(s *sim, _ *simTable) {
		if len(s.loop.inbox.lost) == 0 {
			s.loop.inbox.lost <- errConnectionLost
		}
	}},

	// Kafka
	{"compact", 4, true, func(s *sim, t *simTable) {
		s.kafka.compacted = true
		s.topic(t).compact()
	}},
	{"expire", 1, false, func(s *sim, t *simTable) { s.topic(t).expire(s.r.IntN(len(s.topic(t).records) + 1)) }},
	{"new-partition", 1, true, func(s *sim, _ *simTable) {
		if s.routerOptions().Debezium != nil { // limits.md: "A key needs one partition"; a truncate is per partition
			s.kafka.addPartition()
		}
	}},
	{"new-producer", 2, true, func(s *sim, _ *simTable) { s.kafka.producer++ }},
	{"stranger", 2, false, (*sim).writeAsStranger},
	{"vandal", 12, true, (*sim).vandalize},

	// The operator
	{"request", 1, false, func(s *sim, t *simTable) { s.request(t.String(), false) }},
	{"replace", 1, false, func(s *sim, t *simTable) { s.request(t.String(), true) }},
	{"signal", 3, false, (*sim).signal},
	controlEvent(checkpoint.ActionPause, 1), controlEvent(checkpoint.ActionResume, 2),
	controlEvent(checkpoint.ActionCancel, 3), controlEvent(checkpoint.ActionApprove, 2),
	controlEvent(checkpoint.ActionDismiss, 4), controlEvent(checkpoint.ActionRepair, 1),
}

func controlEvent(a checkpoint.Action, weight int) simEvent {
	return simEvent{string(a), weight, false, func(s *sim, t *simTable) { s.control(a, t.String()) }}
}

func simEventOf(name string) *simEvent {
	for _, kinds := range [][]simEvent{simEvents, columnEvents} {
		if i := slices.IndexFunc(kinds, func(e simEvent) bool { return e.name == name }); i >= 0 {
			return &kinds[i]
		}
	}
	return nil
}

func (s *sim) play(e *simEvent, t *simTable) {
	if e.name != "work" {
		s.logf("%s %s", e.name, t.rel.Name)
	}
	s.did[e.name], s.harsh = true, s.harsh || !e.mild
	e.do(s, t)
	s.pass(time.Millisecond)
}

func (s *sim) topic(t *simTable) *simTopic { return s.kafka.topics[s.topicOf(t.rel.Name)] }

// write commits a transaction. If it is not published, its table has left the publication for that long.
func (s *sim) write(t *simTable, published bool) {
	d := s.db
	t.rows = slices.Clone(t.rows)
	// Without a key and an envelope, a record does not show which row it replaces.
	insertsOnly := t.key == nil && s.with["bare"]
	var changes []replication.Change
	for seq := range 1 + s.r.IntN(4) {
		word := strconv.Itoa(s.r.IntN(10))
		c := replication.Change{Relation: t.rel}
		switch at, exists := t.find(word); {
		case s.r.IntN(60) == 0:
			s.happened("truncate", t)
			// A limit: "A failover or restore has lost delivered commits, so the server uses their LSNs again"
			s.lost[t.id] = s.lost[t.id] || d.end <= s.lostEnd && s.routerOptions().Debezium != nil
			c.Op, t.rows = replication.OpTruncate, nil
			t.file, t.truncated, t.rewritten = d.newOID(), uint32(d.xid()), uint32(d.xid())
		case !exists || insertsOnly:
			t.rows = slices.Insert(t.rows, at, d.newRow(word, seq))
			c.Op, c.New = replication.OpCreate, d.tuple(t, t.rows[at])
		case s.r.IntN(3) == 0:
			if t.key == nil {
				c.Old = d.tuple(t, t.rows[at])
			}
			t.rows[at] = d.update(t.rows[at], seq, t.id == "a" && word < "2")
			c.Op, c.New = replication.OpUpdate, d.tuple(t, t.rows[at])
		default:
			c.Op, c.Old, c.OldIsKey = replication.OpDelete, d.tuple(t, t.rows[at]), t.key != nil
			if c.OldIsKey {
				for i := 2; i < len(c.Old); i++ {
					c.Old[i] = replication.Value{Kind: replication.ValueNull}
				}
			}
			t.rows = slices.Delete(t.rows, at, at+1)
		}
		s.logf("%d: %s %s %s, published: %t", d.end, c.Op, t.rel.Name, word, published)
		changes = append(changes, c)
	}
	if !published {
		changes, t.entry = nil, d.newOID()
		s.happened("gap", t)
	}
	d.commit(changes)
}

// swap replaces a table by a copy that lacks some rows.
func (s *sim) swap(t *simTable) {
	if s.wouldBeAnotherTable(t, "rename") {
		return
	}
	s.happened("swap", t)
	t.define(s.db.newOID(), t.rel.Name)
	t.entry, t.file = t.rel.OID, t.rel.OID
	t.rows = slices.DeleteFunc(slices.Clone(t.rows), func(simRow) bool { return s.r.IntN(3) == 0 })
	s.happened("gap", t)
	s.db.commit(nil)
	s.survey()
}

// rename gives a table its other name.
func (s *sim) rename(t *simTable) {
	if s.wouldBeAnotherTable(t, "swap") {
		return
	}
	name := t.id
	if t.rel.Name == name {
		name += "2"
	}
	t.define(t.rel.OID, name)
	s.happened("rename", t)
	s.db.commit(nil)
	s.survey()
}

// wouldBeAnotherTable reports whether the connector has yet to see the other of a rename and a swap. After both, it
// would rightly find a dropped table and a new one with the same keys, which may not share a topic.
func (s *sim) wouldBeAnotherTable(t *simTable, other string) bool {
	if s.with["own-topics"] || !s.did[other+" "+t.id] {
		return false
	}
	m := s.load().Members[t.String()]
	return !s.idle() || m.OID != t.rel.OID || m.Left != nil
}

// rewrite is ALTER TABLE with a USING clause, which may leave all values as they are.
func (s *sim) rewrite(t *simTable, changes bool) {
	t.file, t.truncated, t.rewritten, t.rows = s.db.newOID(), 0, uint32(s.db.xid()), slices.Clone(t.rows)
	for i, r := range t.rows {
		if changes && s.r.IntN(2) == 0 {
			t.rows[i] = s.db.update(r, 0, false)
		}
	}
	s.logf("%d: %s has %v", s.db.end, t, t.rows)
	s.db.commit(nil)
}

// restore takes the database back to a disk snapshot, from which the application continues. The operator follows
// docs/how-to/high-availability.md, but may put off the requests.
func (s *sim) restore(t *simTable) {
	d, delivered := s.db, s.kafka.position
	if !s.with["own-topics"] && s.did["swap"] && s.did["rename"] { // see wouldBeAnotherTable
		return
	}
	if len(d.drafts) > 0 { // the WAL does not keep their earlier states
		return
	}
	s.kill()
	s.lostEnd = max(s.lostEnd, d.end)
	d.restore(max(1, len(d.wal)-1-s.r.IntN(6)))
	fork := d.end
	s.logf("the database is back at %d", fork)
	s.forgetLostHistory(fork)
	time.Sleep(time.Second) // of the simulated clock
	synctest.Wait()
	shows := false
	for range s.r.IntN(8) {
		// A limit: "A restored server changes no published table until its WAL has grown past the checkpoint"
		shows = shows || d.end <= delivered.CommitLSN && !delivered.CommitTime.IsZero()
		s.write(t, true)
	}
	if shows && d.end >= delivered.LSN && d.end > delivered.CommitLSN { // otherwise the start refuses, before the loop
		s.awaitRefusal()
	}
	s.kafka.decoded = nil
	if cp := s.load(); fork < max(cp.Position.LSN, cp.Position.Cut.CommitLSN+1) {
		oids := map[string]uint32{}
		for _, t := range d.all() {
			oids[t.String()] = t.rel.OID
		}
		cp = recovery.ForgetLostOIDs(recovery.Rewind(cp, fork), fork, oids)
		s.must(s.kafka.store(checkpoint.NewLog(cp), &cp))
	}
	s.start()
	for i := range d.tables {
		if s.r.IntN(2) == 0 {
			s.request(d.tables[i].String(), true)
		}
	}
}

// awaitRefusal runs the connector on a restored database that has other transactions below the checkpoint.
func (s *sim) awaitRefusal() {
	s.restoring = true
	s.start()
	for steps := 0; s.restoring; steps++ {
		if steps == 5000 {
			s.fail("the loop does not notice a restore")
		}
		s.step()
	}
	s.checked["refused restores"]++
}

// writeAsStranger sends a row from a database of the same name, through a connector with the same prefix.
func (s *sim) writeAsStranger(t *simTable) {
	o := s.routerOptions()
	o.Name = "other"
	r, err := router.NewRouter(o, s.kafka)
	s.must(err)
	b := router.NewBatch(router.Limits{Bytes: 1 << 10, Records: 10})
	word := strangerPrefix + strconv.Itoa(s.r.IntN(4))
	s.must(r.Route(&replication.Change{
		Op: replication.OpCreate, Relation: t.rel, New: t.withExtraValues(word, word, "0"),
		Txn: &replication.Transaction{XID: 5, CommitLSN: 50, EndLSN: 60},
	}, b))
	b.Advance(checkpoint.Position{LSN: 60, CommitLSN: 50}, true)
	s.kafka.produce(b, 1000)
	s.strangers[s.topic(t).Name] = true
}

// audited reports whether the audit compares the tables. Those that share a topic need envelopes for that.
func (s *sim) audited() bool {
	if s.options.audit.Limit > 0 && s.with["reread-limit"] { // the tables are above it
		return false
	}
	return s.options.audit.Enabled && (s.with["own-topics"] || !s.with["bare"])
}

// vandalize removes a row from the topic or brings a deleted one back, while the connector has nothing on its way.
// Only the audit can notice that.
func (s *sim) vandalize(t *simTable) {
	word := strconv.Itoa(2 + s.r.IntN(8)) // the others may be dead letters
	k := s.keys[s.currentKey(t, word)]
	_, exists := t.find(word)
	if !s.audited() || s.harsh || k == nil || k.written.IsZero() || k.damaged || k.live() != exists || !s.idle() {
		return
	}
	// limits.md: "A key needs one partition". A tombstone without a position has no order across partitions.
	if exists && (len(k.partitions) > 1 || !k.written.After(s.kafka.grown)) {
		return
	}
	s.logf("the vandal inverts %s", k)
	k.damaged, k.mayRepair, k.foreign = true, true, !exists && word == "9"
	if !exists {
		row := k.lastRow // as if its delete were lost
		if k.foreign {   // a script has copied it
			row.ProducerID = -1
		}
		s.kafka.append(row)
		k.partitions[k.lastRow.Partition] = true
		return
	}
	for partition := range s.kafka.partitions {
		if k.partitions[partition] {
			s.kafka.append(kgo.Record{Topic: k.lastRow.Topic, Partition: partition, Key: k.lastRow.Key})
		}
	}
	clear(k.partitions)
}

func (s *sim) request(table string, replace bool) {
	if replace {
		s.happened("replace", tableOf(s.db.tables, table))
	}
	now := time.Now()
	s.kafka.requests = append(s.kafka.requests,
		checkpoint.Request{ID: checkpoint.NewRequestID(now), Tables: []string{table}, Replace: replace, At: now})
}

// control does what the commands do, which refuse a decision about a table without a warning. The dismissal names no
// warnings, so it has an effect in every state in which a named one could, and the rules know that it had one.
func (s *sim) control(a checkpoint.Action, table string) {
	decides := a == checkpoint.ActionApprove || a == checkpoint.ActionDismiss
	if decides && len(s.load().Members[table].Marks) == 0 {
		return
	}
	s.happened(string(a), tableOf(s.db.tables, table))
	s.kafka.requests = append(s.kafka.requests, checkpoint.NewControl(a, []string{table}, time.Now()))
}

const signalOID = 1

var signalRelation = textRelation(signalOID, "signal", "id", "type", "data")

// signal inserts a row into the signal table. It names its table by a pattern, which also fits after a rename.
func (s *sim) signal(t *simTable) {
	tables := fmt.Sprintf(`"data-collections": ["s.%s2?"]`, t.id)
	signals := [][2]string{
		{"no-such-type", ""},
		{"execute-snapshot", "{" + tables + "}"},
		{"execute-snapshot", fmt.Sprintf(`{%s, "additional-condition": %q}`, tables, simCondition)},
		{"stop-snapshot", "{" + tables + "}"}, {"pause-snapshot", ""}, {"resume-snapshot", ""},
	}
	i := s.r.IntN(len(signals))
	if signals[i][0] == "stop-snapshot" {
		s.happened("cancel", t)
	}
	s.logf("%d: %v", s.db.end, signals[i])
	row := textTuple("1", signals[i][0], signals[i][1])
	s.db.commit([]replication.Change{{Op: replication.OpCreate, Relation: signalRelation, New: row}}).signal = i > 0
}
