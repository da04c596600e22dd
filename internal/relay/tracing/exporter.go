package tracing

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"strings"

	"github.com/go-logr/logr"
	"github.com/go-logr/logr/funcr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
)

// setting returns a variable of the OTLP exporter. The one for traces takes precedence.
func setting(name string) string {
	return cmp.Or(os.Getenv("OTEL_EXPORTER_OTLP_TRACES_"+name), os.Getenv("OTEL_EXPORTER_OTLP_"+name))
}

// protocolSetting returns the protocol to use, and whether a value was ignored. OpenTelemetry's specification treats an
// unknown value as unset.
func protocolSetting() (protocol string, ignored bool) {
	for _, name := range []string{"OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL"} {
		value := strings.ToLower(os.Getenv(name))
		if value == "grpc" || value == "http/protobuf" {
			return value, ignored
		}
		ignored = ignored || value != ""
	}
	return "http/protobuf", ignored
}

// endpoint returns the collector's URL. The exporters would accept any text, expect TLS on localhost, and let
// OTEL_EXPORTER_OTLP_INSECURE turn TLS off for an https URL.
func endpoint(grpc bool) (*url.URL, error) {
	address := cmp.Or(setting("ENDPOINT"), "http://localhost:4318")
	if grpc {
		address = cmp.Or(setting("ENDPOINT"), "http://localhost:4317")
		if bare := !strings.Contains(address, "://"); bare && strings.EqualFold(setting("INSECURE"), "true") {
			address = "http://" + address
		} else if bare {
			address = "https://" + address
		}
	}
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return nil, errors.New("OTEL_EXPORTER_OTLP_ENDPOINT must be a URL such as http://collector:4318")
	}
	if u.User != nil || u.RawQuery != "" { // the exporters would silently drop them
		return nil, errors.New("OTEL_EXPORTER_OTLP_ENDPOINT must have no user and no query; " +
			"put credentials into OTEL_EXPORTER_OTLP_HEADERS")
	}
	if grpc || os.Getenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") != "" {
		return u, nil
	}
	return u.JoinPath("v1/traces"), nil
}

// newExporter returns an exporter that has read its other settings from the environment. After an invalid variable, an
// exporter only logs, and goes on with a default. So what it logs becomes the error.
func newExporter(ctx context.Context, grpc bool, collector *url.URL) (*otlptrace.Exporter, error) {
	var invalid error
	otel.SetLogger(messagesOnly(func(message string) {
		if message != "parse url" { // endpoint has checked it, and also accepts 10.0.0.1:4317 for gRPC
			invalid = fmt.Errorf("an OTEL_EXPORTER_OTLP_* variable is invalid: cannot %s", message)
		}
	}))
	var client otlptrace.Client
	if grpc {
		client = otlptracegrpc.NewClient(otlptracegrpc.WithEndpointURL(collector.String()))
	} else {
		client = otlptracehttp.NewClient(otlptracehttp.WithEndpointURL(collector.String()),
			otlptracehttp.WithEncoding(otlptracehttp.EncodingProtobuf))
	}
	otel.SetLogger(messagesOnly(func(message string) { otel.Handle(errors.New(message)) }))
	if invalid != nil {
		return nil, invalid
	}
	exporter, err := otlptrace.New(ctx, client)
	if err != nil {
		return nil, fmt.Errorf("start the trace exporter: %w", err)
	}
	return exporter, nil
}

// messagesOnly returns a logger for OpenTelemetry that reports the constant message of each error. It drops the fields,
// because they quote the variables, and a malformed header may be a secret.
func messagesOnly(report func(message string)) logr.Logger {
	return funcr.NewJSON(func(line string) {
		var entry struct{ Msg string }
		if json.Unmarshal([]byte(line), &entry) != nil {
			entry.Msg = "read OpenTelemetry's log"
		}
		report(entry.Msg)
	}, funcr.Options{})
}
