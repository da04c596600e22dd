package registry

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/router/schema"
)

// refusingGlue answers a request with the error that refuse returns for its body, if any.
func refusingGlue(t *testing.T, refuse func(body string) string) Options {
	f, o := startGlue(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, err := io.ReadAll(r.Body)
		if kind := refuse(string(body)); kind != "" || err != nil {
			http.Error(w, `{"__type":"`+kind+`"}`, http.StatusBadRequest)
			return
		}
		r.Body = io.NopCloser(bytes.NewReader(body))
		f.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	o.URL = server.URL
	return o
}

func TestAThrottledRequestIsRepeated(t *testing.T) {
	var requests atomic.Int32
	r := fake(t)
	r.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
		throttled := requests.Add(1)%2 == 1
		if throttled {
			w.WriteHeader(http.StatusTooManyRequests)
		}
		return throttled
	})
	glue := refusingGlue(t, func(string) string { return []string{"", "ThrottlingException"}[requests.Add(1)%2] })
	for _, o := range []Options{{URL: r.URL()}, glue} {
		var log strings.Builder
		o.Logger = zerolog.New(&log)
		if mustRegister(t, o, prices(2, "")); strings.Count(log.String(), "throttles") != 1 {
			t.Errorf("the log is %s", &log)
		}
	}
}

func TestALongHistoryIsReadAcrossRefusals(t *testing.T) {
	r, fields := fake(t), ""
	for i := range 20 {
		fields += fmt.Sprintf(" f%d:string?", i)
		mustRegister(t, Options{URL: r.URL()}, prices(2, fields))
	}
	var allowed atomic.Int32
	r.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
		if allowed.Add(-1) >= 0 {
			return false
		}
		w.Header().Set("Retry-After", "60")
		w.WriteHeader(http.StatusTooManyRequests)
		return true
	})
	c := New(Options{URL: r.URL()})
	c.reached.Store(true)
	for range 10 {
		allowed.Store(8)
		_, err := c.Register("t", prices(2, fields+" last:string?"))
		if err == nil {
			return
		}
		if !errors.Is(err, ErrNeverReached) || !strings.Contains(err.Error(), "throttles") { // sets no table aside
			t.Fatal(err)
		}
	}
	t.Error("each attempt starts from nothing")
}

func TestDeliveryNeedsOnlyGlueRightsOnTheSchemas(t *testing.T) {
	o := refusingGlue(t, func(body string) string {
		if strings.Contains(body, "SchemaVersionId") {
			return "AccessDeniedException"
		}
		return ""
	})
	for _, fields := range []string{"", "a:string?", ""} {
		mustRegister(t, o, prices(2, fields))
	}
	if err := New(o).CheckReading(t.Context()); !strings.Contains(fmt.Sprint(err), `on the resource "*"`) {
		t.Error(err)
	}
	_, o = startGlue(t)
	if err := New(o).CheckReading(t.Context()); err != nil {
		t.Error(err)
	}
}

func TestCheckUsesKarapacesRoute(t *testing.T) {
	for compatible, want := range map[bool]error{true: nil, false: schema.ErrIncompatible} {
		r := fake(t)
		r.Intercept(func(w http.ResponseWriter, req *http.Request) bool {
			switch req.URL.Path {
			case "/compatibility/subjects/t/versions":
				http.Error(w, `{"detail":"Not Found"}`, http.StatusNotFound)
			case "/compatibility/subjects/t/versions/latest":
				fmt.Fprintf(w, `{"is_compatible":%t}`, compatible)
			default:
				return false
			}
			return true
		})
		if err := New(Options{URL: r.URL()}).Check("t", prices(2, "")); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
}

func TestGluesDomainFollowsTheRegion(t *testing.T) {
	for region, want := range map[string]string{
		"eu-west-1": "amazonaws.com", "cn-north-1": "amazonaws.com.cn", "eusc-de-east-1": "amazonaws.eu",
	} {
		if got := awsDomain(region); got != want {
			t.Errorf("%s: %s", region, got)
		}
	}
}
