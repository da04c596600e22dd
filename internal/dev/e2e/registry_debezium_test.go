package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/twmb/avro"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/walrelay/walrelay/internal/dev/harness"
	wire "github.com/walrelay/walrelay/router/schema"
)

// avroTopic is a topic with its two schemas. testdata/avro/debezium.json has those of the real Debezium.
type avroTopic struct {
	Name       string
	Key, Value sr.SubjectSchema
	Records    []avroRecord
}

type avroRecord struct{ Key, Value []byte }

func failOn(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func avroFile(t *testing.T, name string) string {
	text, err := os.ReadFile("testdata/avro/" + name)
	failOn(t, err)
	return string(text)
}

func readAvroTopics(t *testing.T, kafka *harness.Cluster, url string) (topics []avroTopic) {
	client, err := sr.NewClient(sr.URLs(url))
	failOn(t, err)
	schemaOf := func(data []byte) (s sr.SubjectSchema) {
		s.ID, _ = wire.ID(data)
		s.Schema, err = client.SchemaByID(t.Context(), s.ID)
		failOn(t, err)
		return s
	}
	for _, table := range []string{"kinds", "required", "defaults", "odd-names"} {
		topic := avroTopic{Name: "avro.public." + table}
		for _, r := range kafka.WaitCommitted(t, topic.Name, 1) {
			topic.Records = append(topic.Records, avroRecord{r.Key, r.Value})
		}
		topic.Key, topic.Value = schemaOf(topic.Records[0].Key), schemaOf(topic.Records[0].Value)
		topics = append(topics, topic)
	}
	return topics
}

// content returns the parsed schemas, the key bytes, and the parts of the values that do not depend on the run.
func (a avroTopic) content(t *testing.T) (all []any) {
	failOn(t, json.Unmarshal([]byte("["+a.Key.Schema.Schema+","+a.Value.Schema.Schema+"]"), &all))
	for _, r := range a.Records {
		var value map[string]any
		if r.Value != nil {
			_, err := avro.MustParse(a.Value.Schema.Schema).Decode(r.Value[5:], &value)
			failOn(t, err)
		}
		all = append(all, r.Key, fmt.Sprint(value["op"], value["before"], value["after"]))
	}
	return all
}

func TestAvroIsThatOfDebezium(t *testing.T) {
	t.Parallel()
	var theirs []avroTopic
	failOn(t, json.Unmarshal([]byte(avroFile(t, "debezium.json")), &theirs))
	fake := fakeRegistry(t)
	for _, topic := range theirs {
		fake.SeedSchema(topic.Name+"-key", 1, topic.Key.ID, topic.Key.Schema)
	}
	compareAvro(t, theirs, fake.URL())
}

func compareAvro(t *testing.T, theirs []avroTopic, url string) {
	c := newScenarioWithOwnKafka(t).setRegistry(yamlMap{"url": url}).set(yamlMap{
		"format": yamlMap{"types": "debezium", "key": "avro", "value": "avro"},
		"topics": yamlMap{"prefix": "avro", "partitions": 1},
	})
	c.pg.Exec(avroFile(t, "schema.sql"))
	c.catchUp()
	c.pg.Exec(avroFile(t, "changes.sql"))
	c.catchUp()
	for i, ours := range readAvroTopics(t, c.kafka, url) {
		if diff := cmp.Diff(theirs[i].content(t), ours.content(t)); diff != "" {
			t.Errorf("%s (-Debezium +walrelay):\n%s", ours.Name, diff)
		}
	}
	c.start()
	c.expectOutput("verify", 4, "1 rows have values that their schema cannot express", "1 of 5 tables") // its NaN is null
}
