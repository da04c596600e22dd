package main

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

// damagedPrefix starts the names of the tables whose topics are damaged. The workload and the oracle leave them alone.
const damagedPrefix = "damaged_"

// damageFault is not drawn. It follows the other faults in each world that it fits.
const damageFault = "topic-damage"

// checksAudit reports whether the world has an audit, and the minutes that its rounds take.
func (w *world) checksAudit() bool { return auditsAll(w.plan) && !w.rig.quick }

// auditsAll reports whether the audit compares every table, round after round.
func auditsAll(p *plan) bool {
	return p.get("audit.enabled", "") == "true" && p.get("snapshot.reread-limit", "") == ""
}

// damageable reports whether the audit must notice the damage of a new table's topic.
func (p *plan) damageable() bool {
	return auditsAll(p) && p.publication != "TABLE" && p.get("source.skip", "") == ""
}

// challengeAudit damages a topic in each world whose audit must notice that.
func (w *world) challengeAudit() {
	if w.rig.quick || !w.damageable() {
		return
	}
	w.note(damageFault)
	if w.damageTopic(newDice(w.spec.Seed, 4)); w.ctx.Err() == nil {
		w.struck[damageFault]++
	}
}

// audited is a table's entry under audit in /status.
type audited struct {
	Table, Problem string
	Equal          time.Time `json:"equal_up_to"`
	Differences    map[string]int
}

// awaitAudit waits until the leader's entries meet a condition. That takes a whole round and several polls.
func (w *world) awaitAudit(what string, done func([]audited) bool) bool {
	var s struct{ Audit []audited }
	limit := 6 * w.rig.bound // audit.budget counts part of a wait for a stalled server, and then pauses for minutes
	if w.wait(limit, func() bool {
		w.replenish()
		_, now, _ := w.leader()
		s.Audit = nil
		return json.Unmarshal(now.raw, &s) == nil && done(s.Audit)
	}) {
		return true
	}
	w.fail("audit-stall", "waited for the audit to %s; it says %+v; %s", what, s.Audit, w.statuses())
	return false
}

func (w *world) awaitAuditOf(table, what string, done func(audited) bool) bool {
	return w.awaitAudit(what+" "+table, func(all []audited) bool {
		return slices.ContainsFunc(all, func(a audited) bool { return a.Table == table && done(a) })
	})
}

func (w *world) readTopic(topic string) []cdctest.Record {
	return slices.DeleteFunc(w.read(w.ownTopics()).Records, func(r cdctest.Record) bool { return r.Topic != topic })
}

// damageTopic removes, alters and adds a row in the topic of a new table. Each must be reported, and repaired once.
func (w *world) damageTopic(d dice) {
	name := fmt.Sprint(damagedPrefix, w.unique())
	table, topic := "app."+name, w.tableTopic(name)
	if w.get("topics.create", "") == "false" {
		w.createTopics(topic)
	}
	create := "SET LOCAL ROLE app; CREATE TABLE " + table + " (id int PRIMARY KEY, n int NOT NULL)"
	if !w.byLeaf && d.chance(50) {
		create += fmt.Sprintf(" PARTITION BY RANGE (id); CREATE TABLE %s_p0 PARTITION OF %[1]s DEFAULT", table)
	}
	w.sql(create)
	isEqual := func(since time.Time) func(audited) bool { return func(a audited) bool { return a.Equal.After(since) } }
	w.awaitAuditOf(table, "compare", isEqual(time.Time{}))
	w.sql("INSERT INTO " + table + " VALUES (1, 0), (2, 0), (3, 0)")
	w.sql("UPDATE " + table + " SET n = 1 WHERE id = 2; DELETE FROM " + table + " WHERE id = 3")
	if !w.catchUp() {
		return
	}
	var inserts []cdctest.Record
	if !w.await("the records of "+table, func() bool {
		inserts = w.readTopic(topic)
		return len(inserts) >= 5
	}) {
		return
	}
	slices.SortFunc(inserts, func(a, b cdctest.Record) int {
		return strings.Compare(a.Headers["position"], b.Headers["position"])
	})
	inserts[0].Value = nil
	w.forge(inserts[:3])
	damagedAt := time.Now()
	if d.chance(50) {
		w.linger(d, 30*time.Second/time.Duration(w.speedup))
		w.killAll()
	}
	left := map[string]int{"missing": 1, "differing": 1, "extra": 1}
	if w.get("audit.repair", "") == "true" && w.get("snapshot.mode", "") != "never" {
		left = map[string]int{"extra": 1} // another producer's key is deleted only on request
	}
	w.awaitAuditOf(table, "report the damage of", func(a audited) bool { return maps.Equal(a.Differences, left) })
	w.insist("verify", "--repair", "--table", table)
	w.awaitAuditOf(table, "repair", isEqual(damagedAt))
	w.checkRepairs(topic, inserts[:3])
}

