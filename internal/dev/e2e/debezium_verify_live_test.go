//go:build debezium

package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/debeziumserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/kafka/fold"
)

// spelledTables have the values that Java spells differently. The row 0 of spelled has large ones.
const spelledTables = `
CREATE EXTENSION hstore; CREATE DOMAIN ratio AS real;
CREATE TABLE spelled (id int PRIMARY KEY, d float8, r real, ds float8[], rs real[], dom ratio, n numeric(20,10), p point,
  s text, ss text[], j jsonb, h hstore, b bytea, ns int[], at timestamptz);
CREATE TABLE float_key (d float8 PRIMARY KEY);
CREATE TABLE lost (id int PRIMARY KEY);
CREATE TABLE emptied (id int PRIMARY KEY);
CREATE FUNCTION fill(first int, last int) RETURNS void LANGUAGE sql AS $$
  INSERT INTO spelled SELECT i, x, x, ARRAY[x, NULL, -x], ARRAY[x, -x], x, i / 100000.0, point(x, i), s, ARRAY[s],
         jsonb_build_object(s, x), hstore(ARRAY['bb', 'a', s, 'zzz'], ARRAY[s, NULL, '1', '<']), '\x00', ARRAY[i],
         '2020-01-01'::timestamptz + i * interval '10 ms'
    FROM generate_series(first, last) i, LATERAL (SELECT sin(i) * 10 ^ (i % 60 - 30), '😀 é/"\' || chr(i % 200 + 1) || U&'\2028') v (x, s);
  INSERT INTO spelled (id, d, r) SELECT -first - i::int, x::float8, x::real
    FROM unnest('{NaN,Infinity,-Infinity,0,-0,1e23,1.4e-45,123456789}'::text[]) WITH ORDINALITY v (x, i);
  INSERT INTO float_key VALUES (first * 6.09e-9), (first * 1e7)$$;
SELECT fill(1, 500);
INSERT INTO spelled (id, s, ss, j, h, b, ns)
SELECT 0, string_agg(m, ''), array_agg(m), jsonb_agg(m), hstore(array_agg(m), array_agg(m)), string_agg(m, '')::bytea,
       array_agg(hashtext(m)) FROM (SELECT md5(i::text) FROM generate_series(1, 3000) i) v (m);
INSERT INTO lost SELECT generate_series(1, 10); INSERT INTO emptied VALUES (1)`

// waitDelivered waits until Debezium has sent all that is committed.
func (h *handover) waitDelivered(w *debeziumserver.Worker) {
	id := h.pg.Value("INSERT INTO t SELECT count(*) + 1 FROM t RETURNING id")
	w.Wait("the row "+id, func() bool {
		records := h.kafka.Committed(h, h.name+".public.t")
		return w.Running(h.name) && len(records) > 0 && strings.Contains(string(records[len(records)-1].Key), `"id":`+id+"}")
	})
}

// startDebezium returns once the connector streams.
func (h *handover) startDebezium(w *debeziumserver.Worker) {
	h.kafka.CreateTopic(h, h.name+".public.t", 1)
	h.offsets = w.URL()
	w.Add(h.name, h.connector)
	h.waitDelivered(w)
	h.waitSlot(true)
	h.waitDelivered(w)
}

// switchOver stops Debezium, and accepts what migrate has to say about its records.
func (h *handover) switchOver(w *debeziumserver.Worker) {
	h.waitDelivered(w)
	w.Request(http.MethodPut, "/connectors/"+h.name+"/stop", nil)
	w.Wait("the stop", func() bool {
		_, status := w.Request(http.MethodGet, "/connectors/"+h.name+"/status", nil)
		return strings.Contains(status, `"tasks":[]`)
	})
	h.waitSlot(false)
	first := harness.Start(h, nil, h.args()...)
	if first.Wait(snapshotTimeout) != 0 {
		problems := regexp.MustCompile(`--accept [\w.,]+`).FindString(first.Stdout() + first.Stderr())
		h.migrate(0, "took over", strings.Fields(problems)...)
	}
	h.catchUp()
}

