package admin

import (
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/config"
)

func TestProfilesNeedTheKeyAndTheToken(t *testing.T) {
	o := Options{Token: config.NewSecret("t0k3n"), Logger: zerolog.Nop(), Gatherer: prometheus.NewRegistry()}
	off, _ := start(t, o)
	o.Profiles = true
	on, _ := start(t, o)
	const token = "Bearer t0k3n"
	for _, page := range []string{"", "heap", "goroutine?debug=1", "profile?seconds=1", "trace?seconds=0.01"} {
		page = profilesPath + page
		if code, _, _ := get(t, "GET", off+page, token); code != http.StatusNotFound {
			t.Errorf("%s without the key: %d", page, code)
		}
		if code, _, _ := get(t, "GET", on+page, ""); code != http.StatusUnauthorized {
			t.Errorf("%s without the token: %d", page, code)
		}
		if code, body, _ := get(t, "GET", on+page, token); code != http.StatusOK || body == "" {
			t.Errorf("%s: %d with %d bytes", page, code, len(body))
		}
	}
	code, body, _ := get(t, "GET", on+profilesPath+"cmdline", token)
	if code != http.StatusNotFound || strings.Contains(body, os.Args[0]) {
		t.Errorf("the command line: %d, %s", code, body)
	}
}
