package relay

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
)

// A draft is a table that migrations create, load, rekey, rename and drop, mostly between two catalog polls. Its names
// are n1, n2 and so on, and each has its own topic. This file has the migrations, a consumer, and their rules.

func isDraft(name string) bool { return strings.TrimPrefix(name, "s.")[0] == 'n' }

// draftTopic is a consumer's copy of one name's topic, and what the rules know about that name.
type draftTopic struct {
	rows map[draftRow]int // how often the copy has each
	keys map[string]bool  // the key column of each record so far; "" for none

	polled      bool // a catalog poll has seen the name
	lostKey     bool // with the last DDL
	mayRepair   bool // something has happened that the records alone do not show
	mayTruncate bool // its table has been without a key for longer than a transaction
	repaired    bool // the connector has begun a re-read, or has warned instead
	keepsRows   bool // a partition was dropped
	unconfirmed bool // the log has warned that the stream may lack its changes
	session     *simSession
}

type draftRow struct {
	key       string // column=word, or ""
	version   int
	partition int32
}

// migrate runs a few statements on one draft. unusual, if not nil, is among them.
func (s *sim) migrate(unusual func(*sim, *simTable)) {
	if !s.with["drafts"] {
		return
	}
	d := s.db
	if len(d.drafts) == 0 || s.r.IntN(2) == 0 {
		if len(d.drafts) == 3 {
			d.drafts = d.drafts[1:]
		}
		d.drafts = append(d.drafts, &simTable{id: "n"})
		t, name := d.drafts[len(d.drafts)-1], s.newDraftName()
		s.createDraft(t, name)
		s.chooseCompaction(name, t)
	}
	t := d.drafts[len(d.drafts)-1]
	for range 1 + s.r.IntN(4) {
		if s.r.IntN(5) > 0 {
			s.write(t, true)
		}
		s.overtake()
		if unusual != nil && s.r.IntN(3) > 0 {
			unusual(s, t)
		} else {
			s.rekey(t)
		}
	}
	s.overtake()
}

// overtake may let the stream get ahead of the polls, or a poll ahead of the stream.
func (s *sim) overtake() {
	switch s.r.IntN(6) {
	case 0:
		s.work(1 + s.r.IntN(8))
	case 1:
		if !s.polling {
			s.poll()
		}
		s.runStep(orderMonitor)
	case 2, 3:
		for i := 0; i < 20 && s.stream.sent < s.db.end; i++ {
			s.stream.send(8)
			s.pass(time.Millisecond)
			s.runStep(orderDelivery)
		}
	}
}

// runStep runs the first step of an order, if one waits.
func (s *sim) runStep(order int) {
	if i := slices.IndexFunc(s.steps, func(step *simStep) bool { return step.order == order }); i >= 0 {
		step := s.steps[i]
		s.steps = slices.Delete(s.steps, i, i+1)
		step.run()
		s.pass(time.Millisecond)
	}
}

func migration(name string, weight int, unusual func(*sim, *simTable)) simEvent {
	return simEvent{name, weight, false, func(s *sim, _ *simTable) { s.migrate(unusual) }}
}

func (s *sim) newDraftName() string {
	name := "n" + strconv.Itoa(len(s.drafts)+1)
	s.drafts[name] = &draftTopic{rows: map[draftRow]int{}, keys: map[string]bool{}, session: s.simSession}
	s.kafka.addTopic(name)
	return name
}

func (s *sim) createDraft(t *simTable, name string) {
	*t = simTable{id: t.id}
	t.define(s.db.newOID(), name)
	t.entry, t.file = t.rel.OID, t.rel.OID
	if s.did["drop-partition"] {
		s.createPartition(t)
	}
	s.rekey(t)
}

// rekey gives a draft the primary key id, v or none.
func (s *sim) rekey(t *simTable) {
	hadKey := t.key != nil
	t.key = [][]string{{"id"}, {"v"}, nil}[s.r.IntN(3)]
	if s.with["bare"] && t.key == nil { // write would insert duplicates, which no later key allows
		t.key = []string{"id"}
	}
	t.define(t.rel.OID, t.rel.Name)
	topic := s.drafts[t.rel.Name]
	if topic.polled || topic.lostKey { // the changes in between may have borrowed a key
		topic.mayRepair = true
	}
	topic.lostKey = hadKey && t.key == nil
	topic.mayTruncate = topic.mayTruncate || t.key == nil
	s.logf("%d: %s (%d) has the key %v", s.db.end, t, t.rel.OID, t.key)
	s.db.commit(nil)
}

// recreate drops a draft, and creates another under its name.
func (s *sim) recreate(t *simTable) {
	s.drafts[t.rel.Name].mayRepair = true
	s.createDraft(t, t.rel.Name)
}

