package tracing

import (
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/rs/zerolog"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/router/outbox"
)

const parent = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-0" // and 1 if sampled

// start replaces the OTEL_* variables. A name with a leading underscore belongs to the OTLP exporter.
func start(t *testing.T, variables ...string) (*Tracer, error) {
	for _, v := range os.Environ() {
		if name, _, _ := strings.Cut(v, "="); strings.HasPrefix(name, "OTEL_") {
			t.Setenv(name, "")
		}
	}
	for _, v := range variables {
		name, value, _ := strings.Cut(v, "=")
		if name[0] == '_' {
			name = "EXPORTER_OTLP" + name
		}
		t.Setenv("OTEL_"+name, value)
	}
	return New(t.Context(), "shop", "v1", zerolog.Nop())
}

type anyTopic struct{}

func (anyTopic) Lookup(name string) *router.Topic {
	return &router.Topic{Name: name, Partitions: 1, MaxMessageBytes: 1 << 20}
}

// events returns a batch with a sampled, an unsampled and an invalid traceparent.
func events(t testing.TB, format, mode string) *router.Batch {
	r, err := router.NewRouter(router.Options{
		Name: "shop", Tables: func(string, string) bool { return false },
		Outbox: []outbox.Options{{Schema: "public", Table: "outbox", Topic: "paid", Format: format, CloudEvents: mode}},
	}, anyTopic{})
	if err != nil || r.Guard() != nil {
		t.Fatal(err)
	}
	rel := &replication.Relation{OID: 16384, Schema: "public", Name: "outbox"}
	for _, name := range []string{"id", "aggregate_id", "event_type", "payload", "traceparent"} {
		rel.Columns = append(rel.Columns, replication.Column{Name: name, TypeOID: pgtype.TextOID})
	}
	b := router.NewBatch(router.Limits{Bytes: 1 << 20, Records: 10})
	for _, traceparent := range []string{parent + "1", parent + "0", "private"} {
		c := &replication.Change{Op: replication.OpCreate, Relation: rel, Txn: &replication.Transaction{CommitLSN: 1}}
		for _, text := range []string{"private", "private", "private", `"private"`, traceparent} {
			c.New = append(c.New, replication.Value{Kind: replication.ValueText, Text: []byte(text)})
		}
		if err := r.Route(c, b); err != nil {
			t.Fatal(err)
		}
	}
	b.Advance(checkpoint.Position{LSN: 2}, true)
	return b
}

func TestTracingIsOffUnlessConfiguredCorrectly(t *testing.T) {
	for variables, want := range map[string]string{
		"SERVICE_NAME=x":                          "<nil>",
		"_ENDPOINT=http://c SDK_DISABLED=TRUE":    "<nil>",
		"_ENDPOINT=http://c TRACES_EXPORTER=none": "<nil>",
		"TRACES_EXPORTER=zipkin":                  "use otlp",
		"_ENDPOINT=private":                       "must be a URL",
		"_ENDPOINT=http://c _HEADERS=private":     "name=value",
		"_ENDPOINT=http://c _CERTIFICATE=doc.go":  "contains no PEM certificate",
	} {
		tracer, err := start(t, strings.Fields(variables)...)
		if text := fmt.Sprint(err); tracer != nil || !strings.Contains(text, want) || strings.Contains(text, "private") {
			t.Errorf("%s: %v, %v", variables, tracer, err)
		}
	}
}

func TestCloudEventsAreLinkedInBothModes(t *testing.T) {
	for _, mode := range []string{"binary", "structured"} {
		if links, _ := sampledEvents(events(t, "cloudevents", mode)); len(links) != 1 {
			t.Errorf("%s: %v", mode, links)
		}
	}
}

func TestABatchAndItsEventsAreLinked(t *testing.T) {
	for protocol, path := range map[string]string{
		"http/protobuf": "/v1/traces", "grpc": "/opentelemetry.proto.collector.trace.v1.TraceService/Export",
	} {
		bodies := make(chan []byte, 2)
		collector := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if protocol == "grpc" {
				_, _ = io.CopyN(io.Discard, r.Body, 5)
				w.Header().Set("Grpc-Status", "0")
			}
			z, err := gzip.NewReader(r.Body)
			if err != nil || r.URL.Path != path || r.Header.Get("Key") != "a b=" || r.UserAgent() != "walrelay/v1" {
				w.WriteHeader(http.StatusBadRequest)
				return
			}
			body, _ := io.ReadAll(z)
			bodies <- body
		}))
		collector.Config.Protocols = &http.Protocols{}
		collector.Config.Protocols.SetHTTP1(protocol != "grpc")
		collector.Config.Protocols.SetUnencryptedHTTP2(true)
		collector.Start()
		tracer, err := start(t, "_ENDPOINT="+collector.URL, "_PROTOCOL="+protocol, "_TRACES_HEADERS=key=a%20b=",
			"_COMPRESSION=gzip", "SERVICE_NAME=mine", "_TIMEOUT=0", "BSP_EXPORT_TIMEOUT=0", "BSP_SCHEDULE_DELAY=9000000")
		if err != nil {
			t.Fatal(err)
		}
		tracer.Delivery(events(t, "", ""), time.Now(), errors.New("private"))
		if err := tracer.provider.ForceFlush(t.Context()); err != nil {
			t.Fatal(err)
		}
		tracer.Close()
		collector.Close()
		var data tracepb.TracesData
		err = proto.Unmarshal(<-bodies, &data)
		if s := data.String(); err != nil || strings.Contains(s, "private") || !strings.Contains(s, "mine") {
			t.Fatal(s, err)
		}
		spans := data.ResourceSpans[0].ScopeSpans[0].Spans
		batch, event := spans[0], spans[1]
		if diff := cmp.Diff([]any{2, 1, parent, parent, batch.SpanId, "send paid", tracepb.Status_STATUS_CODE_ERROR}, []any{
			len(spans), len(batch.Links), fmt.Sprintf("00-%x-%x-0", batch.Links[0].TraceId, batch.Links[0].SpanId),
			fmt.Sprintf("00-%x-%x-0", event.TraceId, event.ParentSpanId), event.Links[0].SpanId, event.Name, event.Status.Code,
		}); diff != "" {
			t.Error(protocol, diff)
		}
	}
}

func TestAHangingCollectorDoesNotBlockDelivery(t *testing.T) {
	release := make(chan struct{})
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release }))
	defer collector.Close()
	tracer, err := start(t, "_ENDPOINT="+collector.URL, "_TIMEOUT=0", "BSP_EXPORT_TIMEOUT=0", "BSP_MAX_QUEUE_SIZE=4")
	if err != nil {
		t.Fatal(err)
	}
	for range 100 {
		tracer.Delivery(events(t, "", ""), time.Now(), nil)
	}
	close(release)
	tracer.Close()
}

func TestAMalformedHeaderIsNotQuoted(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_HEADERS", "Authorization: Basic private==")
	c, err := newClient("v1")
	if err == nil {
		err = c.UploadTraces(t.Context(), nil)
	}
	if err == nil || strings.Contains(err.Error(), "private") {
		t.Error(err)
	}
}

func TestAnUnknownProtocolIsIgnored(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "http/json")
	for general, grpc := range map[string]bool{"": false, "GRPC": true} {
		t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", general)
		if c, err := newClient("v1"); err != nil || c.grpc != grpc {
			t.Errorf("%q: %v", general, err)
		}
	}
}