// verified returns the result of verify for each table.
func (h *handover) verified(args ...string) map[string]string {
	p := h.start(append([]string{"verify", "-o", "json"}, args...)...)
	p.Wait(snapshotTimeout)
	var report verifyReport
	if err := json.Unmarshal([]byte(p.Stdout()), &report); err != nil {
		h.Fatalf("%v: %s", err, p.Stderr())
	}
	results := map[string]string{}
	for _, r := range report.Tables {
		result := r.Refused + r.Incomplete
		if r.Missing+r.Extra+r.Differing+r.Doubled+r.Disordered+r.Unreadable > 0 {
			result = fmt.Sprintf("missing %d, extra %d, differing %d, other %d", r.Missing, r.Extra, r.Differing,
				r.Doubled+r.Disordered+r.Unreadable)
			for _, d := range r.Found[:min(len(r.Found), 4)] {
				h.Logf("%s: %s %s %v\n table %.300s\n topic %.300s", r.Table, d.Kind, d.Key, d.Columns, d.Table, d.Topic)
			}
		}
		if result != "" {
			results[r.Table] = result
		}
	}
	return results
}

func TestDebeziumsRecordsAreVerifiedAfterASwitch(t *testing.T) {
	t.Parallel()
	kafka := harness.Kafka(t, harness.FakeOption(debeziumserver.FakeOption()))
	w := debeziumserver.Start(t, debeziumserver.Options{Brokers: kafka.Brokers()})
	const json = "org.apache.kafka.connect.json.JsonConverter"
	for _, c := range []struct {
		name, deletes string
		others        bool // schemas, and other modes for types
	}{
		{name: "envelope"},
		{name: "envelope with schemas", others: true},
		{name: "tombstone", deletes: "tombstone"},
		{name: "tombstone with schemas", deletes: "tombstone", others: true},
		{name: "delete-to-tombstone", deletes: "delete-to-tombstone"},
		{name: "rewrite", deletes: "rewrite"},
		{name: "rewrite-with-tombstone", deletes: "rewrite-with-tombstone"},
		{name: "drop", deletes: "drop"},
	} {
		t.Run(c.name, func(t *testing.T) {
			settings := map[string]string{}
			if c.others {
				settings = map[string]string{
					"key.converter": json, "key.converter.schemas.enable": "true", "decimal.handling.mode": "double",
					"value.converter": json, "value.converter.schemas.enable": "true", "hstore.handling.mode": "map",
				}
			}
			if c.deletes != "" {
				maps.Copy(settings, map[string]string{
					"transforms": "u", "transforms.u.type": "io.debezium.transforms.ExtractNewRecordState",
					"transforms.u.delete.tombstone.handling.mode": c.deletes, "transforms.u.add.fields": "op,source.ts_ms",
				})
			}
			h := newHandover(t, kafka, settings)
			h.pg.Exec(spelledTables)
			if c.deletes == "" {
				h.pg.Exec(`CREATE TABLE keyless AS SELECT d, r, s, h FROM spelled WHERE id > 0;
					ALTER TABLE keyless REPLICA IDENTITY FULL`)
			}
			h.startDebezium(w)
			h.pg.Exec(`SELECT fill(1001, 1500); UPDATE spelled SET d = 1e-5 WHERE id = 0;
				DELETE FROM spelled WHERE id % 100 = 7; UPDATE spelled SET id = 9000 WHERE id = 8; TRUNCATE emptied`)
			h.pg.Exec("ALTER PUBLICATION " + h.name + " SET (publish = 'insert')")
			h.pg.Exec("DELETE FROM lost WHERE id <= 7")
			h.pg.Exec("ALTER PUBLICATION " + h.name + " SET (publish = 'insert, update, delete, truncate')")
			h.switchOver(w)
			h.pg.Exec("SELECT fill(2001, 2100); UPDATE spelled SET r = 1e-5 WHERE id IN (0, 9); DELETE FROM spelled WHERE id = 10")
			if c.deletes == "" {
				h.pg.Exec("DELETE FROM keyless WHERE d < 0")
			}
			running := h.start("run")
			h.waitSlot(true)

			want := map[string]string{"public.emptied": string(fold.SkippedTruncate), "public.lost": string(fold.SkippedTruncate)}
			switch c.deletes {
			case "":
				want["public.lost"] = "missing 0, extra 7, differing 0, other 0"
			case "drop": // no delete is meant to be sent
				clear(want)
			}
			if got := h.verified(); !maps.Equal(got, want) {
				t.Fatalf("got %q, want %q", got, want)
			}
			if c.deletes == "" {
				delete(want, "public.lost")
			}
			if got := h.verified("--repair"); !maps.Equal(got, want) {
				t.Fatalf("with --repair: got %q, want %q", got, want)
			}
			if c.deletes == "drop" {
				return
			}

			// This is the remedy.
			running.Term()
			running.Wait(snapshotTimeout)
			h.waitSlot(false)
			h.write("shop.yaml", strings.Replace(h.read("shop.yaml"), "skip:\n    - truncate", "skip: []", 1))
			h.start("run")
			h.waitSlot(true)
			if got := h.verified("--repair"); len(got) > 0 {
				t.Errorf("without source.skip: %q", got)
			}
		})
	}
}

