package harness

import (
	"io"
	"net/http"
	"strconv"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
)

// Admin is a client of a connector's admin server.
type Admin struct {
	// Addr is the server's host:port.
	Addr string

	t testing.TB
}

// Admin waits until the process has logged the address of its admin server. The file must set admin.listen, best to
// "127.0.0.1:0".
func (p *Proc) Admin() Admin {
	p.t.Helper()
	return Admin{t: p.t, Addr: p.WaitLog(DefaultTimeout, Field("message", logmsg.AdminListening)).Field("address")}
}

// URL returns the server's URL, without a path.
func (a Admin) URL() string { return "http://" + a.Addr }

// Get requests a path, such as /status. The test fails if there is no answer.
func (a Admin) Get(path string) (code int, body string) {
	a.t.Helper()
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: DefaultTimeout}
	response, err := client.Get(a.URL() + path)
	if err != nil {
		a.t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		a.t.Fatal(err)
	}
	return response.StatusCode, string(text)
}

// Metrics returns the values of /metrics by series, such as name{label="value"}.
func (a Admin) Metrics() map[string]float64 {
	a.t.Helper()
	code, page := a.Get("/metrics")
	if code != http.StatusOK {
		a.t.Fatalf("/metrics: status %d: %s", code, page)
	}
	values := map[string]float64{}
	for line := range strings.Lines(page) {
		at := strings.LastIndexByte(line, ' ') // labels may hold blanks
		if at < 0 || strings.HasPrefix(line, "#") {
			continue
		}
		value, err := strconv.ParseFloat(strings.TrimSpace(line[at:]), 64)
		if err != nil {
			a.t.Fatalf("metric %s: %v", line, err)
		}
		values[line[:at]] = value
	}
	return values
}
