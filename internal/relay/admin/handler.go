package admin

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/pprof"
	"strings"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/walrelay/walrelay/internal/base/logmsg"
)

// newHandler registers the endpoints. They are read-only and accept only GET and HEAD.
func newHandler(o Options) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", requireToken(o, promhttp.HandlerFor(o.Gatherer, promhttp.HandlerOpts{})))
	mux.Handle("GET /status", requireToken(o, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		writeStatus(w, o)
	})))
	if o.Profiles {
		mux.Handle("GET "+profilesPath, requireToken(o, newProfilesHandler()))
	}
	if o.Page != nil {
		o.Page(mux, func(h http.Handler) http.Handler { return requireToken(o, h) })
	}
	mux.HandleFunc("GET /healthz", func(w http.ResponseWriter, _ *http.Request) { writeHealth(w, o) })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		writeReady(w, o, r.URL.Query().Get("role"))
	})
	return mux
}

// requireToken requires the bearer token, if one is set.
func requireToken(o Options, next http.Handler) http.Handler {
	if o.Token.IsZero() {
		return next
	}
	want := sha256.Sum256([]byte(o.Token.Reveal()))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		scheme, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
		// Compare hashes, so that the timing does not reveal the token's length.
		got := sha256.Sum256([]byte(token))
		if !strings.EqualFold(scheme, "Bearer") || subtle.ConstantTimeCompare(got[:], want[:]) != 1 {
			w.Header().Set("WWW-Authenticate", `Bearer realm="walrelay"`)
			writeText(w, http.StatusUnauthorized, "send admin.token as \"Authorization: Bearer TOKEN\"\n")
			return
		}
		next.ServeHTTP(w, r)
	})
}

// writeStatus encodes the status before writing, so that an encoding error does not produce a partial response.
func writeStatus(w http.ResponseWriter, o Options) {
	body, err := json.MarshalIndent(o.Status(), "", "  ")
	if err != nil {
		o.Logger.Error().Err(err).Msg(logmsg.AdminStatusNotEncoded)
		writeText(w, http.StatusInternalServerError, "cannot encode status as JSON; see the log\n")
		return
	}
	writeJSON(w, http.StatusOK, body)
}

// readiness is the response of /readyz.
type readiness struct {
	Ready bool   `json:"ready"`
	Role  string `json:"role,omitempty"`
	// Problems lets walrelay status fail without the token.
	Problems int `json:"problems,omitempty"`
	// Reason is omitted if a token is set, as in writeHealth.
	Reason string `json:"reason,omitempty"`
}

// writeReady responds with whether the instance is ready in the given role. An empty role matches any.
func writeReady(w http.ResponseWriter, o Options, role string) {
	has, err := o.Ready()
	if err == nil && role != "" && role != has {
		err = fmt.Errorf("this instance is the %s, not the %s", has, role)
	}
	answer, code := readiness{Ready: err == nil, Role: has}, http.StatusOK
	if err != nil {
		code = http.StatusServiceUnavailable
	}
	if o.Problems != nil {
		answer.Problems = o.Problems()
	}
	if err != nil && o.Token.IsZero() {
		answer.Reason = err.Error()
	}
	body, _ := json.Marshal(answer) // encoding strings and a bool cannot fail
	writeJSON(w, code, body)
}

// writeHealth responds to a health probe. Probes are unauthenticated, so it omits the reason if a token protects
// /status.
func writeHealth(w http.ResponseWriter, o Options) {
	switch err := o.Healthy(); {
	case err == nil:
		writeText(w, http.StatusOK, "ok\n")
	case o.Token.IsZero():
		writeText(w, http.StatusServiceUnavailable, fmt.Sprintf("not ok: %v\n", err))
	default:
		writeText(w, http.StatusServiceUnavailable, "not ok; see /status\n")
	}
}

func writeJSON(w http.ResponseWriter, code int, body []byte) {
	write(w, code, "application/json; charset=utf-8", string(body)+"\n")
}

func writeText(w http.ResponseWriter, code int, text string) {
	write(w, code, "text/plain; charset=utf-8", text)
}

func write(w http.ResponseWriter, code int, kind, text string) {
	w.Header().Set("Content-Type", kind)
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.WriteHeader(code)
	_, _ = io.WriteString(w, text) // fails only if the client disconnected
}

// profilesPath is where Go's tools expect the profiles.
const profilesPath = "/debug/pprof/"

// newProfilesHandler serves Go's profiles. It leaves out the command line, which may have a password.
func newProfilesHandler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc(profilesPath, pprof.Index)
	mux.HandleFunc(profilesPath+"profile", pprof.Profile)
	mux.HandleFunc(profilesPath+"trace", pprof.Trace)
	return mux
}
