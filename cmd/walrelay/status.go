package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"
	"github.com/spf13/cobra"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/command/wiring"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/relay"
	"github.com/walrelay/walrelay/internal/relay/polling"
)

type statusFlags struct {
	files, addrs []string
	output       choice
}

// newStatusCommand returns the status command, which summarizes a connector's state on one screen.
func newStatusCommand(a *app) *cobra.Command {
	var f statusFlags
	cmd := &cobra.Command{
		Use:   "status [-c FILE | --addr URL]...",
		Short: "Show what a connector is doing, and how far behind it is",
		Long: "Queries the connector's admin server at URL, at admin.listen of FILE, or at the\n" +
			"default address. Exits with 0 if the connector is leader or standby and has no\n" +
			"problem, and with 1 otherwise, so it can be used as a container health check.\n\n" +
			"Only the address is needed from FILE. If admin.token is required but not available,\n" +
			"only readiness is shown. With -c, if the connector does not respond, the state\n" +
			"stored in Kafka and the database is shown, provided FILE has the credentials.\n\n" +
			"With several files or addresses, prints one line per connector, worst first, and\n" +
			"exits with 0 if all would. Further arguments are files, as in -c *.yaml.",
		RunE: func(cmd *cobra.Command, more []string) error {
			if len(f.files) == 0 && len(more) > 0 {
				return &exitError{exitUsage, fmt.Errorf("unexpected argument %q: use -c or --addr", more[0])}
			}
			f.files = append(f.files, more...)
			if len(f.files)+len(f.addrs) == 0 && a.findConfig() {
				f.files = a.configFiles()
			}
			if len(f.files) <= 1 && len(f.addrs) <= 1 {
				a.configFile = cmp.Or(f.files...)
				return a.status(cmd.Context(), f, cmp.Or(f.addrs...))
			}
			return a.fleetStatus(cmd.Context(), f)
		},
	}
	cmd.Flags().StringArrayVarP(&f.files, "config", "c", nil, configUsage)
	cmd.Flags().StringArrayVar(&f.addrs, "addr", nil, "`URL` of the connector, such as http://127.0.0.1:8642")
	addOutputFlag(cmd.Flags(), &f.output)
	return cmd
}

// statusOutput is the response of /status in either source mode.
type statusOutput struct {
	relay.Status
	reloadStatus
	Mode   string                `json:"mode,omitempty"` // set only in polling mode
	Outbox []polling.TableStatus `json:"tables,omitempty"`
	local  advise.Local          // of the connector's configuration file, if that is known
}

// status shows one connector: that at addr, or else that of the configuration.
func (a *app) status(ctx context.Context, f statusFlags, addr string) error {
	c, name := config.Default(), ""
	if a.configFile != "" || addr == "" && a.findConfig() { // another address must not get this file's token
		var err error
		if c, err = config.LoadAdmin(a.configFile, a.env); err != nil {
			return err
		}
		if addr == "" {
			name = c.Name
		}
	}
	stored := name != "" && c.Source.Mode != config.ModePolling // see offline
	if stored && c.Admin.Listen == "" {
		return a.offline(ctx, f,
			errors.New("admin.listen is empty, so a running connector cannot be queried; showing the state stored "+
				"in Kafka and the database"))
	}
	addr, err := adminURL(addr, c.Admin.Listen)
	if err != nil {
		return &exitError{exitUsage, err}
	}
	s, body, err := getStatus(ctx, addr, c.Admin.Token.Reveal(), name)
	if name != "" {
		s.local = advise.Local{File: a.configFile, Brokers: c.Kafka.Brokers}
	}
	_, absent := errors.AsType[absentError](err)
	switch {
	case absent && stored:
		return a.offline(ctx, f, err)
	case errors.Is(err, errToken) && c.Admin.Token.IsZero():
		return a.readiness(ctx, f, addr)
	case err != nil:
		return err
	case f.output.value == "json":
		_, err = a.stdout.Write(body)
	default:
		err = s.write(a.stdout, time.Now())
	}
	if err != nil {
		return err
	}
	if connector.Ready(s.Phase, s.Problems) != nil { // the output has the reason
		return fmt.Errorf("connector %s is not ready, or has a problem", s.Name)
	}
	return nil
}

