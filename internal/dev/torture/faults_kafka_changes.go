package main

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

// The warnings that these faults must cause.
const (
	partitionsAdded   problem.ID = "partitions-added"
	eventTopicDeleted problem.ID = "event-topic-deleted"
	notRestored       problem.ID = "kafka-not-restored"
)

const acceptKafka = "--accept-kafka"

// kafkaChanges are what administrators do to Kafka. They are not drawn among the other faults: -kafka-changes adds them.
func kafkaChanges() []fault {
	hasEvents := func(p *plan) bool { return streams(p) && p.outbox != nil }
	return []fault{
		{name: "table-topic-grown", do: growTableTopic, fits: func(p *plan) bool {
			return some(refillable)(p) && p.get("format.debezium.truncates", "") != "ordered" // that needs one partition
		}},
		{name: "event-topic-grown", do: growEventTopic, fits: hasEvents},
		{name: "event-topic-deleted", do: deleteEventTopic, fits: func(p *plan) bool {
			return hasEvents(p) && !p.fromStandby
		}},
		{name: "lagging-mirror", do: moveToMirror, fits: func(p *plan) bool { return streams(p) && !p.fromStandby }},
	}
}

// kafkaChangesNamed returns those of a list that is separated by commas, or all.
func kafkaChangesNamed(list string) (chosen []fault, _ error) {
	all := kafkaChanges()
	if list == "all" {
		return all, nil
	}
	for name := range strings.SplitSeq(list, ",") {
		i := slices.IndexFunc(all, func(f fault) bool { return f.name == name })
		if i < 0 {
			return nil, fmt.Errorf("there is no change %q; write all, or names from faults_kafka_changes.go", name)
		}
		chosen = append(chosen, all[i])
	}
	return chosen, nil
}

// withEach adds each of the faults that fits to the actions, after the upgrade if there is one.
func withEach(p *plan, d dice, faults []fault, actions []action) []action {
	first := 1 + slices.IndexFunc(actions, func(a action) bool { return a.Fault == upgradeFault })
	for _, f := range faults {
		if f.fits(p) {
			actions = slices.Insert(actions, d.between(first, len(actions)), action{f.name, uint64(d.Uint32())})
		}
	}
	return actions
}

// refillable reports whether a table has a topic of its own, which a read can fill again.
func refillable(t *table) bool { return rereadable(t) && !isTenant(t) }

// judgeSoFar finishes the earlier faults, and judges their records before a change of Kafka removes any.
func (w *world) judgeSoFar() bool {
	w.awaitRepairs()
	w.quietly(func() { w.verdict() })
	return w.ctx.Err() == nil
}

// warning returns the warning of the status with this id about a table or topic. subject is "" for the whole connector.
func (s status) warning(id problem.ID, subject string) (p problem.Problem, found bool) {
	for _, p := range s.Details {
		if p.ID == id && (p.Table() == subject || slices.Contains(p.Tables, subject)) {
			return p, true
		}
	}
	return p, false
}

// awaitWarning waits for a warning, whose remedy must have the advice that the world follows.
func (w *world) awaitWarning(id problem.ID, subject, advice string) {
	w.await(fmt.Sprintf("the warning %s about %q", id, subject), func() bool {
		w.replenish()
		_, s, _ := w.leader()
		p, found := s.warning(id, subject)
		if found && !strings.Contains(p.Remedy, advice) {
			w.fail("advice", "the remedy of %s lacks %q: %s", id, advice, p.Remedy)
		}
		return found
	})
}

func (w *world) awaitEndOfWarning(id problem.ID, subject string) bool {
	return w.await(fmt.Sprintf("the end of the warning %s about %q", id, subject), func() bool {
		w.replenish()
		leader, s, _ := w.leader()
		_, found := s.warning(id, subject)
		return leader != nil && !found
	})
}

// grow adds partitions to a topic, and returns their new number. From then on, the oracle allows no key in them. write
// must commit a record for that topic.
func (w *world) grow(d dice, topic string, write func()) int32 {
	if d.chance(50) {
		w.killAll()
		w.endOpenTransaction()
	}
	before := w.describeTopic(topic).partitions
	after := before + int32(d.between(1, 3))
	if w.changes.KeyPartitions == nil {
		w.changes.KeyPartitions = map[string]int32{}
	}
	w.changes.KeyPartitions[topic] = before
	w.addPartitions(topic, after)
	w.await("the checkpoint to have the partitions of "+topic, func() bool {
		w.replenish()
		write() // the number is stored with a record
		cp, err := w.lastCheckpoint()
		return err == nil && cp.Partitions[topic] == after
	})
	return after
}

