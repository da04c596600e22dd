package admin

import (
	"bytes"
	"context"
	"embed"
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/connector"
)

// The code in page*.go serves the status page: static files, and the two endpoints that they read.
//
// The files contain no data and are public. The endpoints require admin.token if there is one. Anything that can
// contain a row's values is served only if there is one.

//go:embed assets
var assets embed.FS

const (
	// With Trusted Types, the browser refuses to parse a table name or a row as HTML.
	policy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
		"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'"
	tailTimeout = 15 * time.Second // below the admin server's write timeout
)

// PageOptions configures a Page. Its functions are called concurrently.
type PageOptions struct {
	Version string
	// ConfigFile is filled into the commands that the page shows.
	ConfigFile string
	Status     func() any // the value of /status
	Metrics    prometheus.Gatherer
	Events     *Events
	Redact     func(string) string // masks secrets
	Protected  bool                // admin.token is set
	// Audited, if not nil, reports whether the audit is on. The status lists audited tables only while they stream.
	Audited func() bool
	// Tail prints the last records of the named tables or topics, as walrelay tail does on a terminal.
	Tail func(ctx context.Context, names []string, w io.Writer) error
}

// Page keeps the history and serves the page.
type Page struct {
	o       PageOptions
	tailing chan struct{} // one read at a time, because it shares the connector's memory
	// lastRole dates an outage, in Unix milliseconds. The phase cannot, because it changes with every retry.
	lastRole atomic.Int64

	mu      sync.Mutex
	history []point
	recent  []reading // the last rateSamples
}

// NewPage returns a Page. Run fills its history.
func NewPage(o PageOptions) *Page {
	if file, err := filepath.Abs(o.ConfigFile); err == nil { // the operator's shell is in another directory
		o.ConfigFile = file
	}
	return &Page{o: o, tailing: make(chan struct{}, 1)}
}

// Register adds the page to mux. protect wraps the handlers that require the token.
func (p *Page) Register(mux *http.ServeMux, protect func(http.Handler) http.Handler) {
	for path, file := range map[string]string{
		"/{$}": "index.html", "/page/page.css": "page.css", "/page/page.js": "page.js", "/page/icon.svg": "icon.svg",
	} {
		mux.Handle("GET "+path, secure(func(w http.ResponseWriter, r *http.Request) {
			http.ServeFileFS(w, r, assets, "assets/"+file)
		}))
	}
	mux.Handle("GET /page/state", protect(secure(p.serveState)))
	mux.Handle("GET /page/records", protect(secure(p.serveRecords)))
}

func secure(next http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Security-Policy", policy)
		w.Header().Set("X-Content-Type-Options", "nosniff")
		w.Header().Set("Referrer-Policy", "no-referrer")
		w.Header().Set("Cache-Control", "no-store")
		next(w, r)
	}
}

// state is what the page shows. It is private to the page; scripts use /status and /metrics.
type state struct {
	Now        time.Time          `json:"now"`
	Version    string             `json:"version"`
	Protected  bool               `json:"protected"`
	Audited    bool               `json:"audited"`
	Role       string             `json:"role"`
	LastRole   int64              `json:"last_role"`
	Status     json.RawMessage    `json:"status"`
	ConfigFile string             `json:"config_file"` // as a word of the shell
	Gauges     map[string]float64 `json:"gauges"`
	Topics     []topic            `json:"topics,omitempty"`
	History    []point            `json:"history,omitempty"`
	Errors     []event            `json:"errors,omitempty"`
	Dead       []event            `json:"dead,omitempty"`
}

func (p *Page) encodeState(now time.Time) ([]byte, error) {
	r, err := read(p.o.Metrics, now)
	if err != nil {
		return nil, err
	}
	s := state{Now: now, Version: p.o.Version, Protected: p.o.Protected, Gauges: r.gauges}
	s.Audited = p.o.Audited != nil && p.o.Audited()
	if s.Status, err = json.Marshal(p.o.Status()); err != nil {
		return nil, err
	}
	var common struct{ Phase connector.Phase } // to both source modes
	if err := json.Unmarshal(s.Status, &common); err != nil {
		return nil, err
	}
	s.Role, s.LastRole, s.ConfigFile = connector.RoleOf(common.Phase), p.lastRole.Load(), quoting.Shell(p.o.ConfigFile)
	s.History, s.Topics = p.trends(r)
	s.Errors, s.Dead = p.o.Events.lists(p.o.Protected)
	return json.Marshal(s)
}

func (p *Page) serveState(w http.ResponseWriter, _ *http.Request) {
	body, err := p.encodeState(time.Now())
	if err != nil {
		http.Error(w, "cannot collect the state: "+err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json; charset=utf-8")
	_, _ = io.WriteString(w, p.o.Redact(string(body))) // fails only if the client disconnected
}

func (p *Page) serveRecords(w http.ResponseWriter, r *http.Request) {
	if !p.o.Protected {
		http.Error(w, "records contain row data: set admin.token, or run walrelay tail", http.StatusForbidden)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), tailTimeout)
	defer cancel()
	select {
	case p.tailing <- struct{}{}:
		defer func() { <-p.tailing }()
	case <-ctx.Done():
		http.Error(w, "other requests are reading records; try again", http.StatusServiceUnavailable)
		return
	}
	var out bytes.Buffer
	if err := p.o.Tail(ctx, r.URL.Query()["name"], &out); err != nil {
		http.Error(w, p.o.Redact(err.Error()), http.StatusBadGateway)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = out.WriteTo(w) // fails only if the client disconnected
}
