package main

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

// outbox is a world's outbox table, or its prefix of logical messages.
type outbox struct {
	oracle.Events
	table  string // "" for messages
	create string
	// insert is a statement over e, which has the stamp n, the uuid, the aggregate, the kind and the payload.
	insert string
	// pending is the condition of rows that walrelay has yet to mark or delete; "" if it leaves them alone.
	pending string
	// where is the condition of rows that are events; "" if all are.
	where string
	// recoverable means that its marks show which events were missed.
	recoverable bool
	// markless means that it has no column for them.
	markless bool
	// late means that some payloads are filled after their insert.
	late bool
	// id is the SQL for the id of the event with the stamp n.
	id     string
	layout int
	key    string // the column of the aggregate, in SQL
	topics []string
}

// The layouts that layOut knows. A plan draws one up to messageOutbox, unless its spec names another.
const (
	timeMarked = iota
	statusMarked
	otherNames
	hashPartitioned
	risingUUIDs
	messageOutbox
	randomUUIDs
	pooledIDs
)

// risingUUID and randomUUID are the uuid of the stamp n. The second has the bits of version 4.
const (
	risingUUID = "lpad(n::text, 32, '0')::uuid"
	randomUUID = "overlay(overlay(md5(n::text) PLACING '4' FROM 13) PLACING '8' FROM 17)::uuid"
)

// emit returns a statement that writes an event. Each aggregate has one writer, so its stamps rise in commit order.
func (o *outbox) emit(d dice, writer int, filler string) string {
	if filler == "" {
		filler = "''"
	}
	return o.event(d.IntN(3)*writers+writer, pick(d, "paid", "sent"), filler)
}

func (o *outbox) event(aggregate int, kind, filler string) string {
	columns := fmt.Sprintf("n, %s AS uuid, 'a%d' AS aggregate, '%s' AS kind", risingUUID, aggregate, kind)
	payload := fmt.Sprintf("json_build_object('at', 'stamp-' || n || '.%s.a%d', 'filler', %s)", kind, aggregate, filler)
	placeholders := []string{"'{}'", "NULL", ""}
	if placeholder := placeholders[aggregate/writers%len(placeholders)]; o.late && placeholder != "" {
		return o.lateEvent(columns, payload, placeholder)
	}
	return fmt.Sprintf("WITH e AS (SELECT %s, %s AS payload FROM oracle.event(%d) n) %s;", columns, payload, o.Tag, o.insert)
}

// countRows returns a query for how many rows of some events the table has. A row that is no event may repeat the
// payload of one, and outlives it under after: delete.
func (o *outbox) countRows(stamps []int64) string {
	among := strings.ReplaceAll(strings.Trim(fmt.Sprint(stamps), "[]"), " ", "|")
	return fmt.Sprintf(`SELECT count(*) FROM %s t WHERE t::text ~ 'stamp-(%s)\.' AND %s`,
		o.table, among, cmp.Or(o.where, "true"))
}

// missesEvents reports whether events that the stream has missed may not have been read yet.
func (o *outbox) missesEvents() bool {
	return slices.ContainsFunc(o.Allowances, func(a oracle.Allowance) bool { return a.To == oracle.Open })
}

// lacksSerial reports whether it is a table whose rows the server does not number one by one.
func (o *outbox) lacksSerial() bool { return o.table != "" && !strings.Contains(o.create, "bigserial") }

// showsUnsentRows reports whether a mark or a time tells a missing event from one that has expired or was skipped.
func (o *outbox) showsUnsentRows() bool {
	return o.pending != "" || strings.Contains(o.create, "created_at")
}

func (p *plan) drawOutbox() {
	p.tags++
	o := &outbox{table: "app.outbox", Events: oracle.Events{
		Name: "app.outbox", Tag: p.tags, AtLeastOnce: p.polling, Dead: map[int64]bool{},
	}}
	entry := section{"table": o.table}
	layout := p.IntN(messageOutbox + 1)
	switch {
	case p.layout == uuidLayout:
		layout = randomUUIDs
	case p.layout == pooledLayout:
		layout = pooledIDs
	case p.polling:
		layout %= hashPartitioned
	case layout == hashPartitioned && p.byLeaf:
		layout = timeMarked
	}
	o.layOut(layout, entry)
	if o.table != "" {
		p.drawAfter(o, entry)
		if entry["after"] == "mark" { // the workload sets no marks, so nothing may be skipped
			entry["marked-inserts"] = "skip"
		}
		if p.changedRows {
			p.drawChangedRows(o, entry)
		}
		if p.chance(20) {
			entry["table"] = "app.outb*"
		}
	}
	o.topics = []string{p.name + ".event.paid", p.name + ".event.sent"}
	if entry["topic"] = p.name + ".event.{type}"; p.chance(25) {
		delete(entry, "topic")
		entry["route"] = section{"by": "type", "regex": "(.+)", "replacement": p.name + ".event.$1"}
	}
	for _, option := range []section{
		{"key": "k-{aggregate_id}"}, {"json-key": true}, {"null-payload": "null"},
		pick(p.dice, section{"format": "envelope"}, section{"raw": true}, section{"json-strings": true},
			section{"format": "cloudevents", "cloudevents": pick(p.dice, "binary", "structured")}),
	} {
		onlyJSON := option["json-key"] != nil || option["json-strings"] != nil
		if p.chance(35) && (!onlyJSON || p.format.Value == "json") {
			for key, value := range option {
				entry[key] = value
			}
		}
	}
	p.outbox, p.config["outbox"] = o, []section{entry}
}

