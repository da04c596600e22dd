//go:build debezium

package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/dev/debeziumserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// Either migrate names a problem, or the records are equal. A table that a problem names is taken out of the file, so
// that the others are still compared. Both connectors read the same WAL from a slot each, and write to a Kafka each.
func TestDebeziumAndItsTranslationSendTheSameRecords(t *testing.T) {
	t.Parallel()
	t.Logf("-debezium-seed %d", *debeziumSeed)
	pg := harness.Postgres(t, harness.Dedicated())
	theirs, ours := harness.Kafka(t, harness.FakeOption(debeziumserver.FakeOption())), harness.Kafka(t)
	pg.Exec(mustText(t, "schema.sql") + mustText(t, "rows.sql"))
	changes := createGeneratedTables(pg)
	var translated []*translatedFile
	for i, file := range generateConnectors(*debeziumSeed) {
		f := &translatedFile{connectorFile: file}
		f.handover = &handover{T: t, pg: pg, kafka: ours, dir: t.TempDir(), name: fmt.Sprintf("%sx%02d", ours.Unique(), i)}
		if f.translate() {
			translated = append(translated, f)
		}
	}
	for _, statement := range append(changes, "SELECT pg_logical_emit_message(true, 'end', '')") {
		pg.Exec(statement)
	}
	w := debeziumserver.Start(t, debeziumserver.Options{Brokers: theirs.Brokers()})
	for _, f := range translated {
		f.connector["slot.name"] = f.name + "_theirs"
		theirs.CreateTopic(t, f.name+".message", 3)
		w.Add(f.name, f.connector)
	}
	for _, f := range translated {
		w.Wait("the last message", func() bool {
			return w.Running(f.name) && len(theirs.Committed(t, f.name+".message")) > 0
		})
	}
	w.Stop()
	for _, f := range translated {
		t.Run(f.about, func(t *testing.T) {
			f.T = t
			f.catchUp()
			want, got := f.records(theirs), f.records(ours)
			t.Logf("%d records", len(want))
			if diff := cmp.Diff(want, got); diff != "" || len(want) < 2 {
				t.Errorf("%s\n%s\n-debezium +walrelay:\n%s", f.read("shop.json"), f.read("shop.yaml"), diff)
			}
		})
	}
}

type translatedFile struct {
	connectorFile
	*handover
}

// translate runs step 1 until it names no more tables. It returns false if a problem is left.
func (f *translatedFile) translate() bool {
	f.pg.Exec("SELECT pg_create_logical_replication_slot(unnest(ARRAY[$1, $1 || '_theirs']), 'pgoutput')", f.name)
	f.connector = debeziumserver.Source(f, f.name, f.pg.DSN(), map[string]string{
		"publication.name": "everything", "snapshot.mode": "no_data", "poll.interval.ms": "50",
	})
	for name, value := range f.settings {
		if value != "" {
			f.connector[name] = strings.ReplaceAll(value, "NAME", f.name)
		}
	}
	table, refused := regexp.MustCompile(`\b(typed|shop(_\d)?)\.[\pL\w]+`), map[string]bool{}
	for {
		text, err := json.Marshal(f.connector)
		f.must(err)
		f.write("shop.json", string(text))
		p := harness.Start(f, nil, "migrate", "debezium", "--connector", f.path("shop.json"), "--out", f.path("shop.yaml"),
			"--brokers", strings.Join(f.kafka.Brokers(), ","))
		if p.Wait(3*time.Minute) == 0 {
			f.Logf("%s: without %s", f.about, f.connector["table.exclude.list"])
			return true
		}
		before := len(refused)
		for _, problem := range regexp.MustCompile(`(?m)^problem .*`).FindAllString(f.expect(p, 3, "problem"), -1) {
			for _, name := range table.FindAllString(problem, -1) {
				refused[name] = true
			}
		}
		if stuck := len(refused) == before; stuck || refused[f.needs] {
			if f.needs != "" {
				f.Errorf("%s: %s is refused:\n%s\n%s", f.about, f.needs, text, p.Stdout())
			}
			return false
		}
		f.connector["table.exclude.list"] = strings.Join(slices.Sorted(maps.Keys(refused)), ",")
	}
}

// records returns the file's records as text, by topic and key. It leaves out what the reference lists as
// differences in metadata.
func (f *translatedFile) records(kafka *harness.Cluster) (lines []string) {
	topics, err := kadm.NewClient(kafka.Client(f)).ListTopics(f.Context())
	f.must(err)
	isJSON := strings.HasSuffix(f.connector["value.converter"], "JsonConverter")
	byKey := map[string][]string{}
	for _, topic := range topics.Names() {
		if !strings.HasPrefix(topic, f.name) || topic == f.name+".message" {
			continue
		}
		for _, r := range kafka.Committed(f, topic) {
			value := quoted(r.Value)
			if isJSON && r.Value != nil {
				value = f.withoutTimes(r.Value)
			}
			for _, h := range r.Headers {
				if h.Key == "__debezium.context.runId" {
					h.Value = nil
				}
				if h.Key != "position" && h.Key != "source-table" {
					value += " " + h.Key + "=" + quoted(h.Value)
				}
			}
			key := fmt.Sprintf("%s/%d %s ", topic[len(f.name):], r.Partition, r.Key)
			if r.Key == nil { // Debezium picks any partition
				key = topic[len(f.name):] + " without a key " + value
			}
			byKey[key] = append(byKey[key], key+value)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(byKey)) {
		lines = append(lines, byKey[key]...)
	}
	return lines
}

func quoted(b []byte) string {
	if b == nil {
		return "nil"
	}
	return "'" + string(b) + "'"
}

func (f *translatedFile) withoutTimes(text []byte) string {
	var v any
	mustJSON(f.T, string(text), &v)
	if envelope, _ := payload(v); envelope["source"] != nil {
		for _, name := range []string{"ts_ms", "ts_us", "ts_ns"} {
			dropNumber(envelope, name)
		}
		source, _ := envelope["source"].(object)
		delete(source, "sequence")
	}
	text, err := json.Marshal(v)
	f.must(err)
	return string(text)
}
