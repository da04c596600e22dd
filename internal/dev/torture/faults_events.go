package main

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

// eventFaults write events that Kafka is not ready for.
func eventFaults() []fault {
	skips := func(p *plan) bool { return p.outbox != nil && p.allowsDeadEvents() }
	return []fault{
		{name: "event-waits", weight: 3, do: eventWaits, fits: func(p *plan) bool { return p.outbox != nil && p.waits() }},
		{name: "event-repaired", weight: 3, do: repairEvents, fits: skips},
		{name: "oversize-event", weight: 1, do: oversizeEvent, fits: func(p *plan) bool { return skips(p) && streams(p) }},
	}
}

func (p *plan) allowsDeadEvents() bool { return p.waits() || p.get("dead-letter.on-error", "") == "" }

// obstacle keeps the large events of a new type from their topic, and perhaps the small ones.
type obstacle struct {
	kind, topic string
	remove      func()
}

// obstruct withholds a topic, an ACL or a size limit.
func (w *world) obstruct(d dice) obstacle {
	o := obstacle{kind: fmt.Sprint("new", w.unique())}
	o.topic = w.name + ".event." + o.kind
	survivesRoute := w.waits() || w.get("dead-letter.on", "") == ""
	if w.get("topics.create", "") == "false" && survivesRoute && d.chance(80) {
		w.note("topic %s does not exist", o.topic)
		o.remove = func() { w.createTopics(o.topic) }
		return o
	}
	if !w.fake.acls || !w.waits() || d.chance(20) {
		// A limit that is set afterwards may reach a broker later than the events do.
		w.note("topic %s is created with a limit of 2000 bytes", o.topic)
		w.createTopic(o.topic, map[string]*string{"max.message.bytes": new("2000")})
		o.remove = func() { w.limitSize(o.topic, "200000") }
		return o
	}
	w.createTopics(o.topic)
	w.note("topic %s may not be written", o.topic)
	acl := denyWrite(kadm.NewACLs().Topics(o.topic))
	_, err := w.kafka.admin.CreateACLs(w.ctx, acl)
	w.must(err)
	o.remove = func() {
		_, err := w.kafka.admin.DeleteACLs(w.ctx, acl)
		w.must(err)
	}
	return o
}

func (w *world) limitSize(topic, limit string) {
	w.note("topic %s allows %s bytes", topic, limit)
	w.await("the brokers to limit "+topic, func() bool {
		change := []kadm.AlterConfig{{Name: "max.message.bytes", Value: &limit}}
		altered, err := w.kafka.admin.AlterTopicConfigs(w.ctx, change, topic)
		return err == nil && altered[0].Err == nil
	})
}

// largeFiller makes an event too large for an obstacle.
const largeFiller = "repeat('x', 3000)"

// emitEach commits an event of one aggregate for each filler, and returns their stamps.
func (w *world) emitEach(kind string, fillers ...string) (stamps []int64) {
	w.quietly(func() {
		for _, filler := range fillers {
			w.sql(w.outbox.event(0, kind, filler))
			stamps = append(stamps, atoi(w.value("SELECT currval('oracle.stamps')")))
		}
	})
	return stamps
}

// hasEvents reports whether a topic has these events, or their dead letters.
func (w *world) hasEvents(topic string, stamps []int64) bool {
	records := w.read(regexp.QuoteMeta(topic)).Records
	return !slices.ContainsFunc(stamps, func(stamp int64) bool {
		text := fmt.Appendf(nil, "stamp-%d.", stamp)
		return !slices.ContainsFunc(records, func(r cdctest.Record) bool { return bytes.Contains(r.Value, text) })
	})
}

// waiter returns an instance whose status names a waiting event, or nil.
func (w *world) waiter() *instance {
	w.replenish()
	for _, in := range w.fleet {
		if in.status().Event != nil {
			return in
		}
	}
	return nil
}

