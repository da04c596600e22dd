package tracing

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/walrelay/walrelay/router"
)

const (
	// maxEvents limits the traced events of a batch. A backlog would waste time on spans that the queue drops.
	maxEvents    = 1000
	flushTimeout = 2 * time.Second
)

// Tracer turns deliveries into spans.
type Tracer struct {
	provider *sdktrace.TracerProvider
	tracer   trace.Tracer
}

// New returns nil unless the environment turns tracing on. It does not connect.
func New(ctx context.Context, connector, version string, log zerolog.Logger) (*Tracer, error) {
	switch exporters := strings.ToLower(os.Getenv("OTEL_TRACES_EXPORTER")); {
	case strings.EqualFold(os.Getenv("OTEL_SDK_DISABLED"), "true"), exporters == "none",
		exporters == "" && setting("ENDPOINT") == "":
		return nil, nil
	case exporters != "" && !slices.Contains(strings.Split(exporters, ","), "otlp"):
		return nil, fmt.Errorf("OTEL_TRACES_EXPORTER is %q: use otlp or none", exporters)
	}
	protocol, ignored := protocolSetting()
	if ignored {
		log.Warn().Str("using", protocol).Msg("OTEL_EXPORTER_OTLP_PROTOCOL is ignored; write http/protobuf or grpc")
	}
	collector, err := endpoint(protocol == "grpc")
	if err != nil {
		return nil, err
	}
	service, err := resource.New(ctx, resource.WithTelemetrySDK(), resource.WithHost(), resource.WithAttributes(
		attribute.String("service.name", "walrelay"), attribute.String("service.version", version),
		attribute.String("walrelay.connector", connector)), resource.WithFromEnv())
	if err != nil {
		return nil, fmt.Errorf("read OTEL_RESOURCE_ATTRIBUTES: %w", err)
	}
	exporter, err := newExporter(ctx, protocol == "grpc", collector)
	if err != nil {
		return nil, err
	}
	limit := zerolog.BurstSampler{Burst: 1, Period: time.Minute} // safe for concurrent use
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) {
		if limit.Sample(zerolog.WarnLevel) {
			// The URL's path may contain a key, and the error may quote a whole page.
			text := fmt.Sprintf("%.500s", strings.ReplaceAll(err.Error(), collector.String(), collector.Host))
			log.Warn().Str("error", text).Str("hint", "check the collector and the OTEL_* variables").
				Msg("cannot export traces; delivery is not affected")
		}
	}))
	provider := sdktrace.NewTracerProvider(sdktrace.WithBatcher(exporter), sdktrace.WithResource(service))
	return &Tracer{provider, provider.Tracer("github.com/walrelay/walrelay")}, nil
}

// Close exports the remaining spans, for at most flushTimeout.
func (t *Tracer) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	if err := t.provider.Shutdown(ctx); err != nil {
		otel.Handle(err)
	}
}

// Delivery records an attempt to deliver b that has just ended. The batch gets a span with links to the traces of its
// events. Each of those traces gets a span that links back.
func (t *Tracer) Delivery(b *router.Batch, began time.Time, err error) {
	if len(b.Prefix()) == 0 {
		return
	}
	ended := trace.WithTimestamp(time.Now())
	record := func(parent trace.SpanContext, name string, links []trace.Link, more ...attribute.KeyValue) trace.Link {
		_, span := t.tracer.Start(trace.ContextWithSpanContext(context.Background(), parent), name,
			trace.WithTimestamp(began), trace.WithSpanKind(trace.SpanKindProducer), trace.WithLinks(links...),
			trace.WithAttributes(append(more, attribute.String("messaging.system", "kafka"),
				attribute.String("messaging.operation.name", "send"),
				attribute.String("messaging.operation.type", "send"))...))
		if err != nil {
			span.SetStatus(codes.Error, "delivery failed; see the log of walrelay")
		}
		span.End(ended)
		return trace.Link{SpanContext: span.SpanContext()}
	}
	events, topics := sampledEvents(b)
	facts := []attribute.KeyValue{attribute.Int("messaging.batch.message_count", len(b.Prefix()))}
	if p := b.Position(); p.LSN != 0 { // polling has none
		facts = append(facts, attribute.Stringer("walrelay.position", p))
	}
	batch := record(trace.SpanContext{}, "send", events, facts...)
	for i, e := range events {
		record(e.SpanContext, "send "+topics[i], []trace.Link{batch},
			attribute.String("messaging.destination.name", topics[i]))
	}
}

// sampledEvents returns the trace context and the topic of the records whose traces the application has sampled.
func sampledEvents(b *router.Batch) (events []trace.Link, topics []string) {
	for i := 0; i < len(b.Prefix()) && len(events) < maxEvents; i++ {
		r := &b.Prefix()[i]
		parent, state := structuredParent(b.Value(r)), []byte(nil)
		for h, end := r.Headers(); h < end; h++ {
			switch name, value := b.Header(h); name {
			case "traceparent", "ce_traceparent":
				parent = value
			case "tracestate", "ce_tracestate":
				state = value
			}
		}
		if len(parent) == 0 {
			continue
		}
		link := trace.LinkFromContext(propagation.TraceContext{}.Extract(context.Background(),
			propagation.MapCarrier{"traceparent": string(parent), "tracestate": string(state)}))
		if link.SpanContext.IsSampled() {
			events, topics = append(events, link), append(topics, r.Topic().Name)
		}
	}
	return events, topics
}

// structuredParent returns the traceparent of a CloudEvent in structured mode. Its attributes precede its data.
func structuredParent(value []byte) []byte {
	if !bytes.HasPrefix(value, []byte(`{"specversion":`)) {
		return nil
	}
	value, _, _ = bytes.Cut(value, []byte(`,"data`))
	_, value, _ = bytes.Cut(value, []byte(`,"traceparent":"`))
	value, _, _ = bytes.Cut(value, []byte(`"`))
	return value
}
