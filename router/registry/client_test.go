package registry

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/twmb/franz-go/pkg/sr/srfake"

	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/schema"
)

func fake(t *testing.T) *srfake.Registry {
	r := srfake.New()
	t.Cleanup(r.Close)
	return r
}

// prices returns the codec of a table with a numeric(12,scale) and further fields.
func prices(scale int32, more string) *schema.Codec {
	price := schema.Plain("price", format.Builtin(pgtype.NumericOID), 12<<16+scale+4)
	return schema.NewCodec(schema.Avro, schema.Struct("t.Value", append(schema.Fields(more), price)...), false)
}

func mustRegister(t *testing.T, o Options, codec *schema.Codec) {
	t.Helper()
	if _, err := New(o).Register("t", codec); err != nil {
		t.Fatal(err)
	}
}

func TestAChangedScaleNeedsTheUsersConsentOnce(t *testing.T) {
	o := Options{URL: fake(t).URL()}
	mustRegister(t, o, prices(2, ""))
	_, err := New(o).Register("t", prices(4, ""))
	for _, err := range []error{err, New(o).Check("t", prices(4, ""))} {
		if !errors.Is(err, schema.ErrIncompatible) || !strings.Contains(err.Error(), "price was decimal(12,2)") {
			t.Errorf("got %v", err)
		}
	}
	mustRegister(t, Options{URL: o.URL, Compatibility: levelNone}, prices(4, ""))
	mustRegister(t, o, prices(4, "note:string?"))
}

func TestAFinalNoIsNotAnOutage(t *testing.T) {
	for code, want := range map[int]error{
		42201: schema.ErrIncompatible, 42209: schema.ErrIncompatible, 422: schema.ErrIncompatible,
		42205: schema.ErrUnavailable,
	} {
		r := fake(t)
		r.Intercept(func(w http.ResponseWriter, req *http.Request) bool {
			if req.Method == http.MethodPost {
				http.Error(w, fmt.Sprintf(`{"error_code":%d}`, code), http.StatusUnprocessableEntity)
			}
			return req.Method == http.MethodPost
		})
		c := New(Options{URL: r.URL()})
		_, err := c.Register("t", prices(2, ""))
		if checked := c.Check("t", prices(2, "")); !errors.Is(err, want) || !errors.Is(checked, want) {
			t.Errorf("code %d: register: %v; check: %v", code, err, checked)
		}
	}
}

func TestAFailingNodeIsPassedOverAndNotAskedAgain(t *testing.T) {
	for status, want := range map[int]error{408: nil, 429: nil, 500: nil, 503: nil, 401: schema.ErrUnavailable} {
		bad := fake(t)
		var asked atomic.Int32
		bad.Intercept(func(w http.ResponseWriter, _ *http.Request) bool {
			asked.Add(1)
			w.WriteHeader(status)
			return true
		})
		c := New(Options{URL: bad.URL() + ", " + fake(t).URL()})
		_, err := c.Register("t", prices(2, ""))
		if err = errors.Join(err, c.Ping(t.Context())); !errors.Is(err, want) || want == nil && asked.Load() != 1 {
			t.Errorf("status %d: asked %d times: %v", status, asked.Load(), err)
		}
	}
}

func TestCheckDoesNotTrustAVerdictUnderALaxerLevel(t *testing.T) {
	for level, want := range map[string]error{
		"NONE": schema.ErrIncompatible, "FORWARD": schema.ErrIncompatible, "BACKWARD": nil, "FULL_TRANSITIVE": nil,
	} {
		url := fake(t).URL()
		mustRegister(t, Options{URL: url, Compatibility: level}, prices(2, ""))
		err := New(Options{URL: url, Compatibility: "BACKWARD"}).Check("t", prices(2, "note:string?"))
		if !errors.Is(err, want) {
			t.Errorf("%s: %v", level, err)
		}
	}
}

func TestCallsShareAConnectionUntilOneFailsOrItIsOld(t *testing.T) {
	r := fake(t)
	var peer atomic.Value
	var failing atomic.Bool
	r.Intercept(func(w http.ResponseWriter, req *http.Request) bool {
		peer.Store(req.RemoteAddr)
		if failing.Load() {
			http.Error(w, "{}", http.StatusUnauthorized)
		}
		return failing.Load()
	})
	c := New(Options{URL: r.URL()})
	pingAfter := func(age time.Duration) any {
		if spare := c.spare.Load(); spare != nil {
			spare.since = time.Now().Add(-age)
		}
		if err := c.Ping(t.Context()); (err != nil) != failing.Load() {
			t.Fatalf("ping: %v", err)
		}
		return peer.Load()
	}
	const fresh = -time.Hour // however slow the test is
	first := pingAfter(fresh)
	kept := c.spare.Load()
	if pingAfter(fresh); kept == nil || c.spare.Load() != kept {
		t.Error("the second call has another transport")
	}
	second := pingAfter(2 * reuseTime)
	failing.Store(true)
	pingAfter(fresh)
	failing.Store(false)
	if third := pingAfter(fresh); second == first || third == second {
		t.Errorf("the calls came from %v, %v and %v; want three connections", first, second, third)
	}
}

func TestTheLoginIsSent(t *testing.T) {
	r := srfake.New(srfake.WithAuth("Bearer right"))
	defer r.Close()
	for token, want := range map[string]error{"right": nil, "wrong": schema.ErrUnavailable} {
		c := New(Options{URL: r.URL(), Credentials: func() (http.Header, *tls.Config, error) {
			return http.Header{"Authorization": {"Bearer " + token}}, nil, nil
		}})
		if _, err := c.Register("t", prices(2, "")); !errors.Is(err, want) {
			t.Errorf("%s: %v", token, err)
		}
	}
}