// growTableTopic adds partitions to a table's topic, which must stay right while rows are erased, also after a restart.
// It then refills the topic as the warning says, and the oracle expects keys in all partitions.
func growTableTopic(w *world, d dice) bool {
	t := w.victim(d, refillable)
	if t == nil { // an earlier fault has changed it
		return false
	}
	w.quietly(func() { w.apply(t.insert(d, 0, 12)) })
	if !w.judgeSoFar() {
		return false
	}
	topic := t.Topics[0]
	partitions := w.grow(d, topic, func() { w.quietly(func() { w.apply(t.insert(d, 0, 1)) }) })
	w.killAll()
	w.quietly(func() { w.apply(t.expand("DELETE FROM @ WHERE id % 3 = 0; UPDATE @ SET ver = DEFAULT")) })
	w.awaitWarning(partitionsAdded, t.Name, "delete the topic")
	if !w.judgeTable(t) {
		return false
	}

	w.killAll()
	w.judgeAuditSoFar()
	usual := w.section("topics")["partitions"]
	w.set("topics.partitions", partitions)
	w.writeConfig()
	w.removeTopics(topic)
	w.forgetTopic(topic)
	if w.get("topics.create", "") == "false" {
		w.recreateTopic(topic, topicForm{partitions: partitions})
	}
	w.needsRead(t)
	t.Allowances = append(t.Allowances, oracle.Allowance{Limit: oracle.DeletedTopic, To: oracle.Open})
	if w.judgeTable(t) && !w.mayDiffer(t.Name) {
		w.awaitEndOfWarning(partitionsAdded, t.Name)
	}
	// With the higher number, recover could create a deleted topic of events with more partitions than its keys use.
	w.killAll()
	w.set("topics.partitions", usual)
	w.writeConfig()
	w.replenish()
	return true
}

// judgeTable is judgeSoFar, and also asks verify about a table.
func (w *world) judgeTable(t *table) bool {
	if w.judgeSoFar() && !w.mayDiffer(t.Name) {
		if code, text := w.verifyQuietly(t); code == 3 {
			w.fail("verify-false", "%s", text)
		}
	}
	return w.ctx.Err() == nil
}

func (w *world) verifyQuietly(t *table) (code int, text string) {
	w.quietly(func() {
		w.catchUpQuietly()
		code, text = w.command("verify", "--table", t.Name)
	})
	return code, text
}

// fillEventTopic returns a topic of the first outbox that has events of several aggregates, and a function that commits
// more of them.
func (w *world) fillEventTopic(d dice) (topic string, write func()) {
	kind := pick(d, "paid", "sent")
	write = func() {
		w.quietly(func() {
			for aggregate := range 6 {
				w.sql(w.outbox.event(aggregate, kind, "''"))
			}
		})
	}
	w.catchUp()
	write()
	return w.name + ".event." + kind, write
}

// growEventTopic follows the warning: it stops the connector, lets the oracle read the topic to its end, and dismisses
// the warning. No key may move before that, and all partitions count from then on.
func growEventTopic(w *world, d dice) bool {
	topic, write := w.fillEventTopic(d)
	if !w.judgeSoFar() {
		return false
	}
	w.grow(d, topic, write)
	w.awaitWarning(partitionsAdded, topic, "read the topic to its end")
	write()
	w.catchUp()
	w.killAll()
	w.endOpenTransaction()
	w.consumeNow()
	for at, r := range w.consumed {
		if origin := w.changes.Origins[at]; r.Topic == topic && origin.Partitions == 0 {
			origin.Partitions = w.changes.KeyPartitions[topic]
			w.changes.Origins[at] = origin
		}
	}
	delete(w.changes.KeyPartitions, topic)
	write()
	w.insist("dismiss", string(partitionsAdded), "--table", topic, "--yes")
	return w.awaitEndOfWarning(partitionsAdded, topic) && w.catchUp()
}

// deleteEventTopic has recover refill a topic: before the connector starts again, or beside it.
func deleteEventTopic(w *world, d dice) bool {
	topic, write := w.fillEventTopic(d)
	if !w.judgeSoFar() {
		return false
	}
	var delivered map[int64]oracle.Delivery
	remove := func() {
		delivered = w.deliveries()
		w.removeTopics(topic)
		w.forgetTopic(topic)
		if w.get("topics.create", "") == "false" {
			w.createTopics(topic)
		}
	}
	stopped := d.chance(50)
	// The world must know the position of each event that may leave the WAL. And an event without a topic is rejected.
	needsPause := w.get("replay", "") != "" || w.get("topics.create", "") == "false"
	switch {
	case stopped || d.chance(30):
		w.order(40)
		w.linger(d, 300*time.Millisecond)
		w.killAll()
		w.endOpenTransaction()
		remove()
	case needsPause:
		w.quietly(func() {
			w.catchUpQuietly()
			remove()
		})
	default:
		w.order(40)
		remove()
	}
	if !stopped {
		w.quietly(func() { w.changes.Late[topic] = w.stamp() })
	}
	if d.chance(70) { // otherwise the topic may stay idle
		write()
	}
	if !stopped {
		w.awaitWarning(eventTopicDeleted, topic, acceptKafka)
		w.ready()
		if w.lacksReplayACLs() {
			w.killAll()
			w.endOpenTransaction()
		}
	}
	w.acceptKafka(d, func() {})
	return w.excuseGone(delivered, w.oldestWAL(), topic) && w.awaitEndOfWarning(eventTopicDeleted, topic)
}