// readiness prints whether the connector is ready.
func (a *app) readiness(ctx context.Context, f statusFlags, addr string) error {
	role, body, err := getRole(ctx, addr)
	if err != nil {
		return err
	}
	if f.output.value == "json" {
		_, err = a.stdout.Write(body)
	} else if role != "" {
		_, err = fmt.Fprintf(a.stdout, "ready as %s; details require admin.token\n", role)
	}
	if err == nil && role == "" {
		err = fmt.Errorf("the connector at %s is not ready, or has a problem; details require admin.token", addr)
	}
	return err
}

// offline prints the state stored in Kafka and the database, and still returns cause. It prints nothing if the
// connector's secrets are not available, as in a health check.
func (a *app) offline(ctx context.Context, f statusFlags, cause error) error {
	c, err := a.loadConfig()
	if err != nil {
		return cause
	}
	o, err := wiring.Spec(c, zerolog.Nop())
	if err != nil {
		return err
	}
	s := statusOutput{Status: relay.Offline(ctx, o), local: a.local}
	if f.output.value == "json" {
		err = printJSON(a.stdout, s)
	} else {
		err = s.write(a.stdout, time.Now())
	}
	return cmp.Or(err, cause)
}

// adminURL returns the base URL of the admin server: that of --addr, or else that of admin.listen.
func adminURL(flag, listen string) (string, error) {
	addr := flag
	if addr == "" {
		host, port, err := net.SplitHostPort(listen)
		if err != nil {
			return "",
				errors.New("admin.listen is empty, so the connector cannot be queried: set it to an address such as " +
					"127.0.0.1:8642")
		}
		if ip := net.ParseIP(host); host == "" || ip != nil && ip.IsUnspecified() {
			host = "127.0.0.1"
		}
		addr = net.JoinHostPort(host, port)
	}
	if !strings.Contains(addr, "://") {
		addr = "http://" + addr
	}
	u, err := url.Parse(addr)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		return "", fmt.Errorf("--addr %s: give an address such as http://127.0.0.1:8642", flag)
	}
	return strings.TrimSuffix(u.String(), "/"), nil
}

// absentError means that the connector is not at its address.
type absentError struct{ error }

// errToken means that the admin server rejected the request as unauthorized.
var errToken = errors.New("the connector requires its admin.token: pass its configuration file with -c")

// getStatus returns /status, decoded and as it came. If name is not empty, it must be that of the connector.
func getStatus(ctx context.Context, addr, token, name string) (s statusOutput, body []byte, err error) {
	body, err = getAdmin(ctx, addr, "/status", token, &s)
	switch {
	case err != nil:
	case s.Phase == "":
		err = fmt.Errorf("the response of %s has no phase: is that walrelay's admin.listen?", addr)
	case name != "" && s.Name != name:
		err = absentError{fmt.Errorf("%s is served by connector %s, not %s: give each its own admin.listen, or use "+
			"--addr to show any connector", addr, s.Name, name)}
	}
	return s, body, err
}

// getRole returns the connector's role, which is empty unless it is ready and has no problem. That needs no token.
func getRole(ctx context.Context, addr string) (role string, body []byte, err error) {
	var answer struct {
		Ready    bool
		Role     string
		Problems int
	}
	if body, err = getAdmin(ctx, addr, "/readyz", "", &answer); !answer.Ready || answer.Problems > 0 {
		return "", body, err
	}
	return answer.Role, body, err
}

