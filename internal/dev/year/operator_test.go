//go:build year

package year

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

type status struct {
	Phase   string
	Details []notice
	Audit   []struct {
		Table, Summary string
		Equal          time.Time `json:"equal_up_to"`
	}
}

// notice is a problem or a warning in the status.
type notice struct {
	Code, Text string
	Warning    bool
}

// isProgress reports whether the notice only shows work that needs nobody. It must end within its month.
func (n notice) isProgress() bool {
	return n.Warning && strings.Contains(n.Text, " compared with its topic, ")
}

// operator reads the status and the log. Whatever they report needs an incident that explains it.
type operator struct {
	report *report

	mu        sync.Mutex
	address   string
	status    status
	err       error    // of the last request, which fails during a restart
	incident  string   // what each notice of this month must name, or "" if there must be none
	earlier   []string // this month's other incidents
	tolerated []string // parts of this month's true warnings that need nobody
	seen      map[notice]bool
}

func startOperator(t *testing.T, r *report) *operator {
	o := &operator{report: r, seen: map[notice]bool{}}
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: harness.DefaultTimeout}
	var running sync.WaitGroup
	running.Go(func() {
		tick := time.NewTicker(time.Second / 4)
		defer tick.Stop()
		for ; t.Context().Err() == nil; <-tick.C {
			o.poll(client)
		}
	})
	t.Cleanup(running.Wait)
	return o
}

func (o *operator) watch(address string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.address = address
}

func (o *operator) poll(client *http.Client) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.address == "" {
		return
	}
	o.status, o.err = fetchStatus(client, o.address)
	for _, n := range o.status.Details {
		if !o.seen[n] && !n.isProgress() {
			o.seen[n] = true
			o.judgeText(fmt.Sprintf("status: %s: %s", n.Code, n.Text), n.Warning)
		}
	}
}

func fetchStatus(client *http.Client, address string) (s status, err error) {
	response, err := client.Get("http://" + address + "/status")
	if err != nil {
		return s, err
	}
	defer response.Body.Close()
	err = json.NewDecoder(response.Body).Decode(&s)
	return s, err
}

func (o *operator) readLog(line harness.Line) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if line.Level() != "info" || strings.Contains(line.Raw, secretMark) {
		o.judgeText("log: "+line.Raw, line.Level() == "warn")
	}
}

func (o *operator) judgeText(text string, warning bool) {
	switch {
	case strings.Contains(text, secretMark):
		o.report.fault(leaks, 1, "%s", text)
	case o.explains(text):
	case warning && slices.ContainsFunc(o.tolerated, func(part string) bool { return strings.Contains(text, part) }):
	case warning:
		o.report.fault(falseWarnings, 1, "%s", text)
	default:
		o.report.fault(needlessCalls, 1, "%s", text)
	}
}

func (o *operator) explains(text string) bool {
	return slices.ContainsFunc(append(o.earlier, o.incident), func(name string) bool {
		return name != "" && strings.Contains(text, name)
	})
}

// expect announces an incident, by the name that walrelay's messages must have.
func (o *operator) expect(name string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.incident, o.earlier = name, append(o.earlier, o.incident)
}

// tolerate announces warnings. None of them may be a problem, or outlast the month.
func (o *operator) tolerate(parts ...string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.tolerated = append(o.tolerated, parts...)
}

// awaitCall waits until the status names the incident.
func (o *operator) awaitCall() {
	names := func(n notice) bool { return strings.Contains(n.Text, o.incident) }
	if !eventually(func() bool { return slices.ContainsFunc(o.lastStatus().Details, names) }) {
		o.report.fault(missingCalls, 1, "the status does not name %s", o.incident)
		return
	}
	o.report.add(calls, 1)
}

func (o *operator) lastStatus() status {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.status
}

func (o *operator) calm() bool {
	s := o.lastStatus()
	return s.Phase == "streaming" && len(s.Details) == 0
}

// endMonth requires that the status has nothing left to report.
func (o *operator) endMonth() {
	calm := o.calm()
	o.mu.Lock()
	defer o.mu.Unlock()
	if !calm {
		o.report.fault(needlessCalls, 1, "the month ends in phase %q with %+v, error %v", o.status.Phase, o.status.Details, o.err)
	}
	o.incident, o.earlier, o.tolerated, o.seen = "", nil, nil, map[notice]bool{}
}
