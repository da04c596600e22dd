package admin

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/kafka"
)

func testOptions(protected bool) (PageOptions, *prometheus.Registry) {
	registry := prometheus.NewRegistry()
	return PageOptions{
		Version: "walrelay v1.0.0", ConfigFile: "/etc/walrelay/the shop's $&.yaml",
		Status: func() any { return struct{}{} }, Metrics: registry, Events: &Events{},
		Redact: strings.NewReplacer("s3cr3t", "***").Replace, Protected: protected,
		Tail: func(_ context.Context, _ []string, w io.Writer) error {
			_, err := io.WriteString(w, "ada@example.org")
			return err
		},
	}, registry
}

func handler(p *Page) http.Handler {
	mux := http.NewServeMux()
	p.Register(mux, func(next http.Handler) http.Handler {
		return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if p.o.Protected && r.Header.Get("Authorization") != "Bearer right" {
				w.WriteHeader(http.StatusUnauthorized)
				return
			}
			next.ServeHTTP(w, r)
		})
	})
	return mux
}

func TestRowsNeedTheTokenAndSecretsAreNeverShown(t *testing.T) {
	for _, c := range []struct {
		protected   bool
		token, path string
		code        int
		want        string
	}{
		{true, "", "/", 200, "<!doctype html>"},
		{true, "", "/page/state", 401, ""},
		{true, "", "/page/records", 401, ""},
		{true, "right", "/page/state", 200, "ada@"},
		{true, "right", "/page/records", 200, "ada@"},
		{false, "right", "/page/state", 200, `refused *** (SQLSTATE 28P01)","remedy":"if the password was rotated`},
		{false, "right", "/page/records", 403, "set admin.token"},
	} {
		o, _ := testOptions(c.protected)
		log := zerolog.New(o.Events)
		log.Warn().Err(errors.New("key ada@example.org")).Str("aggregate", "ada@example.org").Msg("read failed")
		problem.Line(log, problem.Credentials, nil).Err(errors.New("refused s3cr3t (SQLSTATE 28P01)")).Msg(logmsg.SessionRestart)
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, c.path, nil)
		r.Header.Set("Authorization", "Bearer "+c.token)
		handler(NewPage(o)).ServeHTTP(w, r)
		body := w.Body.String()
		if w.Code != c.code || !strings.Contains(body, c.want) || strings.Contains(body, "s3cr3t") ||
			strings.Contains(body, "ada@") != (c.want == "ada@") ||
			w.Code == 200 && w.Header().Get("Content-Security-Policy") != policy {
			t.Errorf("%+v: %d %s", c, w.Code, body)
		}
	}
}

func TestHistoryCoversTheLastHour(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o, registry := testOptions(false)
		records, p := kafka.NewMetrics(registry).Records, NewPage(o)
		go p.Run(t.Context())
		for range historySamples + 10 {
			synctest.Wait()
			records.WithLabelValues("orders", "delivered").Add(35)
			time.Sleep(sampleInterval)
		}
		synctest.Wait()
		now, err := read(registry, time.Now())
		history, topics := p.trends(now)
		want := point{float64(time.Now().Add(sampleInterval - time.Hour).Unix()), 0, 0, 7}
		if err != nil || history[0] != want || topics[0].Rate != 7 {
			t.Errorf("oldest point %v, want %v; topics %v; %v", history[0], want, topics, err)
		}
	})
}

func TestARepeatedEventDoesNotDisplaceOthers(t *testing.T) {
	var e Events
	for i := range 4 * maxEvents {
		e.DeadLetter(fmt.Sprint(min(i, 2*maxEvents)), "oversize", fmt.Sprint(i))
	}
	if _, dead := e.lists(false); len(dead) != maxEvents || dead[0].Subject != "21" || dead[19].Detail != "79" {
		t.Error(dead)
	}
}

func TestLinksLeadToSectionsOfTheRunbook(t *testing.T) {
	text := func(file string) string {
		b, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		return strings.ToLower(string(b))
	}
	links := regexp.MustCompile(`runbook: ['"]([a-z-]+)`).
		FindAllStringSubmatch(text("page_events.go")+text("assets/page.js"), -1)
	for _, m := range links {
		if !strings.Contains(text("../../../docs/runbook.md"), "## "+strings.ReplaceAll(m[1], "-", " ")+"\n") {
			t.Errorf("no section %s", m[1])
		}
	}
	if len(links) < 6 {
		t.Errorf("found only %v", links)
	}
}

func TestAnOutageIsDatedFromTheLastRole(t *testing.T) {
	o, registry := testOptions(false)
	gauge, p := connector.NewPhaseGauge(registry, connector.WALPhases()), NewPage(o)
	for i, now := range []connector.Phase{connector.PhaseConnecting, connector.PhaseStreaming, connector.PhaseRetrying, connector.PhaseConnecting} {
		gauge.Set(now)
		r, err := read(registry, time.UnixMilli(int64(i)))
		if p.add(r); err != nil || p.lastRole.Load() != int64(min(i, 1)) {
			t.Error(i, p.lastRole.Load(), err)
		}
	}
}

func TestTheConfigurationIsNamedFromAnyDirectory(t *testing.T) {
	t.Chdir("/")
	o, _ := testOptions(false)
	o.ConfigFile = "my shop.yaml"
	if body, err := NewPage(o).encodeState(time.Now()); !strings.Contains(string(body), `"'/my shop.yaml'"`) {
		t.Error(string(body), err)
	}
}
