package main

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/sr"

	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

// judge asks the oracle until nothing is pending. If the status excuses tables, it repairs them as the documentation
// says, and asks again.
func (w *world) judge() {
	w.catchUp()
	w.showCheckpoints()
	verdict := w.verdict()
	repaired := false
	for _, t := range w.tables {
		staysStale := t.Skipped != "" || t.staysStale || t.hasOpen(oracle.ExpiredRecords) && !w.replaceTruncates()
		if slices.Contains(verdict.Excused, &t.Table) && !staysStale && w.ctx.Err() == nil {
			w.end(t, w.stamp(), oracle.Limit.MayStayStale)
			w.replace(t)
			repaired = true
		}
	}
	if repaired {
		w.verdict()
	}
}

// replaceTruncates reports whether --replace sends a truncate. A sweep cannot remove keys whose records have expired.
func (w *world) replaceTruncates() bool {
	forConnect := w.format.Value != "json" && w.get("format.kafka-connect", "") != "never" &&
		(!w.format.Envelope || w.get("format.key", "") == w.format.Value)
	return !forConnect && w.get("topics.shared", "") == "" &&
		(!w.debezium() || w.get("format.debezium.truncates", "") == "per-partition")
}

// showCheckpoints adds the checkpoint topic to the output, in which the oracle looks for secrets.
func (w *world) showCheckpoints() {
	for _, r := range w.read(regexp.QuoteMeta(w.checkpointTopic())).Records {
		fmt.Fprintf(&w.output, "%s %s\n", r.Key, r.Value)
	}
}

// replace has a table read again from scratch.
func (w *world) replace(t *table) {
	w.await("the request to replace "+t.Name, func() bool {
		w.answerDoubts()
		return w.requestRead(t, "--replace") || !w.sleep(time.Second) // it may meet the rest of an earlier fault
	})
}

func (w *world) verdict() (v oracle.Verdict) {
	pause := 100 * time.Millisecond
	w.wait(w.rig.bound, func() bool {
		w.replenish()
		w.answerDoubts()
		v = w.ask()
		if len(v.Wrong) > 0 || len(v.Pending) == 0 {
			return true
		}
		w.approveAllUndecided()
		w.sleep(pause) // each reading costs as much as several faults
		pause = min(2*pause, 5*time.Second)
		return false
	})
	if found := append(v.Wrong, v.Pending...); len(found) > 0 {
		w.fail(found[0].Rule, "%s\n%s", cdctest.Report(found, 8), w.statuses())
	}
	return v
}

func (w *world) ask() oracle.Verdict {
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute)
	defer cancel()
	log, err := cdctest.ReadCommitted(ctx, w.ownTopics(), w.kafka.options...)
	if err != nil {
		failure := []cdctest.Violation{{Rule: "rig", Where: "Kafka", Detail: err.Error()}}
		if cdctest.IsOutage(err) {
			return oracle.Verdict{Pending: failure}
		}
		return oracle.Verdict{Wrong: failure}
	}
	e := w.withLog(log)
	w.readDatabase(e)
	_, s, _ := w.leader()
	e.Warnings, e.Output = s.Warnings, slices.Concat(w.output.bytes(), s.raw)
	return oracle.Judge(e)
}

// withLog returns the evidence of the topics: a log of them, completed with the records that were read earlier.
func (w *world) withLog(log *cdctest.Log) *oracle.Evidence {
	w.consume(log)
	w.withoutOtherConnectors(log)
	log.Records = slices.DeleteFunc(log.Records, func(r cdctest.Record) bool {
		return slices.Contains(w.interimTopics, r.Topic)
	})
	w.records = log
	e := &oracle.Evidence{
		Format: w.format, Lost: w.lost, TopicChanges: w.changes, Log: log, DeadLetterTopic: w.deadLetterTopic(),
		MessageTopic: w.topic("topics.message", "{prefix}.message"),
	}
	e.Format.Schema = w.registeredSchema
	return e
}

func (w *world) unmarked() []int64 { return w.unmarkedIn(w.outbox) }

// unmarkedIn returns the stamps of the outbox rows that walrelay has yet to mark or delete.
func (w *world) unmarkedIn(o *outbox) (stamps []int64) {
	if o.pending == "" {
		return nil
	}
	for _, r := range w.sql(`SELECT substring(o::text FROM 'stamp-(\d+)') FROM ` + o.table + " o WHERE " + o.pending) {
		stamps = append(stamps, atoi(r[0]))
	}
	return stamps
}

func (w *world) readDatabase(e *oracle.Evidence) {
	for _, r := range w.sql("SELECT * FROM oracle.journal") {
		e.Journal = append(e.Journal, oracle.Change{
			Op: r[0][0], Tag: atoi(r[1]), ID: atoi(r[2]), Ver: atoi(r[3]), Amount: atoi(r[4]),
			OldID: atoi(r[5]), OldVer: atoi(r[6]),
		})
	}
	for _, o := range w.outboxes() {
		events := o.Events
		events.Unmarked = w.unmarkedIn(o)
		e.Events = append(e.Events, &events)
	}
	if w.messages {
		e.Events = append(e.Events, &w.messageEvents)
	}
	if w.polling {
		return
	}
	byPages := bytes.Contains(w.output.bytes(), []byte("reading table in physical order")) // a reload changes the key
	for _, t := range w.tables {
		t.Rows = nil
		for _, r := range w.sql("SELECT tag, id, ver, amount, note, big FROM " + t.own()) {
			t.Rows = append(t.Rows, oracle.Row{
				Tag: atoi(r[0]), ID: atoi(r[1]), Ver: atoi(r[2]), Amount: atoi(r[3]), Note: r[4], Big: r[5],
			})
		}
		t.ByPages, t.Completed = byPages, w.get("topics.compact-after", "") != "0s"
		e.Tables = append(e.Tables, &t.Table)
	}
}

func (w *world) registeredSchema(id int) (string, error) {
	client, err := sr.NewClient(sr.URLs(w.kafka.registry.URL()))
	if err != nil {
		return "", err
	}
	schema, err := client.SchemaByID(w.ctx, id)
	if strings.Contains(schema.Schema, oracle.Secret) {
		w.fail("leak", "schema %d has a hidden value: %s", id, schema.Schema)
	}
	return schema.Schema, err
}
