package main

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
	"github.com/walrelay/walrelay/internal/outbox/absent"
)

// The values of spec.Layout. Each is a way in which the outboxes of many teams differ from the tutorial's.
const (
	uuidLayout   = "uuid"    // Debezium's five columns, with random uuids
	pooledLayout = "pooled"  // ids in blocks from several writers, and a time
	tenantLayout = "tenants" // an outbox in each tenant's schema, beside one of any other layout
)

func teamLayouts() []string { return []string{uuidLayout, pooledLayout, tenantLayout} }

const (
	expiryFault = "events-expired"
	signUpFault = "tenant-signed-up"
)

// layoutFaults fit only worlds with one of teamLayouts.
func layoutFaults() []fault {
	return []fault{
		{name: expiryFault, weight: 15, do: expireEvents, fits: func(p *plan) bool {
			return p.layout != "" && p.outbox.table != ""
		}},
		{name: signUpFault, weight: 30, do: signUp, fits: func(p *plan) bool { return p.layout == tenantLayout }},
	}
}

// withLayoutFaults puts those of the chosen faults first that a layout is about, so that a short world has them too.
func withLayoutFaults(p *plan, d dice, chosen []fault, actions []action) []action {
	for _, f := range chosen {
		wanted := f.name == signUpFault || f.name == expiryFault && d.chance(60)
		if wanted && f.fits(p) {
			actions = slices.Insert(actions, 0, action{f.name, uint64(d.Uint32())})
		}
	}
	return actions
}

// tenancy is what the outboxes of all tenants have in common.
type tenancy struct {
	// migrations create the outbox @, each in a transaction of its own.
	migrations []string
	insert     string
	after      string
	topic      string // without the type
}

// drawTenancy adds an entry with a pattern, and the first tenant.
func (p *plan) drawTenancy() {
	const created = "created_at timestamptz NOT NULL DEFAULT clock_timestamp()"
	key, id := "id uuid PRIMARY KEY", "id"
	if p.chance(50) {
		key, id = "id bigserial PRIMARY KEY, event_id uuid NOT NULL", "event_id"
	}
	create := "CREATE TABLE @ (" + key + ", aggregate_id text NOT NULL, "
	t := &p.tenancy
	t.migrations = append(pick(p.dice,
		[]string{create + "event_type text NOT NULL, payload jsonb NOT NULL, " + created + ")"},
		[]string{create + "payload jsonb NOT NULL)", "ALTER TABLE @ ADD event_type text NOT NULL, ADD " + created},
		[]string{create + "event_type text NOT NULL, note jsonb NOT NULL, " + created + ")", "ALTER TABLE @ RENAME note TO payload"},
	), "ALTER TABLE @ ADD published_at timestamptz")
	t.insert = "INSERT INTO @ (" + id + ", aggregate_id, event_type, payload) " +
		"SELECT " + randomUUID + ", aggregate, kind, payload FROM e"
	t.after, t.topic = pick(p.dice, "mark", "mark", "delete", "keep"), p.name+".event."+pick(p.dice, "tenants", "{schema}")
	entry := section{"table": "tenant_*.outbox", "topic": t.topic + ".{type}", "after": t.after}
	p.config["outbox"] = append(p.config["outbox"].([]section), entry)

	first := p.newTenant()
	if p.skipsPendingRows() { // unless the entry agrees, the status and the audit ask for the existing rows
		entry["snapshot"], first.Since, first.pending = "none", math.MaxInt64, ""
	}
	p.tenants = []*outbox{first}
}