// renameDraft gives a draft a new name, or one that it or a dropped draft has had.
func (s *sim) renameDraft(t *simTable) {
	name := "n" + strconv.Itoa(1+s.r.IntN(len(s.drafts)))
	if slices.ContainsFunc(s.db.drafts, func(other *simTable) bool { return other.rel.Name == name }) {
		name = s.newDraftName()
		s.chooseCompaction(name, t)
	}
	from, to := s.drafts[t.rel.Name], s.drafts[name]
	from.mayRepair, to.mayRepair, to.mayTruncate = true, true, to.mayTruncate || from.mayTruncate
	to.keepsRows = to.keepsRows || from.keepsRows
	s.logf("%d: %s is renamed to %s", s.db.end, t, name)
	t.define(t.rel.OID, name)
	s.db.commit(nil)
}

// republish writes to a draft while it is out of the publication.
func (s *sim) republish(t *simTable) {
	if s.with["unread"] { // A limit: "A new table gets no full snapshot"
		return
	}
	s.drafts[t.rel.Name].mayRepair = true
	s.write(t, false)
}

// insertWithoutKey drops the primary key, inserts a row and adds the key again, in one transaction.
func (s *sim) insertWithoutKey(t *simTable) {
	word := strconv.Itoa(s.r.IntN(10))
	at, exists := t.find(word)
	if exists || t.key == nil {
		return
	}
	topic := s.drafts[t.rel.Name]
	if len(topic.keys) == 0 || s.did["recreate"] || s.did["rename-draft"] { // no earlier record may show the key
		topic.mayTruncate = true
	}
	topic.mayRepair = true
	t.rows = slices.Insert(slices.Clone(t.rows), at, s.db.newRow(word, 0))
	s.logf("%d: c %s %s, without its key", s.db.end, t, word)
	rel := textRelation(t.rel.OID, t.rel.Name, "id", "v", "n")
	s.db.commit([]replication.Change{{Op: replication.OpCreate, Relation: rel, New: s.db.tuple(t, t.rows[at])}})
}

func (s *sim) createPartition(t *simTable) *replication.Relation {
	oid := s.db.newOID()
	leaf := textRelation(oid, fmt.Sprint("p", oid), "id", "v", "n")
	t.parts = append(t.parts, replication.Part{
		OID: oid, Parent: t.rel.OID, Name: "s." + leaf.Name, Link: uint32(s.db.xid()), File: oid, Leaf: true,
		CreatedAsPartition: true,
	})
	return leaf
}

// dropPartition creates a partition, inserts a row into it, and drops it.
func (s *sim) dropPartition(t *simTable) {
	word, before := strconv.Itoa(s.r.IntN(10)), t.rows
	at, exists := t.find(word)
	if exists || t.parts == nil {
		return
	}
	leaf := s.createPartition(t)
	t.rows = slices.Insert(slices.Clone(before), at, s.db.newRow(word, 0))
	s.logf("%d: c %s %s, in the new partition %s", s.db.end, t, word, leaf.Name)
	row := s.db.tuple(t, t.rows[at])
	s.db.commit([]replication.Change{{Op: replication.OpCreate, Relation: t.rel, Leaf: leaf, New: row}})
	s.overtake()
	s.logf("%d: %s is dropped", s.db.end, leaf.Name)
	s.drafts[t.rel.Name].keepsRows, s.keptVersions[t.rows[at].version] = true, true
	t.rows, t.parts = before, t.parts[:1]
	s.db.commit(nil)
}

// draftsPolled must be called with each catalog poll.
func (s *sim) draftsPolled() {
	for _, t := range s.db.drafts {
		s.drafts[t.rel.Name].polled = true
	}
}

// consumeDraft checks a record of a draft, and applies it to the copy.
func (s *sim) consumeDraft(record *kgo.Record) {
	if fold.Header(record, extras.HeaderKeyless) != nil { // records.md: "Treat that key as null"
		s.checked["stand-in keys"]++
		if record.Value == nil {
			return
		}
		record.Key = nil
	}
	r, topic := s.parse(record), s.drafts[record.Topic]
	s.logf("    %s %s %s (version %d) at %v, read: %t %s", r.op, r.Topic, r.Key, r.after, r.at, r.read, r.repair)
	if r.op == replication.OpTruncate {
		if r.read && !topic.mayTruncate {
			s.fail("a truncate of %s is sent", r.Topic)
		}
		maps.DeleteFunc(topic.rows, func(row draftRow, _ int) bool { return row.partition == r.Partition })
		return
	}
	var column, key string
	if r.Key != nil {
		column = map[string]string{"a": "id", "b": "v"}[r.table]
		key = column + "=" + r.word
		maps.DeleteFunc(topic.rows, func(row draftRow, _ int) bool { return row.key == key })
	} else if old := (draftRow{"", r.before, r.Partition}); topic.rows[old] > 0 {
		topic.rows[old]--
	}
	topic.keys[column] = true
	if r.op != replication.OpDelete {
		topic.rows[draftRow{key, r.after, r.Partition}]++
	}
}