func (o *outbox) layOut(layout int, entry section) {
	const standard = `(id bigserial, event_id uuid NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL,
		payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now(), `
	o.insert = "INSERT INTO app.outbox (event_id, aggregate_id, event_type, payload) " +
		"SELECT uuid, aggregate, kind, payload FROM e"
	o.pending, o.key, o.layout = "published_at IS NULL", "aggregate_id", layout
	o.id = risingUUID
	switch layout {
	case timeMarked:
		o.create = standard + `published_at timestamptz, meta jsonb DEFAULT '{"tenant": "7"}', PRIMARY KEY (id))`
		entry["headers"], entry["headers-from"] = []string{"created_at:written"}, "meta"
	case statusMarked:
		o.create, o.pending = standard+"status smallint NOT NULL DEFAULT 0, PRIMARY KEY (id))", "status = 0"
		entry["published"] = map[string]any{"column": "status", "value": 1}
	case otherNames: // and rows that are no events
		o.create = `(n bigserial PRIMARY KEY, body json, queue text, state text DEFAULT 'NEW', "Who" text)`
		o.insert = `INSERT INTO app.outbox (body, queue, "Who") SELECT json_build_object('uuid', uuid, 'data', payload),
			q, aggregate FROM e, unnest(ARRAY[kind, 'internal']) q`
		o.where = "queue <> 'internal'"
		o.pending, o.key = "state = 'NEW' AND "+o.where, `"Who"`
		entry["columns"] = section{"id": "body->uuid", "payload": "body->data", "type": "queue", "aggregate_id": "Who"}
		entry["published"] = section{"column": "state", "value": "SENT", "also": []string{"SKIPPED"}}
		entry["where"] = section{"queue": "!internal"}
	case hashPartitioned:
		o.create = standard + `published_at timestamptz, PRIMARY KEY (id)) PARTITION BY HASH (id);
			CREATE TABLE app.box0 PARTITION OF app.outbox FOR VALUES WITH (MODULUS 2, REMAINDER 0);
			CREATE TABLE app.box1 PARTITION OF app.outbox FOR VALUES WITH (MODULUS 2, REMAINDER 1)`
	case risingUUIDs, randomUUIDs: // Debezium's table
		if layout == randomUUIDs {
			o.id = randomUUID
		}
		o.key = "aggregateid"
		o.create = "(id uuid PRIMARY KEY, aggregatetype text, aggregateid text, type text, payload jsonb)"
		o.insert = "INSERT INTO app.outbox SELECT " + o.id + ", 'order', aggregate, kind, payload FROM e"
		o.pending, o.markless, entry["snapshot"] = "", true, "all"
	case pooledIDs: // Hibernate's: the application fills each column, and nothing links the sequence to the table
		o.create = `(id bigint PRIMARY KEY, aggregate_id varchar(255) NOT NULL, event_type varchar(255) NOT NULL,
			payload jsonb NOT NULL, created_at timestamptz NOT NULL, published_at timestamptz);
			CREATE SEQUENCE IF NOT EXISTS app.outbox_seq START 50 INCREMENT 50`
		o.insert = "INSERT INTO app.outbox (id, aggregate_id, event_type, payload, created_at) " +
			"SELECT oracle.pooled_id(n), aggregate, kind, payload, clock_timestamp() FROM e"
		o.id = "(SELECT id FROM oracle.pooled_ids WHERE stamp = n)"
	case messageOutbox:
		o.insert = `SELECT pg_logical_emit_message(true, 'outbox', json_build_object('event_id', uuid,
			'event_type', kind, 'aggregate_id', aggregate, 'payload', payload)::text) FROM e`
		o.table, o.pending, o.Since, entry["message-prefix"] = "", "", math.MaxInt64, "outbox"
		delete(entry, "table")
		return
	}
	o.create = strings.Join([]string{"CREATE TABLE app.outbox", o.create, ";"}, " ")
}

func (p *plan) drawAfter(o *outbox, entry section) {
	after := pick(p.dice, "keep", "mark", "mark", "delete")
	if o.layout == randomUUIDs && after == "mark" { // most teams keep the rows of that table
		after = "keep"
	}
	if p.polling && after == "keep" || o.pending == "" && after == "mark" {
		after = "delete"
	}
	switch entry["after"] = after; {
	case after == "keep":
		o.pending = ""
	case o.pending == "":
		o.pending = "true"
	}
	if !p.polling && (p.chance(15) || p.get("snapshot.mode", "") == "never") {
		entry["snapshot"], o.Since, o.pending = "none", math.MaxInt64, ""
	}
	o.recoverable = o.pending != "" && !o.markless
}