func TestDebeziumRunsBesideATrialAsDocumented(t *testing.T) {
	t.Parallel()
	h := newHandover(t, harness.Kafka(t, harness.FakeOption(debeziumserver.FakeOption())), map[string]string{
		"transforms": "o", "transforms.o.type": "io.debezium.transforms.outbox.EventRouter", "transforms.o.predicate": "p",
		"predicates": "p", "predicates.p.type": "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
		"predicates.p.pattern": `.*\.outbox`, "heartbeat.interval.ms": "500", "provide.transaction.metadata": "true",
	})
	h.pg.Exec(`CREATE TABLE outbox (id serial PRIMARY KEY, aggregatetype text NOT NULL, aggregateid text NOT NULL, payload jsonb)`)
	events := 0
	addEvent := func() {
		h.pg.Exec("INSERT INTO outbox (aggregatetype, aggregateid, payload) VALUES ('" + h.name + `', '😀', '{"a": "😀", "b": 1e-5}')`)
		events++
	}
	w := debeziumserver.Start(t, debeziumserver.Options{Brokers: h.kafka.Brokers()})
	h.startDebezium(w)
	addEvent()
	trial := "trial" + h.name // tests may share their servers
	local := strings.NewReplacer("http://connect:8083", w.URL(), "connectors/shop", "connectors/"+h.name,
		"trial.yaml", "trial.yaml", "trial.public.orders", trial+".public.t", "shop.public.orders", h.name+".public.t",
		"trial", trial)
	follow := func(b docBlock) string {
		cmd := exec.CommandContext(t.Context(), "bash", "-ec", `walrelay() { "$0" "$@"; };`+local.Replace(b.text), harness.Binary(t))
		cmd.Dir = h.dir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", b.at, err, out)
		}
		return string(out)
	}
	const publication = `SELECT (xmin, p, obj_description(oid, 'pg_publication'))::text FROM pg_publication p`
	before := h.pg.Value(publication)
	follow(docBlocks(t, "docs/debezium.md")[0])
	h.expect(h.start("verify"), 4, "has not run yet")

	steps := docBlocksFrom(t, "docs/debezium.md", "## Try walrelay beside Debezium")
	follow(steps[0])
	h.write("trial.yaml", h.read("trial.yaml")+`admin: {listen: ""}`)
	if out := follow(steps[1]); strings.Count(out, `"after":{"id":`) != 2 {
		t.Error("tail shows no record of each connector")
	}
	running := harness.Start(t, h.read("trial.yaml"), "run")
	addEvent()
	h.waitDelivered(w)
	h.kafka.WaitCommitted(t, trial+".outbox.event."+h.name, 1)
	h.kafka.WaitCommitted(t, trial+".__debezium-heartbeat."+h.name, 1)
	follow(steps[2])
	running.Term()
	running.Wait(snapshotTimeout)
	h.pg.WaitValue("0", `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE 'walrelay%'`)
	follow(steps[3])

	h.pg.WaitValue(h.name, "SELECT string_agg(slot_name, ' ') FROM pg_replication_slots WHERE database = current_database()")
	if after := h.pg.Value(publication); after != before {
		t.Errorf("the publication was %s, and is %s", before, after)
	}
	addEvent()
	h.waitDelivered(w)
	for _, topic := range []string{".public.t", ".transaction", "outbox.event.", "__debezium-heartbeat."} {
		if topic[0] == '.' {
			topic = h.name + topic
		} else {
			topic += h.name
		}
		for _, r := range h.kafka.Committed(t, topic) {
			if r.Attrs.IsTransactional() {
				t.Fatalf("the trial has written to %s", topic)
			}
		}
	}
	h.switchOver(w)
	h.start("run")
	h.waitSlot(true)
	if got, sent := h.verified(), len(h.kafka.Committed(t, "outbox.event."+h.name)); len(got) > 0 || sent != events {
		t.Errorf("after the switch, verify finds %q, and consumers have %d of %d events", got, sent, events)
	}
}