// forge writes records again, without a position, so that they count as the newest.
func (w *world) forge(records []cdctest.Record) {
	client, err := kgo.NewClient(append(slices.Clip(w.kafka.options), kgo.RecordPartitioner(kgo.ManualPartitioner()))...)
	if w.must(err); err != nil {
		return
	}
	defer client.Close()
	for _, r := range records {
		forged := &kgo.Record{Topic: r.Topic, Partition: r.Partition, Key: r.Key, Value: r.Value}
		for name, value := range r.Headers {
			if name != "position" {
				forged.Headers = append(forged.Headers, kgo.RecordHeader{Key: name, Value: []byte(value)})
			}
		}
		w.must(client.ProduceSync(w.ctx, forged).FirstErr())
	}
}

// checkRepairs counts the repairs of each damaged key.
func (w *world) checkRepairs(topic string, damaged []cdctest.Record) {
	records := w.readTopic(topic)
	for _, want := range damaged {
		values, tombstones := 0, 0
		for _, r := range records {
			switch {
			case r.Headers["repair"] != "audit" || !bytes.Equal(r.Key, want.Key):
			case r.Value == nil:
				tombstones++
			default:
				values++
			}
		}
		if max(values, tombstones) != 1 {
			w.fail("audit-repair", "key %q of %s has %d repairs and %d tombstones", want.Key, topic, values, tombstones)
		}
	}
}

// judgeAudit lets the audit get to every table once more.
func (w *world) judgeAudit() {
	if !w.checksAudit() {
		return
	}
	since := time.Now()
	w.awaitAudit("get to every table", func(all []audited) bool {
		return !slices.ContainsFunc(all, func(a audited) bool {
			return !a.Equal.After(since) && a.Problem == "" && a.Differences == nil && !w.mayDiffer(a.Table)
		})
	})
	w.judgeAuditSoFar()
}

// judgeAuditSoFar fails if the audit has reported a table that the oracle holds to its promise. It reads the output
// since its last call, so call it before an allowance opens or closes.
func (w *world) judgeAuditSoFar() {
	if !w.checksAudit() {
		return
	}
	output := w.output.bytes()[w.audited:]
	output = output[:bytes.LastIndexByte(output, '\n')+1]
	w.audited += len(output)
	for line := range bytes.Lines(output) {
		var entry struct{ Message, Table, Differences string }
		if json.Unmarshal(line, &entry) != nil || entry.Message != logmsg.AuditDifferences {
			continue
		}
		if !w.mayDiffer(entry.Table) && !w.reportsUnreadRows(entry.Table, entry.Differences) {
			w.fail("audit-false", "%s", bytes.TrimSpace(line))
		}
	}
}

var onlyMissing = regexp.MustCompile(`^missing \d+(, such as |$)`)

// reportsUnreadRows reports whether verify --repair has asked for rows that the first snapshot has left out.
func (w *world) reportsUnreadRows(name, differences string) bool {
	return onlyMissing.MatchString(differences) &&
		slices.ContainsFunc(w.tables, func(t *table) bool {
			return t.isNamed(name) && t.Unread && !t.partlyRead && t.verified
		})
}

// mayDiffer reports whether a table, or its root, is under a limit that leaves its topic different.
func (w *world) mayDiffer(name string) bool {
	lacksEvents := func(o *outbox) bool {
		return o.table == name && (len(o.Unsent) > 0 || w.forewarned[&o.Events] || w.lacksHistory[name])
	}
	return strings.HasPrefix(name, "app."+damagedPrefix) || slices.ContainsFunc(w.outboxes(), lacksEvents) ||
		slices.ContainsFunc(w.tables, func(t *table) bool {
			renamedMask := t.Constants["secret"] != "" && t.secret != "secret" // older records lack the new name
			stale := slices.ContainsFunc(t.Allowances, func(a oracle.Allowance) bool {
				return a.To == oracle.Open && (a.Limit.MayStayStale() || a.Limit == oracle.Restore)
			})
			return (stale || renamedMask) && (name == t.Name || strings.HasPrefix(name, t.Name+"_p"))
		})
}
