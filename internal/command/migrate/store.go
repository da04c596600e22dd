package migrate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
)

// Offsets is where Kafka Connect keeps a connector's offset.
type Offsets struct {
	// Source is the URL of Connect's REST API, file:PATH or topic:NAME. A bare name is a file if one exists.
	Source    string
	Connector Connector
	Kafka     kafka.ClientOptions
}

// Stored is an offset, with the means to replace it.
type Stored struct {
	Offset
	replace func(ctx context.Context, value []byte) error
}

// Load reads the connector's offset.
func (s Offsets) Load(ctx context.Context) (stored Stored, err error) {
	var found map[string]entry
	kind, name, _ := strings.Cut(s.Source, ":")
	switch info, statErr := os.Stat(s.Source); {
	case kind == "http" || kind == "https":
		found, err = s.loadREST(ctx)
	case kind == "file":
		found, err = s.loadFile(name)
	case kind == "topic":
		found, err = s.loadTopic(ctx, name)
	case statErr == nil && !info.IsDir() || strings.Contains(s.Source, "/"):
		found, err = s.loadFile(s.Source)
	default:
		found, err = s.loadTopic(ctx, s.Source)
	}
	if err != nil {
		return stored, fmt.Errorf("read Debezium's offset: %w", err)
	}
	for _, e := range found {
		stored.replace = e.replace
		if err := json.Unmarshal(payload(e.value), &stored.Offset); err != nil {
			return stored, fmt.Errorf("parse Debezium's offset: %w", err)
		}
	}
	if len(found) != 1 || stored.LSN == 0 {
		return stored, &checkpoint.Refusal{
			What: fmt.Sprintf("--offsets has %d entries for connector %q with topic prefix %q; want one with an LSN",
				len(found), s.Connector["name"], s.Connector["topic.prefix"]),
			Remedy: "check --offsets and the connector's name; if Debezium has never stored an offset, " +
				"omit --offsets, and set snapshot.mode: initial in the file",
		}
	}
	return stored, nil
}

type entry struct {
	value   []byte
	replace func(ctx context.Context, value []byte) error
}

// payload removes the envelope that older workers put around keys and values.
func payload(text []byte) []byte {
	var envelope struct{ Payload json.RawMessage }
	if json.Unmarshal(text, &envelope) == nil && envelope.Payload != nil {
		return envelope.Payload
	}
	return text
}

type partition struct {
	Server string `json:"server"`
}

// owns reports whether key is this connector's: ["NAME",{"server":"PREFIX"}].
func (s Offsets) owns(key []byte) bool {
	var name string
	var p partition
	return json.Unmarshal(payload(key), &[]any{&name, &p}) == nil && p.Server == s.Connector["topic.prefix"] &&
		(name == s.Connector["name"] || s.Connector["name"] == "")
}

func (s Offsets) loadTopic(ctx context.Context, topic string) (map[string]entry, error) {
	if own := s.Connector["offsets.storage.topic"]; own != "" && own != topic {
		return nil, fmt.Errorf("the connector has its own offsets topic; pass --offsets topic:%s", own)
	}
	client, err := kafka.NewAdminClient(s.Kafka)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	found := map[string]entry{}
	err = readTopics(ctx, client, 0, func(r *kgo.Record) {
		if delete(found, string(r.Key)); r.Value == nil || !s.owns(r.Key) {
			return
		}
		found[string(r.Key)] = entry{r.Value, func(ctx context.Context, value []byte) error {
			return s.produce(ctx, &kgo.Record{Topic: topic, Partition: r.Partition, Key: r.Key, Value: value})
		}}
	}, topic)
	if err != nil {
		return nil, fmt.Errorf("topic %s: %w; check the brokers and the worker's offset.storage.topic", topic, err)
	}
	return found, nil
}

func (s Offsets) produce(ctx context.Context, r *kgo.Record) error {
	client, err := kgo.NewClient(append(s.Kafka.Opts(), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.RecordDeliveryTimeout(time.Minute))...)
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute) // the client's limit does not end a request that it has sent
	defer cancel()
	return kafka.Produce(ctx, client, r)
}

// restOffsets is the body of GET and PATCH /connectors/NAME/offsets.
type restOffsets struct {
	Offsets []restOffset `json:"offsets"`
}

type restOffset struct {
	Partition partition       `json:"partition"`
	Offset    json.RawMessage `json:"offset"`
}

func (s Offsets) loadREST(ctx context.Context) (map[string]entry, error) {
	var status struct {
		Connector struct{ State string }
		Tasks     []any
	}
	if err := s.request(ctx, http.MethodGet, "status", nil, &status); err != nil {
		return nil, err
	}
	if status.Connector.State != "STOPPED" || len(status.Tasks) > 0 {
		return nil, &checkpoint.Refusal{
			What:   fmt.Sprintf("the connector is %s and has %d tasks", status.Connector.State, len(status.Tasks)),
			Remedy: "stop it with PUT /connectors/NAME/stop, wait until its task is gone, and run this command again",
		}
	}
	var all restOffsets
	err := s.request(ctx, http.MethodGet, "offsets", nil, &all)
	return s.restEntries(all, func(ctx context.Context, body []byte) error {
		return s.request(ctx, http.MethodPatch, "offsets", body, new(any))
	}), err
}

func (s Offsets) restEntries(all restOffsets, write func(context.Context, []byte) error) map[string]entry {
	found := map[string]entry{}
	for i, o := range all.Offsets {
		if o.Partition.Server != s.Connector["topic.prefix"] {
			continue
		}
		found[o.Partition.Server] = entry{o.Offset, func(ctx context.Context, value []byte) error {
			all.Offsets[i].Offset = value
			body, err := json.Marshal(all)
			if err != nil {
				return err
			}
			return write(ctx, body)
		}}
	}
	return found
}

func (s Offsets) request(ctx context.Context, method, resource string, body []byte, result any) error {
	path := "/connectors/" + url.PathEscape(s.Connector["name"]) + "/" + resource
	address := strings.TrimRight(s.Source, "/") + path
	request, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(body))
	if err != nil {
		return errors.New("--offsets is not a valid URL") // the cause would quote its password
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := (&http.Client{Timeout: 2 * time.Minute}).Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %s; see the worker's log, or pass the offsets topic or file instead",
			method, path, response.Status)
	}
	return json.NewDecoder(io.LimitReader(response.Body, 1<<20)).Decode(result)
}