// followDraft notes that a checkpoint repairs a draft.
func (s *sim) followDraft(name string, m checkpoint.Member) {
	rereads := m.Repair != nil && m.Repair.Request != ""
	missed := slices.ContainsFunc(m.Marks, stale.Missed.Is) || stale.Found.IsPending(m)
	if rereads || missed {
		s.drafts[strings.TrimPrefix(name, "s.")].repaired = true
	}
}

var unconfirmedDraft = regexp.MustCompile(`"table":"s\.(n\d+)".*"cannot confirm that the stream has all changes`)

// noteUnconfirmed notes a warning about a draft that is only in the log.
func (s *sim) noteUnconfirmed(line []byte) {
	if found := unconfirmedDraft.FindSubmatch(line); found != nil {
		s.drafts[string(found[1])].unconfirmed = true
	}
}

// judgeDrafts fails unless each draft equals its copy or has a warning, and each repair and warning has a cause.
func (s *sim) judgeDrafts() {
	for _, t := range s.db.drafts {
		topic, column := s.drafts[t.rel.Name], strings.Join(t.key, "")
		topic.keys[column] = true
		undisturbed := len(topic.keys) == 1 && !topic.mayRepair && topic.session == s.sessionAtEnd
		if topic.repaired && undisturbed {
			s.fail("%s is repaired, although all of its records have its key", t)
		}
		marks := s.load().Members[t.String()].Marks
		for _, mark := range marks {
			if !s.mayWarnOfDraft(t, topic, mark) || !slices.Contains(s.state.Warnings.List(), stale.Line(t.String(), mark)) {
				s.fail("draft %s has a warning without a cause, or that the status lacks: %s", t, mark.Text)
			}
		}
		// A limit: "Before a catalog poll has seen a new table, the table leaves the publication and returns"
		tooLargeToTell := topic.unconfirmed && s.did["republish"] && s.with["reread-limit"]
		if len(marks) > 0 || tooLargeToTell {
			continue
		}
		s.checked["equal drafts"]++
		s.forgetKeptRows(t, topic)
		if want, got := t.draftRows(), topic.draftRows(); !slices.Equal(want, got) {
			s.fail("draft %s has no warning, but its rows are %q, and consumers have %q", t, want, got)
		}
	}
}

// forgetKeptRows removes the rows from a copy that a dropped partition leaves there.
func (s *sim) forgetKeptRows(t *simTable, topic *draftTopic) {
	for row := range topic.rows {
		// partitions.md: "walrelay cannot tell the removed partition's rows from other rows that are in the topic
		// but not in the table. It keeps them all."
		exists := slices.ContainsFunc(t.rows, func(r simRow) bool { return r.version == row.version })
		mistaken := topic.keepsRows && topic.mayRepair && !exists
		if s.keptVersions[row.version] || mistaken {
			s.checked["kept rows of partitions"]++
			delete(topic.rows, row)
		}
	}
}

// mayWarnOfDraft reports whether a warning has a cause, such as a configuration that rules out a repair.
func (s *sim) mayWarnOfDraft(t *simTable, topic *draftTopic, mark checkpoint.StaleMark) bool {
	if stale.Partition.Is(mark) { // partitions.md: a dropped partition causes no warning
		return false
	}
	if stale.Cancelled.Is(mark) && !s.did["cancel"] && !s.did["signal"] {
		return false
	}
	keeps := t.parts != nil
	if keeps && stale.DeletesWait.Is(mark) { // partitions.md: "A later repair's deletes wait for approval"
		return true
	}
	if s.with["unread"] || s.with["reread-limit"] || s.with["delete-limit"] {
		return true
	}
	// capture/DESIGN.md: there is a warning if a truncate would remove rows that are kept
	noTruncate := keeps || s.routerOptions().Debezium != nil
	return topic.mayTruncate && noTruncate
}

func (t *simTable) draftRows() (rows []string) {
	for _, r := range t.rows {
		key := ""
		if t.key != nil {
			key = t.key[0] + "=" + r.word
		}
		rows = append(rows, fmt.Sprint(key, " ", r.version))
	}
	slices.Sort(rows)
	return rows
}

func (t *draftTopic) draftRows() (rows []string) {
	for r, n := range t.rows {
		rows = append(rows, slices.Repeat([]string{fmt.Sprint(r.key, " ", r.version)}, n)...)
	}
	slices.Sort(rows)
	return rows
}
