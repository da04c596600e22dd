package registry

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/router/schema"
)

const (
	// defaultPatience is how long a throttled request is repeated. It leaves a part of requestTimeout for the answer.
	defaultPatience = requestTimeout * 3 / 4
	// progressTTL is how long the versions of an unfinished read are trusted. A subject can be deleted and filled again.
	progressTTL = 10 * time.Minute
)

// patientTransport repeats the requests that a registry has throttled, and so has not executed.
type patientTransport struct {
	next http.RoundTripper
	c    *Client
}

// RoundTrip returns the last refusal if the client's patience would end before the next attempt.
func (t patientTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	deadline := time.Now().Add(t.c.patience)
	backoff := connect.Backoff{Initial: 100 * time.Millisecond, Max: 2 * time.Second, Jitter: true}
	for {
		response, err := t.next.RoundTrip(r)
		if err != nil || response.StatusCode < http.StatusBadRequest {
			return response, err
		}
		body, err := io.ReadAll(io.LimitReader(response.Body, maxGlueResponse))
		if err = errors.Join(err, response.Body.Close()); err != nil {
			return nil, err
		}
		response.Body = io.NopCloser(bytes.NewReader(body))
		pause := max(backoff.Next(), retryAfter(response))
		if !isThrottled(glueError("", response, body)) || pause > time.Until(deadline) {
			return response, nil
		}
		t.c.logThrottle.Do(func() {
			t.c.o.Logger.Warn().Msg("the schema registry throttles this client; repeating its requests more slowly")
		})
		if err := connect.Sleep(r.Context(), pause); err != nil {
			return nil, err
		}
		if r = r.Clone(r.Context()); r.GetBody != nil {
			if r.Body, err = r.GetBody(); err != nil {
				return nil, err
			}
		}
	}
}

func isThrottled(err error) bool { return responseOf(err).StatusCode == http.StatusTooManyRequests }

// retryAfter returns the pause that a response asks for, or 0.
func retryAfter(response *http.Response) time.Duration {
	value := response.Header.Get("Retry-After")
	if seconds, err := strconv.ParseUint(value, 10, 31); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if at, err := http.ParseTime(value); err == nil {
		return time.Until(at)
	}
	return 0
}

// progress has the versions of a subject that were read before the registry failed. The next attempt continues after
// them: under a rate limit, a long history might never be read in one go.
type progress struct {
	began    time.Time
	versions sync.Map // number → schema.Version
}

func (c *Client) progressOf(subject string) *progress {
	if known, ok := c.unfinished.Load(subject); ok && time.Since(known.(*progress).began) < progressTTL {
		return known.(*progress)
	}
	p := &progress{began: time.Now()}
	c.unfinished.Store(subject, p)
	return p
}

// read returns the versions with these numbers. It leaves out those for which fetch returns the ID 0.
func (p *progress) read(numbers []int, fetch func(int) (schema.Version, error)) (all []schema.Version, _ error) {
	for _, n := range numbers {
		if known, ok := p.versions.Load(n); ok {
			all = append(all, known.(schema.Version))
			continue
		}
		v, err := fetch(n)
		if err != nil {
			return nil, err
		}
		if v.ID != 0 {
			p.versions.Store(n, v)
			all = append(all, v)
		}
	}
	return all, nil
}