// lacksReplayACLs reports whether the world has only the ACLs that check prints, and those for replays are not among
// them. recover needs them beside a running connector.
func (w *world) lacksReplayACLs() bool {
	hasTable := slices.ContainsFunc(w.outboxes(), func(o *outbox) bool { return o.table != "" })
	return w.restricted != nil && w.fake.acls && w.get("replay.retain-wal", "") == "0" && !hasTable
}

// forgetTopic makes the oracle a consumer that begins with the next topic of this name.
func (w *world) forgetTopic(topic string) {
	maps.DeleteFunc(w.consumed, func(at string, r cdctest.Record) bool {
		if r.Topic == topic {
			delete(w.changes.Origins, at)
		}
		return r.Topic == topic
	})
	delete(w.changes.Late, topic)
	delete(w.changes.KeyPartitions, topic)
}

func (w *world) deliveries() map[int64]oracle.Delivery {
	return oracle.Deliveries(w.withLog(w.read(w.ownTopics())))
}

// oldestWAL returns the LSN from which a slot of the connector can still decode commits.
func (w *world) oldestWAL() checkpoint.LSN {
	lsn, err := checkpoint.ParseLSN(w.value("SELECT confirmed_flush_lsn" + w.ownSlots() +
		" AND wal_status <> 'lost' ORDER BY 1 LIMIT 1"))
	w.must(err)
	w.note("the WAL begins at %s", lsn)
	return lsn
}

// acceptKafka runs the command until it succeeds. The first attempt is mostly killed, and afterKill follows that.
func (w *world) acceptKafka(d dice, afterKill func()) {
	if d.chance(70) {
		step := testhook.KillSpec(pick(d, testhook.CheckpointAcked, testhook.Committed), d.between(1, 3))
		if w.runAcceptKafka(testhook.KillEnv+"="+step) == -1 {
			w.killedAcceptance = true
			afterKill()
		}
	}
	w.await("the success of walrelay recover "+acceptKafka, func() bool {
		return w.runAcceptKafka() == 0 || !w.sleep(time.Second)
	})
	if d.chance(25) { // it must be harmless
		w.runAcceptKafka()
	}
}

// runAcceptKafka returns the exit code. The command may fail in the rest of an earlier fault, but must not refuse.
func (w *world) runAcceptKafka(env ...string) int {
	var log output
	w.note("walrelay recover %s %s", acceptKafka, env)
	w.limitConnections(commandRoom)
	defer w.limitConnections(0)
	p := w.walrelay(&log, env, "recover", acceptKafka, "--yes")
	w.write(3)
	w.await("the end of walrelay recover", func() bool { return !p.Running() })
	w.must(p.End(syscall.SIGKILL, time.Minute))
	if p.ExitCode() == 4 {
		w.fail("recover", "%s", bytes.TrimSpace(log.bytes()))
	}
	return p.ExitCode()
}

// excuseGone starts the connector, and tells the oracle which delivered events the topics may lack for good. The WAL
// must not have had them, and the status must warn about their outbox. deleted is the topic that has lost all its
// records, or "". The result reports whether the world goes on.
func (w *world) excuseGone(delivered map[int64]oracle.Delivery, oldest checkpoint.LSN, deleted string) bool {
	w.catchUp()
	present := w.deliveries()
	tables := map[int64]string{} // by tag; messages have none
	for _, o := range w.outboxes() {
		tables[o.Tag] = o.table
	}
	gone := map[string][]int64{}
	for _, r := range w.sql("SELECT ver, tag FROM oracle.journal WHERE op = 'e' ORDER BY ver") {
		stamp, table := atoi(r[0]), tables[atoi(r[1])]
		record, wasDelivered := delivered[stamp]
		isInWAL := !record.Snapshot && record.Commit >= oldest
		restored, isPresent := present[stamp]
		if isPresent && restored.Topic == deleted { // it may have been lost with an earlier topic of that name
			delete(w.changes.Gone, stamp)
		}
		if wasDelivered && !isPresent && !isInWAL {
			gone[table], w.changes.Gone[stamp] = append(gone[table], stamp), oracle.InMirror
			if record.Topic == deleted {
				w.changes.Gone[stamp] = oracle.WithTopic
			}
		}
	}
	for table, stamps := range gone {
		w.note("%q lacks the events %v, which the WAL no longer has", table, stamps)
		advice := "outbox replay"
		if table == "" || !w.hasRowOf(table, stamps) {
			advice = ""
		}
		w.awaitWarning(notRestored, table, advice)
		w.lacksHistory[table] = true
	}
	return w.ctx.Err() == nil
}

// hasRowOf reports whether an outbox has the row of one of the events.
func (w *world) hasRowOf(table string, stamps []int64) bool {
	return slices.ContainsFunc(w.outboxes(), func(o *outbox) bool {
		return o.table == table && w.value(o.countRows(stamps)) != "0"
	})
}