// getAdmin decodes a page of the admin server into v.
func getAdmin(ctx context.Context, addr, page, token string, v any) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, addr+page, nil)
	if err != nil {
		return nil, err
	}
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := http.DefaultClient.Do(req)
	if cause, ok := errors.AsType[*url.Error](err); ok {
		err = cause.Err // do not repeat the URL
	}
	if err != nil {
		return nil, absentError{fmt.Errorf("no response from %s: the connector is not running, or it has a different "+
			"admin.listen (%w)", addr, err)}
	}
	defer resp.Body.Close() //nolint:errcheck // read to its end below
	body, err := io.ReadAll(io.LimitReader(resp.Body, 64<<20))
	switch code := resp.StatusCode; {
	case err != nil:
		return nil, fmt.Errorf("read %s: %w", addr+page, err)
	case code == http.StatusUnauthorized:
		return nil, fmt.Errorf("%s: %w", addr, errToken)
	case code != http.StatusOK && (code != http.StatusServiceUnavailable || page != "/readyz"):
		return nil, fmt.Errorf("%s returned %d %s: is that walrelay's admin.listen?", addr, code, http.StatusText(code))
	}
	if err := json.Unmarshal(body, v); err != nil {
		return nil, fmt.Errorf("parse the response of %s: %w (is that walrelay's admin.listen?)", addr, err)
	}
	return body, nil
}

// write prints the status as text, one line per item.
func (s *statusOutput) write(w io.Writer, now time.Time) error {
	var rows statusRows
	line := rows.line
	doing, since := string(s.Phase), s.Since
	if server := awaitedServer(s.Phase, s.Details); server != "" { // the problem says for how long
		doing, since = "not delivering: waiting for "+server, time.Time{}
	}
	if e := s.WaitingEvent; e != nil { // each attempt passes through the phases of a start
		doing, since = blockedByEvent, e.Since
	}
	if !since.IsZero() {
		doing += " for " + wording.Duration(now.Sub(since))
	}
	line(cmp.Or(s.Name, "walrelay"), "%s: %s", s.verdict(), doing)
	rows.addProblems(s.Details, false)
	switch {
	case s.Mode != "":
		line("lag", "%s (oldest pending row)", wording.Duration(seconds(s.LagSeconds)))
	case s.Phase == connector.PhaseStopped && s.Position != "" && s.Confirmed != "":
		line("lag", "%s", wording.Bytes(s.LagBytes))
	case s.Phase == connector.PhaseStopped:
	case s.Phase == connector.PhaseStandby:
		line("lag", "reported by the streaming instance")
	case s.Phase != connector.PhaseStreaming && s.Phase != connector.PhaseStopping:
		line("lag", "unknown: nothing is being delivered; committed changes have waited for at most %s",
			wording.Duration(seconds(s.LagSeconds)))
	default:
		line("lag", "%s, %s; caught up: %s", wording.Bytes(s.LagBytes), wording.Duration(seconds(s.LagSeconds)), s.caughtUp())
		line("rates", "%s/s of WAL written, %s/s delivered, %.0f records/s", wording.Bytes(int64(s.Produced)),
			wording.Bytes(int64(s.Consumed)), s.RecordRate)
	}
	if s.Position != "" || s.Confirmed != "" {
		line("position", "%s in Kafka, %s confirmed to PostgreSQL", cmp.Or(s.Position, "none"),
			cmp.Or(s.Confirmed, "none"))
	}
	switch {
	case s.Mode != "":
		line("published", "%d records since the start", s.Records)
	case s.Phase != connector.PhaseStopped:
		line("delivered", "%d records, %d transactions since the start", s.Records, s.Transactions)
	}
	if s.DeadLetters > 0 {
		line("dead letters", "%d since the start; see %s", s.DeadLetters, problem.RunbookURL+"walrelaydeadletters")
	}
	if s.Slot != "" && s.Confirmed != "" {
		line("slot", "%s retains %s of WAL", s.Slot, wording.Bytes(s.RetainedWAL))
	}
	if s.Spilled > 0 {
		line("spill", "the server has written %s of large transactions to its disk", wording.Bytes(s.Spilled))
	}
	if s.LastReload != nil {
		line("last reload", "%s", s.LastReload)
	}
	for _, r := range s.Recoveries {
		by := "an operator"
		if r.Unattended {
			by = "the connector"
		}
		line("recovered", "at %s by %s; cause: %s", r.At.UTC().Format(time.RFC3339), by, r.Cause)
	}
	if r := s.Replay; r != nil {
		since := ""
		if r.OldestTime != nil {
			oldest := r.OldestTime.Add(time.Second - 1) // rounded up, because replay refuses an earlier time
			since = " (" + oldest.UTC().Format(time.RFC3339) + ")"
		}
		line("replay", "back to %s%s; %s retains %s of WAL", r.OldestLSN, since, r.Slot, wording.Bytes(r.Retained))
		if r.Reach != nil {
			line("reach", "%s", r.Reach)
		}
	}
	for _, o := range s.Outbox {
		if s.Mode == "" && o.Pending == 0 { // a stream may have an outbox for each of many tenants
			continue
		}
		line("outbox", "%s: %d rows pending, the oldest for %s", o.Table, o.Pending,
			wording.Duration(seconds(o.OldestSeconds)))
	}
	s.writeSnapshot(line)
	if s.AuditProgress != "" {
		line("audit", "%s", s.AuditProgress)
	}
	for _, text := range s.WaitingFor {
		line("waiting for", "%s", text)
	}
	rows.addProblems(s.Notes, true)
	_, err := io.WriteString(w, rows.format(s.local, lineWidth(w)))
	return err
}

