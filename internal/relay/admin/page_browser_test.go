//go:build browser

package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/command/tail"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/dev/browser"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/relay"
	"github.com/walrelay/walrelay/internal/relay/anchor"
	"github.com/walrelay/walrelay/internal/relay/polling"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

const hostile = `<img src=x onerror=alert(1)>`

// file is the configuration of testOptions, for a shell.
const file = `'/etc/walrelay/the shop'\''s $&.yaml'`

// shop returns a page with an hour of history.
func shop(t *testing.T, protected bool, status any, retainedGiB, kafkaUp float64) *Page {
	o, registry := testOptions(protected)
	o.Status = func() any { return status }
	var reads atomic.Int64
	o.Tail = func(_ context.Context, names []string, w io.Writer) error {
		if slices.Contains(names, "a&b") {
			return errors.New("no such topic")
		}
		return tail.Printer(w, "text", true)(&kgo.Record{
			Topic: "shop.public.orders", Timestamp: time.Now(), Value: fmt.Appendf(nil,
				`{"source":{},"op":"u","before":{"note":"new"},"after":{"again":%t,"note":%q}}`, reads.Add(1) > 2, hostile),
		})
	}
	gauge := func(name string, v float64) prometheus.Gauge {
		g := prometheus.NewGauge(prometheus.GaugeOpts{Name: "walrelay_" + name})
		registry.MustRegister(g)
		g.Set(v)
		return g
	}
	gauge("source_connected", 1)
	gauge("kafka_connected", kafkaUp)
	gauge("slot_retained_wal_bytes", retainedGiB*(1<<30))
	gauge("slot_wal_limit_bytes", 20<<30)
	gauge("last_record_timestamp_seconds", float64(time.Now().Unix()))
	seconds, bytes, records, p := gauge("lag_seconds", 0), gauge("lag_bytes", 0), kafka.NewMetrics(nil).Records, NewPage(o)
	registry.MustRegister(records)
	for i := range historySamples {
		x := float64(i)
		lag := 0.2 + 8*math.Exp(-(x-430)*(x-430)/300)
		seconds.Set(lag)
		bytes.Set(lag * 3e6)
		for topic, n := range map[string]float64{"shop.public.orders": 900, "shop.public.users": 40, "payments.settlement_instructions": 300} {
			records.WithLabelValues(topic, "delivered").Add(n * (5 + math.Sin(x/70) + math.Sin(x/7)/4 + lag/3))
		}
		r, err := read(registry, time.Now().Add(time.Duration(i+1)*sampleInterval-time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		p.add(r)
	}
	return p
}

// user operates the page. Every check waits for its condition.
type user struct {
	*testing.T
	tab *browser.Tab
}

func (u user) must(err error) {
	u.Helper()
	if err != nil {
		text, _ := u.tab.Wait("document.body.innerText + '.'")
		u.Fatalf("%v\n%v\n%s", err, u.tab.Faults, text)
	}
}

func (u user) wait(format string, args ...any) string {
	u.Helper()
	value, err := u.tab.Wait(fmt.Sprintf(format, args...))
	u.must(err)
	return value
}

func (u user) sees(texts ...string) {
	u.Helper()
	for _, text := range texts {
		u.wait("document.body.innerText.includes(%q)", text)
	}
	u.wait(`!/NaN|undefined|Invalid Date|\[object/.test(document.body.innerHTML)`)
}

// use activates a control that is visible, not covered, and reachable with the Tab key. It does all that in one step,
// because an update can move the control.
func (u user) use(selector string) {
	u.Helper()
	u.wait(`(e => {
		e.scrollIntoView({block: 'center'});
		const r = e.getBoundingClientRect();
		return e === document.elementFromPoint(r.x + r.width / 2, r.y + r.height / 2) && e.tabIndex === 0 &&
			(e.focus(), e.click(), true);
	})(document.querySelector(%q))`, selector)
}

func (u user) enter(selector, text string) {
	u.Helper()
	u.use(selector)
	u.wait("document.activeElement.select(), document.execCommand('insertText', false, %q)", text)
}

// look checks the layout and the accessible names. It saves a screenshot if SCREENSHOTS names a directory.
func (u user) look(name string, width int) {
	u.Helper()
	u.must(u.tab.Resize(width))
	u.wait("innerWidth === %d && document.documentElement.scrollWidth <= innerWidth", width)
	u.wait(`[...document.querySelectorAll('a, button, input, progress, svg')]
		.every(e => e.ariaLabel || e.labels?.length || e.textContent)`)
	if dir := os.Getenv("SCREENSHOTS"); dir != "" {
		u.must(u.tab.Screenshot(filepath.Join(dir, name+".png")))
	}
}

func TestInBrowser(t *testing.T) {
	var page atomic.Pointer[Page]
	loaded := make(chan struct{})
	server := httptest.NewServer(http.StripPrefix("/proxy", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/page/state" {
			select {
			case <-loaded:
			case <-r.Context().Done():
			}
		}
		if p := page.Load(); p != nil {
			handler(p).ServeHTTP(w, r)
			return
		}
		panic(http.ErrAbortHandler)
	})))
	defer server.Close()
	tab, err := browser.Start()
	if err != nil {
		t.Fatal(err)
	}
	defer tab.Close()
	u := user{t, tab}
	s := relay.Status{
		Name: "shop", Slot: "walrelay_shop", Phase: connector.PhaseStreaming, Since: time.Now().Add(-72 * time.Hour),
		Confirmed: "2A/1A2B3C8", Replay: &anchor.Status{
			Slot: "walrelay_shop_anchor", Retained: 2 << 30, OldestLSN: "29/81A2B3C8", OldestTime: new(time.Now().Add(-5 * time.Hour)),
		},
		Snapshot: &snapshot.Status{
			Done: 11, Total: 12, Rows: 6e6, Estimate: 9e6, Rate: 900, Part: 0.4, Left: new(3300.0),
			Tables: map[string]snapshot.TableStatus{"public.orders": {State: "reading", Rows: 2e6, Estimate: 5e6}},
		},
	}
	s.Captured = map[string]int64{"public.orders": 5e6}
	for i := range 499 {
		table := audit.TableStatus{Table: fmt.Sprintf("tenant_%03d.invoice_line_items", i)}
		if i < 300 {
			table.Equal = time.Now().Add(-time.Duration(i%24) * time.Hour)
		}
		s.Captured[table.Table], s.Audit = int64(i*i-1), append(s.Audit, table)
	}
	s.Describe(nil, time.Now())
	reloaded := struct {
		relay.Status
		LastReload map[string]any `json:"last_reload"`
	}{s, map[string]any{"result": "accepted", "time": time.Now().Add(-3 * time.Hour)}}
	page.Store(shop(t, true, reloaded, 1.5, 1))
	u.must(tab.Call("Page.navigate", browser.Args{"url": server.URL + "/proxy/"}, nil))

	u.sees("Loading the status")
	u.look("loading", 1100)
	close(loaded)
	u.enter("#token", "wrong")
	u.use("#login button")
	u.sees("The token was rejected")
	u.look("login", 360)
	u.enter("#token", "right")
	u.use("#login button")
	u.sees("Delivering", "leader · streaming for 3 days", "peak 8.2 s", "2 GiB of 20 GiB", "It retains 1.5 GiB", "55 min left", "payments")
	u.wait("document.querySelector('#snapshot progress').value === 0.4")
	u.sees("delivered again from 29/81A2B3C8", "(5 h ago)", "--from-lsn 29/81A2B3C8 --dry-run")
	u.sees("accepted 3 h ago")
	u.sees("300 of 499 tables compared and equal", "500 in all", "snapshot reading")
	u.wait("document.querySelectorAll('#tables tbody tr').length === 500 && document.querySelector('#loading').hidden")
	u.look("light", 1100)
	u.enter("#table-filter", "TENANT_01")
	u.sees("10 of 500", "tenant_012.invoice_line_items\tcaptured\t~143\t12 h ago")

	u.enter("#filter", "USERS")
	u.wait("document.querySelectorAll('#topics tbody tr').length === 1")
	u.enter("#source", "a&b")
	u.use("#follow")
	u.sees("no such topic")
	u.enter("#source", "orders")
	u.use("#tail button")
	u.sees(`"new"→"`+hostile, "again=true")
	u.look("phone", 360)
	u.use("#theme")
	u.wait("getComputedStyle(document.body).backgroundColor === 'rgb(16, 19, 24)'")

	u.use("#pause")
	u.sees("not being updated")
	s.Phase, s.CatchUp = connector.PhaseRetrying, relay.Seconds(math.Inf(1))
	s.SetAside = []survey.SetAside{{Table: hostile, Reason: "it has no key", Remedy: "ALTER TABLE t REPLICA IDENTITY FULL"}}
	for i := range 31 {
		s.SetAside = append(s.SetAside, survey.SetAside{
			Table: "public.page" + strconv.Itoa(i), Reason: "it belongs to role app", Remedy: "ALTER PUBLICATION p ADD TABLE t",
		})
	}
	for i := range 40 {
		s.Audit[i+1].Problem, s.Audit[i+1].Summary = "denied", "not compared: row-level security hides rows"
	}
	s.Audit[0].Differences, s.Audit[0].Summary = map[string]int64{"missing": 2}, "differs: missing 2; run walrelay verify -c FILE --repair"
	event := undelivered.NewWaitBoard(nil, zerolog.Nop())
	event.Set(&undelivered.WaitError{FailedEvent: extras.FailedEvent{
		Outbox: "public.outbox", ID: "walrelay reset --yes", Reason: "route", Why: "topic payments does not exist",
		Command: "kafka-topics.sh --bootstrap-server HOST:PORT --create --topic payments",
	}}, replication.WAL{}, time.Now())
	s.WaitingEvent = event.Status()
	s.Describe([]problem.Problem{
		{Code: problem.KafkaUnreachable, Text: "connect to Kafka at kafka:9092: connection refused"},
		{Code: problem.Denied, Text: "permission denied for table outbox"},
		s.WaitingEvent.Problems()[0],
		tablestate.ProblemOf("public.orders", checkpoint.Member{}, stale.Mark{Kind: stale.UnsentTruncate, Remedy: stale.Replace}.WithText(
			"the topic of public.orders may have stale rows, because a truncate was not sent or its keys changed")),
		{Code: problem.Stale, Warning: true, Text: "it is unlogged", Advice: problem.Advice{Command: "ALTER TABLE u SET LOGGED"}},
	}, time.Now())
	trouble := shop(t, true, s, 18, 0)
	trouble.o.Events.DeadLetter("public.files", "oversize", "0000002A01A2B3C8-0000000003")
	log := zerolog.New(trouble.o.Events)
	problem.Line(log, problem.Credentials, nil).Err(errors.New("password authentication failed (SQLSTATE 28P01)")).Msg(logmsg.SessionRestart)
	page.Store(trouble)
	u.use("#pause")
	u.sees("Not delivering", "check that all brokers run", hostile+": it has no key", "REPLICA IDENTITY FULL",
		"close to max_slot_wal_keep_size", "public.files: oversize", "if the password was rotated", "not catching up",
		"Set aside: public.page0: it belongs to role app", "The same for 30 more", "public.page8 and 22 more", "The same for 39 more",
		"walrelay snapshot -c "+file+" --table public.orders --replace", "walrelay verify -c "+file+" --repair")
	u.sees("ALTER TABLE u SET LOGGED;") // psql waits for the semicolon
	u.sees("blocked by an event", `event "walrelay reset --yes" of`, "Impact: it waits, and so does what follows it")
	u.wait(`(commands => commands.some(c => c.startsWith('kafka-topics.sh')) && !commands.some(c => c.includes('reset')))(
		[...document.querySelectorAll('#attention .copy code')].map(e => e.textContent))`)
	u.use("#attention .copy button")
	u.wait("getSelection().toString() === %q", "walrelay check -c "+file+" --fix")
	u.enter("#table-filter", "set aside")
	u.sees("32 of 532")
	u.enter("#table-filter", " ")
	u.look("trouble-phone", 360)
	u.look("trouble", 1100)

	u.wait("document.querySelector('#attention a').focus(), true")
	page.Store(shop(t, true, s, 19, 0))
	u.sees("19 GiB of")
	u.wait("document.activeElement.hash === '#kafka-is-unreachable'") // an update keeps the focus
	page.Store(nil)
	u.sees("No contact", "The values below are from")
	page.Store(shop(t, true, relay.Status{Phase: connector.PhaseStandby, Since: s.Since}, 19, 1))
	u.sees("Standing by\n", "The leader reports it")
	u.use("#logout")
	u.sees("Sign in", "Theme: dark")
	u.wait("!document.body.textContent.includes('orders') && !sessionStorage.length")

	page.Store(shop(t, false, polling.Status{
		Name: "shop", Mode: "polling", Phase: connector.PhasePolling, Since: s.Since,
		Tables: []polling.TableStatus{{Table: "public.outbox", Pending: 1234}},
	}, 0, 1))
	u.must(tab.Call("Page.reload", browser.Args{}, nil))
	u.sees("1,234", "Set admin.token to see them")
	u.look("polling", 1100)
	u.wait("!document.body.innerText.includes('As last counted')")

	page.Store(shop(t, false, polling.Status{
		Name: "shop", Mode: "polling", Phase: connector.PhasePolling, Since: s.Since,
		Tables: []polling.TableStatus{{Table: "public.outbox", Pending: 1234}},
		Report: problem.NewReport([]problem.Problem{{Code: problem.KafkaUnreachable, Text: "Kafka has not accepted a batch"}}),
	}, 0, 0))
	u.sees("Not delivering", "leader · waiting for Kafka")
	u.look("stalled", 1100)

	o, _ := testOptions(false) // without gauges, no server is connected
	o.Status = func() any {
		return polling.Status{Name: "shop", Mode: "polling", Phase: connector.PhaseRetrying, Since: s.Since,
			Tables: []polling.TableStatus{{Table: "public.outbox"}}}
	}
	page.Store(NewPage(o))
	u.sees("As last counted")
	if len(tab.Faults) > 0 {
		t.Error(tab.Faults)
	}
}
