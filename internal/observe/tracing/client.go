package tracing

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strings"
	"time"

	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"

	"github.com/walrelay/walrelay/internal/base/textfile"
)

// client is the transport of the OTLP exporter. Both official transports import all of grpc-go, although an export is
// a single POST request in either protocol.
type client struct {
	http       http.Client
	url        string
	header     http.Header
	grpc, gzip bool

	jitter    float64       // the largest random addition to a pause, as a share of the back-off
	closing   chan struct{} // once it is closed, nothing waits for a retry
	notBefore time.Time     // of the next request; the SDK exports from one goroutine at a time
}

// An export is retried after firstBackoff and then twice as long each time, until retryLimit has passed. The queue
// drops new spans meanwhile.
const firstBackoff, retryLimit = time.Second, 30 * time.Second

// headerName matches a valid name. The error of net/http would quote an invalid one, which may contain a secret.
var headerName = regexp.MustCompile(`^\s*[\w.-]+\s*$`)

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

// newClient reads the environment. Its errors quote no values, which may be secret.
func newClient(version string) (_ *client, err error) {
	protocol, _ := protocolSetting()
	c := &client{header: http.Header{}, grpc: protocol == "grpc", gzip: setting("COMPRESSION") == "gzip"}
	c.closing, c.jitter = make(chan struct{}), 0.5
	c.header.Set("User-Agent", "walrelay/"+version)
	if c.url, err = endpoint(c.grpc); err != nil {
		return nil, err
	}
	if c.http.Timeout, err = time.ParseDuration(cmp.Or(setting("TIMEOUT"), "10000") + "ms"); err != nil {
		return nil, errors.New("OTEL_EXPORTER_OTLP_TIMEOUT must be a number of milliseconds")
	}
	for pair := range strings.FieldsFuncSeq(setting("HEADERS"), func(r rune) bool { return r == ',' }) {
		name, value, found := strings.Cut(pair, "=")
		if value, err = url.PathUnescape(value); err != nil || !found || !headerName.MatchString(name) {
			return nil, errors.New("OTEL_EXPORTER_OTLP_HEADERS must be name=value,… with percent-encoded values")
		}
		c.header.Set(strings.TrimSpace(name), strings.TrimSpace(value))
	}
	transport := &http.Transport{Proxy: http.ProxyFromEnvironment}
	contentType, encodingHeader := "application/x-protobuf", "Content-Encoding"
	if c.grpc {
		contentType, encodingHeader = "application/grpc", "Grpc-Encoding"
		c.header.Set("TE", "trailers")
		transport.HTTP2, transport.Protocols = &http.HTTP2Config{SendPingTimeout: 5 * time.Minute}, &http.Protocols{}
		transport.Protocols.SetHTTP2(true)
		transport.Protocols.SetUnencryptedHTTP2(true)
	}
	c.header.Set("Content-Type", contentType)
	if c.gzip {
		c.header.Set(encodingHeader, "gzip")
	}
	c.http.Transport = transport
	transport.TLSClientConfig, err = tlsConfig()
	return c, err
}

func endpoint(grpc bool) (string, error) {
	address, path := cmp.Or(setting("ENDPOINT"), "http://localhost:4318"), "v1/traces"
	if grpc {
		address = cmp.Or(setting("ENDPOINT"), "http://localhost:4317")
		path = "opentelemetry.proto.collector.trace.v1.TraceService/Export"
		if bare := !strings.Contains(address, "://"); bare && strings.EqualFold(setting("INSECURE"), "true") {
			address = "http://" + address
		} else if bare {
			address = "https://" + address
		}
	}
	u, err := url.Parse(address)
	switch {
	case err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https":
		return "", errors.New("OTEL_EXPORTER_OTLP_ENDPOINT must be a URL such as http://collector:4318")
	case !grpc && os.Getenv("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT") != "":
		return address, nil
	}
	return u.JoinPath(path).String(), nil
}

func tlsConfig() (*tls.Config, error) {
	c := &tls.Config{}
	if file := setting("CERTIFICATE"); file != "" {
		var err error
		if c.RootCAs, err = textfile.CertPool(file); err != nil {
			return nil, fmt.Errorf("read OTEL_EXPORTER_OTLP_CERTIFICATE: %w", err)
		}
	}
	if cert, key := setting("CLIENT_CERTIFICATE"), setting("CLIENT_KEY"); cert != "" {
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			pair, err := textfile.KeyPair(cert, key)
			return &pair, err
		}
	}
	return c, nil
}

// Start implements otlptrace.Client.
func (c *client) Start(context.Context) error { return nil }

// Stop implements otlptrace.Client.
func (c *client) Stop(context.Context) error {
	c.http.CloseIdleConnections()
	return nil
}

// UploadTraces implements otlptrace.Client. A pause that the collector asks for also applies to later exports.
func (c *client) UploadTraces(ctx context.Context, spans []*tracepb.ResourceSpans) error {
	body, err := c.encode(spans)
	if err != nil {
		return fmt.Errorf("encode spans: %w", err)
	}
	limit := time.Now().Add(retryLimit)
	err = errors.New("spans were dropped during the pause after a failed export")
	for backoff := firstBackoff; c.waitForTurn(ctx, limit); backoff *= 2 {
		err = c.send(ctx, body)
		failure, ok := errors.AsType[temporary](err)
		if !ok {
			break
		}
		jitter := time.Duration(rand.Float64() * c.jitter * float64(backoff)) // or all clients would return at once
		c.notBefore = time.Now().Add(max(failure.delay, backoff) + jitter)
	}
	return err
}

// waitForTurn reports whether the next request may be sent by limit, and waits until it may.
func (c *client) waitForTurn(ctx context.Context, limit time.Time) bool {
	if wait := time.Until(c.notBefore); wait <= 0 || c.notBefore.After(limit) {
		return wait <= 0
	}
	select {
	case <-time.After(time.Until(c.notBefore)):
		return true
	case <-ctx.Done():
	case <-c.closing:
	}
	return false
}

func (c *client) send(ctx context.Context, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	maps.Copy(req.Header, c.header)
	resp, err := c.http.Do(req)
	if err != nil {
		err = temporary{error: errors.Unwrap(err)} // the URL may contain a key
	} else {
		defer resp.Body.Close()
		err = c.readResponse(resp)
	}
	if err != nil {
		return fmt.Errorf("send to %s: %w", req.URL.Host, err)
	}
	return nil
}

func (c *client) encode(spans []*tracepb.ResourceSpans) ([]byte, error) {
	// OTLP keeps the fields of TracesData and ExportTraceServiceRequest equal.
	body, err := proto.Marshal(&tracepb.TracesData{ResourceSpans: spans})
	var compressed byte
	if err == nil && c.gzip {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		_, err = w.Write(body)
		err = cmp.Or(err, w.Close())
		body, compressed = b.Bytes(), 1
	}
	if c.grpc {
		body = append(binary.BigEndian.AppendUint32([]byte{compressed}, uint32(len(body))), body...)
	}
	return body, err
}