// newTenant returns an outbox whose create has all migrations.
func (p *plan) newTenant() *outbox {
	p.tags++
	t, schema := p.tenancy, fmt.Sprint("tenant_", p.tags)
	name, topic := schema+".outbox", strings.ReplaceAll(t.topic, "{schema}", schema)
	o := &outbox{
		Events: oracle.Events{Name: name, Tag: p.tags}, table: name, id: randomUUID,
		create: "CREATE SCHEMA " + schema + ";" + strings.ReplaceAll(strings.Join(t.migrations, ";"), "@", name) + ";",
		insert: strings.ReplaceAll(t.insert, "@", name), topics: []string{topic + ".paid", topic + ".sent"},
	}
	if t.after != "keep" {
		o.pending = "published_at IS NULL"
	}
	return o
}

// migrateTenant replays the migrations in a new schema. It calls between whenever the outbox has an early form.
func (w *world) migrateTenant(d dice, between func()) *outbox {
	o := w.newTenant()
	if w.get("topics.create", "") == "false" {
		w.createTopics(o.topics...)
	}
	schema, _, _ := strings.Cut(o.table, ".")
	w.apply("CREATE SCHEMA " + schema)
	publishes := d.IntN(len(w.tenancy.migrations))
	for i, sql := range w.tenancy.migrations {
		if i > 0 {
			between()
		}
		if i == publishes && w.publication == "TABLE" {
			sql += "; RESET ROLE; ALTER PUBLICATION " + w.publicationName() + " ADD TABLE @"
		}
		w.apply(strings.ReplaceAll(sql, "@", o.table))
	}
	return o
}

// signUp adds a tenant, and nobody touches walrelay. The events of the others must flow while its outbox is unfinished.
func signUp(w *world, d dice) bool {
	if !w.catchUp() {
		return false
	}
	o := w.migrateTenant(d, func() {
		switch d.IntN(4) {
		case 0: // the next migration follows at once
		case 1:
			w.killAll()
			w.catchUp()
		default:
			w.awaitPolls(1)
			w.catchUp()
		}
	})
	if w.skipsPendingRows() {
		w.awaitCapture(o)
	}
	w.useOutbox(d, o, "", &w.tenants)
	return w.awaitCapture(o)
}

// awaitPolls waits for catalog polls that begin from now on, while the application writes.
func (w *world) awaitPolls(n int) {
	watch := repairWatch{polls: n}
	w.await(fmt.Sprint(n, " catalog polls"), func() bool {
		w.replenish()
		w.write(1)
		cp, err := w.checkpoint()
		return err == nil && watch.polled(cp.LastPoll)
	})
}

func (w *world) awaitCapture(o *outbox) bool {
	return w.await("the capture of "+o.table, func() bool {
		w.replenish()
		cp, err := w.checkpoint()
		m := cp.Members[o.table]
		return err == nil && m.Outbox && checkpoint.IsCaptured(m)
	}) && w.catchUp()
}

// expireEvents removes earlier events from the first outbox's topics. Retention lasts far longer than a transaction, a
// catalog poll or the difference between two clocks. So all partitions are cut at the same moment, and keep the later
// events, which must first age a little.
func expireEvents(w *world, _ dice) bool {
	if w.outbox.missesEvents() || len(w.outbox.Unsent) > 0 {
		return false
	}
	w.catchUp()
	earlier := w.consumeToEnds(w.outbox.topics...)
	w.quietly(func() {
		for aggregate := range 3 * writers {
			w.sql(w.outbox.event(aggregate, "paid", "''") + w.outbox.event(aggregate, "sent", "''"))
		}
	})
	w.catchUp()
	var cuts kadm.Offsets
	w.consumeToEnds(w.outbox.topics...).Each(func(end kadm.Offset) {
		cut, _ := earlier.Lookup(end.Topic, end.Partition) // 0 for a partition that was empty
		cuts.AddOffset(end.Topic, end.Partition, min(cut.At, end.At-1), -1)
	})
	aged := time.Now().Add(2 * absent.ClockMargin)
	w.awaitPolls(2)
	w.poll(patience, func() bool { return time.Now().After(aged) })
	w.catchUp()
	w.outbox.Expired = true
	return w.expire(cuts)
}
