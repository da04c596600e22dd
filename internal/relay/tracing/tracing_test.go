package tracing

import (
	"compress/gzip"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5/pgtype"
	"github.com/rs/zerolog"
	"go.opentelemetry.io/otel"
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
	return startWithLog(t, io.Discard, variables...)
}

func startWithLog(t *testing.T, log io.Writer, variables ...string) (*Tracer, error) {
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
	return New(t.Context(), "shop", "v1", zerolog.New(log))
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
		"SERVICE_NAME=x":                                "<nil>",
		"_ENDPOINT=http://c SDK_DISABLED=TRUE":          "<nil>",
		"_ENDPOINT=http://c TRACES_EXPORTER=none":       "<nil>",
		"TRACES_EXPORTER=zipkin":                        "use otlp",
		"_ENDPOINT=private":                             "must be a URL",
		"_ENDPOINT=http://u:private@c":                  "no user",
		"_ENDPOINT=http://c?key=private":                "no query",
		"_ENDPOINT=http://c _TIMEOUT=10s":               "cannot parse duration",
		"_ENDPOINT=http://c _HEADERS=private":           "cannot parse headers",
		"_ENDPOINT=http://c _HEADERS=key:private==":     "cannot parse headers",
		"_ENDPOINT=http://c _HEADERS=key=%private":      "cannot escape header value",
		"_ENDPOINT=https://c _CERTIFICATE=doc.go":       "cannot create tls cert pool",
		"_ENDPOINT=c:1 _PROTOCOL=grpc _HEADERS=private": "cannot parse headers",
	} {
		var log strings.Builder
		tracer, err := startWithLog(t, &log, strings.Fields(variables)...)
		if text := fmt.Sprint(err, &log); tracer != nil || !strings.Contains(text, want) || strings.Contains(text, "private") {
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
				w.Header().Set("Content-Type", "application/grpc")
				w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
			}
			z, err := gzip.NewReader(r.Body)
			if err != nil || r.URL.Path != path || r.Header.Get("Key") != "a b=" {
				w.WriteHeader(http.StatusBadRequest)
				return
			}
			body, _ := io.ReadAll(z)
			bodies <- body
			if protocol == "grpc" {
				_, _ = w.Write(make([]byte, 5)) // an empty message
			}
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

func TestAStopDoesNotWaitForAHangingCollector(t *testing.T) {
	release := make(chan struct{})
	collector := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-release }))
	defer collector.Close()
	defer close(release)
	tracer, err := start(t, "_ENDPOINT="+collector.URL, "_TIMEOUT=0", "BSP_EXPORT_TIMEOUT=0")
	if err != nil {
		t.Fatal(err)
	}
	tracer.Delivery(events(t, "", ""), time.Now(), nil)
	tracer.Close()
}

// OpenTelemetry's own logger writes to the standard error that the process had at its start.
func TestAMalformedHeaderIsNotPrinted(t *testing.T) {
	if os.Getenv("TRACING_TEST_CHILD") != "" {
		_, err := start(t, "_ENDPOINT=http://c", "_TRACES_HEADERS=Authorization: Basic private==")
		fmt.Println(err)
		return
	}
	child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
	child.Env = append(os.Environ(), "TRACING_TEST_CHILD=1")
	out, err := child.CombinedOutput()
	if text := string(out); err != nil || strings.Contains(text, "private") || !strings.Contains(text, "parse headers") {
		t.Error(text, err)
	}
}

func TestAFailedExportIsLoggedWithoutThePath(t *testing.T) {
	collector := httptest.NewServer(http.NotFoundHandler())
	defer collector.Close()
	var log strings.Builder
	tracer, err := startWithLog(t, &log, "_ENDPOINT="+collector.URL+"/private", "BSP_SCHEDULE_DELAY=9000000")
	if err != nil {
		t.Fatal(err)
	}
	defer tracer.Close()
	tracer.Delivery(events(t, "", ""), time.Now(), nil)
	otel.Handle(tracer.provider.ForceFlush(t.Context()))
	if text := log.String(); !strings.Contains(text, "404 Not Found") || strings.Contains(text, "private") {
		t.Error(text)
	}
}

func TestAnHTTPSEndpointAlwaysGetsTLS(t *testing.T) {
	collector := httptest.NewTLSServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer collector.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: collector.Certificate().Raw})
	if err := os.WriteFile(ca, text, 0o600); err != nil {
		t.Fatal(err)
	}
	tracer, err := start(t, "_ENDPOINT="+collector.URL, "_CERTIFICATE="+ca, "_INSECURE=true", "BSP_SCHEDULE_DELAY=9000000")
	if err != nil {
		t.Fatal(err)
	}
	defer tracer.Close()
	tracer.Delivery(events(t, "", ""), time.Now(), nil)
	if err := tracer.provider.ForceFlush(t.Context()); err != nil {
		t.Error(err)
	}
}

// No span is recorded, so nothing connects.
func TestTheCollectorsAddress(t *testing.T) {
	for variables, want := range map[string]string{
		"TRACES_EXPORTER=otlp":                                   "http://localhost:4318/v1/traces",
		"TRACES_EXPORTER=otlp _PROTOCOL=grpc":                    "http://localhost:4317",
		"_ENDPOINT=https://c/otlp":                               "https://c/otlp/v1/traces",
		"_ENDPOINT=http://c _TRACES_ENDPOINT=http://d/spans":     "http://d/spans",
		"_ENDPOINT=c:4317 _PROTOCOL=grpc":                        "https://c:4317",
		"_ENDPOINT=127.0.0.1:4317 _PROTOCOL=grpc _INSECURE=true": "http://127.0.0.1:4317",
	} {
		tracer, err := start(t, strings.Fields(variables)...)
		if err != nil {
			t.Fatalf("%s: %v", variables, err)
		}
		tracer.Close()
		if got, err := endpoint(strings.Contains(variables, "grpc")); err != nil || got.String() != want {
			t.Errorf("%s: %v, %v", variables, got, err)
		}
	}
}

func TestAnUnknownProtocolIsIgnored(t *testing.T) {
	t.Setenv("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "http/json")
	for general, want := range map[string]string{"": "http/protobuf", "GRPC": "grpc"} {
		t.Setenv("OTEL_EXPORTER_OTLP_PROTOCOL", general)
		if got, ignored := protocolSetting(); got != want || !ignored {
			t.Errorf("%q: %s, ignored: %t", general, got, ignored)
		}
	}
}