// eventWaits has a small event follow one that cannot be delivered. Both must arrive by themselves, and in order.
func eventWaits(w *world, d dice) bool {
	o := w.obstruct(d)
	stamps := w.emitEach(o.kind, largeFiller, "''", largeFiller)
	w.write(3)
	w.await("the status to name the event", func() bool { return w.waiter() != nil })
	if w.linger(d, time.Second); d.chance(40) {
		w.killAll()
	}
	o.remove()
	return w.await("the events of "+o.topic, func() bool { return w.waiter() == nil && w.hasEvents(o.topic, stamps) })
}

// awaitDeadLetters skips the events if they wait.
func (w *world) awaitDeadLetters(stamps []int64) bool {
	for _, stamp := range stamps {
		w.outbox.Dead[stamp] = true
	}
	return w.await(fmt.Sprint("the dead letters of ", stamps), func() bool {
		in := w.waiter()
		if w.hasEvents(w.deadLetterTopic(), stamps) {
			return true
		}
		if in != nil {
			w.command("outbox", "skip", "--all", "--yes", "--addr", in.admin)
			w.sleep(2 * time.Second)
		}
		return false
	})
}

// oversizeEvent writes an event that no topic accepts.
func oversizeEvent(w *world, d dice) bool {
	if w.outbox.missesEvents() { // see unpublishOutbox
		return false
	}
	if w.restricted != nil {
		// Kafka never serves a batch above the quota of one window, here a second. The dead letter has 512 KiB.
		w.restricted.quotas.ConsumedBytes = 1 << 20
		w.setQuotas()
	}
	const filler = "(SELECT string_agg(md5(g::text), '') FROM generate_series(1, 35000) g)"
	return w.awaitDeadLetters(w.emitEach(pick(d, "paid", "sent"), filler))
}

// repairEvents makes events dead letters, and has verify --repair send them. The command is killed and repeated.
func repairEvents(w *world, d dice) bool {
	if w.outbox.missesEvents() { // see unpublishOutbox
		return false
	}
	o := w.obstruct(d)
	stamps := w.emitEach(o.kind, largeFiller, largeFiller, largeFiller)
	w.awaitDeadLetters(stamps)
	w.sometimesStopped(d)
	w.await("the status to show the undelivered events", func() bool {
		w.replenish()
		_, s, _ := w.leader()
		return bytes.Contains(s.raw, []byte("has undelivered events"))
	})
	repair := []string{"verify", "--repair"}
	if table := w.outbox.table; table != "" {
		repair = append(repair, "--table", table)
		w.sql(fmt.Sprintf("DELETE FROM %s o WHERE o::text LIKE '%%stamp-%d.%%'", table, pick(d, stamps...)))
	} else {
		for _, t := range w.tables {
			w.allow(t, oracle.AutomaticRead) // the command repairs them too
			t.verified = true
		}
	}
	o.remove()
	w.outbox.Resent = append(w.outbox.Resent, stamps...)
	if d.chance(60) {
		w.interruptRepair(d, repair)
	}
	return w.await("the repair of "+o.topic, func() bool {
		arrived := w.ready() != nil && w.hasEvents(o.topic, stamps)
		w.command(repair...)
		return arrived
	})
}

// interruptRepair kills the command and the connector, at about the time when the events are sent.
func (w *world) interruptRepair(d dice, args []string) {
	w.limitConnections(commandRoom)
	defer w.limitConnections(0)
	var log output
	var env []string
	if w.polling { // the command sends them itself
		env = []string{testhook.KillEnv + "=" + testhook.KillSpec(testhook.Committed, 1)}
	}
	p := w.walrelay(&log, env, args...)
	w.wait(patience, func() bool { return !p.Running() || bytes.Contains(log.bytes(), []byte("to send the undelivered")) })
	w.linger(d, 1500*time.Millisecond)
	w.killAll()
	w.must(p.End(syscall.SIGKILL, time.Minute))
}