// verdict agrees with the exit code.
func (s *statusOutput) verdict() string {
	switch {
	case connector.Ready(s.Phase, s.Problems) != nil:
		return "NOT OK"
	case len(s.Details) > 0, s.DeadLetters > 0, s.LagSeconds > lagWarning:
		return "needs attention"
	}
	return "ok"
}

const blockedByEvent = "blocked by an event"

// awaitedServer returns the server that does not answer a leader, or "". The phase stays until the session gives up.
func awaitedServer(p connector.Phase, details []problem.Problem) string {
	servers := map[problem.Code]string{problem.KafkaUnreachable: "Kafka", problem.SourceUnreachable: "PostgreSQL"}
	for _, d := range details {
		if servers[d.Code] != "" && connector.RoleOf(p) == connector.RoleLeader {
			return servers[d.Code]
		}
	}
	return ""
}

// maxShownTables is the number of tables in a list that fits on the screen.
const maxShownTables = 10

func (s *statusOutput) writeSnapshot(line func(label, format string, args ...any)) {
	n := s.Snapshot
	if n == nil || n.Done == n.Total {
		return
	}
	left := ""
	if n.Left != nil {
		left = ", " + wording.Duration(seconds(*n.Left)) + " left"
	}
	if n.WaitingFor != "" {
		left += "; waiting for: " + n.WaitingFor
	}
	all, more := n.Estimate, 0
	for _, t := range n.Tables {
		if t.Estimate < 0 {
			all = -1
		}
	}
	line("snapshot", "%d of %d tables read, %s, %.0f rows/s%s", n.Done, n.Total, formatRows(n.Rows, all), n.Rate, left)
	for _, name := range slices.Sorted(maps.Keys(n.Tables)) {
		if t := n.Tables[name]; t.State != "done" {
			if more++; more <= maxShownTables {
				progress := formatRows(t.Rows, t.Estimate)
				if t.ToScan > 0 {
					progress = formatRows(t.Scanned, t.ToScan) + " and records"
				}
				line("", "%s: %s, %s", name, t.State, progress)
			}
		}
	}
	if more > maxShownTables {
		line("", "and %d more", more-maxShownTables)
	}
}

// formatRows formats a row count. It omits an estimate that is unknown or too low.
func formatRows(rows, estimate int64) string {
	if estimate < rows {
		return fmt.Sprintf("%d rows", rows)
	}
	return fmt.Sprintf("%d of about %d rows", rows, estimate)
}

func (s *statusOutput) caughtUp() string {
	reading := s.Snapshot != nil && s.Snapshot.Done+s.Snapshot.Paused < s.Snapshot.Total
	switch v := float64(s.CatchUp); {
	case s.NothingCaptured:
		return "no, because no table is captured"
	case math.IsInf(v, 0) && reading && s.Consumed == 0: // there is no rate to extrapolate
		return "not known during the snapshot"
	case math.IsInf(v, 0) && s.LagBytes == 0: // the stream has just started
		return "not measured yet"
	case math.IsInf(v, 0):
		return "never at these rates"
	case s.LagBytes == 0:
		return "yes"
	default:
		return "in " + wording.Duration(seconds(v))
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
