package tracing

import (
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// answer is a collector's response. Without a status, the connection fails.
type answer struct {
	status       int
	header, body string
}

// script is a collector that repeats its last answer.
type script struct {
	answers []answer
	start   time.Time
	asked   []time.Duration
}

func (s *script) RoundTrip(*http.Request) (*http.Response, error) {
	a := s.answers[min(len(s.asked), len(s.answers)-1)]
	if s.asked = append(s.asked, time.Since(s.start)); a.status == 0 {
		return nil, errors.New("refused")
	}
	header := http.Header{}
	for line := range strings.Lines(a.header) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		header.Set(name, value)
	}
	return &http.Response{
		StatusCode: a.status, Status: fmt.Sprint(a.status), Header: header, Body: io.NopCloser(strings.NewReader(a.body)),
	}, nil
}

func TestTheCollectorsAnswerIsFollowed(t *testing.T) {
	const partial = "\x0a\x08\x08\x03\x12\x04full"
	details := "\nGrpc-Status-Details-Bin: " + base64.RawStdEncoding.EncodeToString(
		[]byte("\x1a\x1d\x0a\x15/google.rpc.RetryInfo\x12\x04\x0a\x02\x08\x07"))
	ok, grpcOK := answer{status: 200}, answer{200, "Grpc-Status: 0", "\x00\x00\x00\x00\x00"}
	for _, test := range []struct {
		grpc          bool
		answers       []answer
		asked, result string // in two exports; of the first
	}{
		{false, []answer{{200, "", partial}}, "[0s 0s]", `rejected 3 spans: "full"`},
		{false, []answer{{400, "Retry-After: 7", ""}}, "[0s 0s]", "returned 400"},
		{false, []answer{{503, "Retry-After: 7", ""}, ok}, "[0s 7s 7s]", "<nil>"},
		{false, []answer{{429, "Retry-After: Sat, 01 Jan 2000 00:00:09 GMT", ""}, ok}, "[0s 9s 9s]", "<nil>"},
		{false, []answer{{429, "Retry-After: 100", ""}, ok}, "[0s]", "returned 429"},
		{false, []answer{{}, {status: 502}, ok}, "[0s 1s 3s 3s]", "<nil>"},
		{false, []answer{{}, {}, {}, {}, {}, ok}, "[0s 1s 3s 7s 15s 31s]", "refused"},
		{true, []answer{{200, grpcOK.header, "\x00\x00\x00\x00\x0a" + partial}}, "[0s 0s]", "rejected 3 spans"},
		{true, []answer{{200, "Grpc-Status: 8", ""}}, "[0s 0s]", `status "8"`},
		{true, []answer{{200, "Grpc-Status: 8" + details, ""}, grpcOK}, "[0s 7s 7s]", "<nil>"},
		{true, []answer{{200, "Grpc-Status: 14", ""}, grpcOK}, "[0s 1s 1s]", "<nil>"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &script{answers: test.answers, start: time.Now()}
			c := &client{http: http.Client{Transport: s}, url: "http://collector", header: http.Header{}, grpc: test.grpc}
			first := c.UploadTraces(t.Context(), nil)
			second := c.UploadTraces(t.Context(), nil)
			if fmt.Sprint(s.asked) != test.asked || !strings.Contains(fmt.Sprint(first), test.result) ||
				len(s.asked) == 1 && second == nil {
				t.Errorf("%+v: asked at %v: %v, then %v", test.answers, s.asked, first, second)
			}
		})
	}
}

func TestRetriesHaveJitter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, err := newClient("v1")
		if err != nil {
			t.Fatal(err)
		}
		s := &script{answers: []answer{{status: 503}, {status: 200}}, start: time.Now()}
		c.http = http.Client{Transport: s}
		if err := c.UploadTraces(t.Context(), nil); err != nil || s.asked[1] <= firstBackoff || s.asked[1] > 2*firstBackoff {
			t.Errorf("asked at %v: %v", s.asked, err)
		}
	})
}

func TestAStopDoesNotWaitForARetry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &script{answers: []answer{{}}, start: time.Now()}
		c := &client{http: http.Client{Transport: s}, url: "http://collector", closing: make(chan struct{})}
		close(c.closing)
		if err := c.UploadTraces(t.Context(), nil); err == nil || len(s.asked) != 1 || time.Since(s.start) > 0 {
			t.Errorf("asked at %v: %v", s.asked, err)
		}
	})
}
