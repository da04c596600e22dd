package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"text/tabwriter"
	"time"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
)

const (
	// fleetTimeout limits the wait for all connectors together, because they are asked at the same time.
	fleetTimeout = 5 * time.Second
	// lagWarning is the threshold of the alert WalrelayLag, in seconds.
	lagWarning = 300
)

// The states of a connector in a fleet.
const (
	stateUnknown  = "unknown" // it could not be asked
	stateNotReady = "not-ready"
	stateWarning  = "warning"
	stateOK       = "ok"
)

// fleetEntry is the status of one of several connectors.
type fleetEntry struct {
	Name       string            `json:"name,omitempty"`
	Source     string            `json:"source"` // the file or address, as given
	State      string            `json:"state"`
	Phase      connector.Phase   `json:"phase,omitempty"`
	LagSeconds float64           `json:"lag_seconds"`
	Reason     string            `json:"reason,omitempty"`
	Details    []problem.Problem `json:"details,omitempty"`
}

// fleetStatus prints a line for each connector, worst first.
func (a *app) fleetStatus(ctx context.Context, f statusFlags) (err error) {
	for _, addr := range f.addrs {
		if _, err := adminURL(addr, ""); err != nil {
			return &exitError{exitUsage, err}
		}
	}
	// One file only provides the token for the addresses, as it does for one. Of several, none does.
	var shared config.Config
	if len(f.files) == 1 {
		a.configFile, f.files = f.files[0], nil
		if shared, err = config.LoadAdmin(a.configFile, a.env); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, fleetTimeout)
	defer cancel()
	entries := make([]fleetEntry, len(f.files)+len(f.addrs))
	var asking sync.WaitGroup
	for i, source := range slices.Concat(f.files, f.addrs) {
		asking.Go(func() {
			e, c, addr := &entries[i], shared, source
			var err error
			if e.Source = source; i < len(f.files) {
				if c, err = config.LoadAdmin(source, a.env); err == nil {
					e.Name, addr = c.Name, ""
				}
			}
			if err == nil {
				err = e.fill(ctx, c, addr)
			}
			if err != nil {
				e.State, e.Reason = stateUnknown, err.Error()
			}
		})
	}
	asking.Wait()
	return a.printFleet(entries, f.output.value == "json")
}

// fill asks the connector at addr, or that of c if addr is empty.
func (e *fleetEntry) fill(ctx context.Context, c config.Config, addr string) error {
	base, err := adminURL(addr, c.Admin.Listen)
	if err != nil {
		return err
	}
	s, _, err := getStatus(ctx, base, c.Admin.Token.Reveal(), e.Name)
	if errors.Is(err, errToken) && c.Admin.Token.IsZero() {
		role, _, err := getRole(ctx, base)
		if e.State, e.Reason = stateOK, "ready as "+role+"; details require admin.token"; role == "" {
			e.State, e.Reason = stateNotReady, "details require admin.token"
		}
		return err
	}
	if err != nil {
		return err
	}
	e.Name, e.Phase, e.LagSeconds, e.Details = s.Name, s.Phase, s.LagSeconds, s.Details
	e.State = stateWarning
	switch {
	case len(e.Details) > 0:
		e.Reason = e.Details[0].Text
	case s.LagSeconds > lagWarning:
		e.Reason = "delivery is behind"
	case s.DeadLetters > 0:
		e.Reason = fmt.Sprintf("%d dead letters since the start", s.DeadLetters)
	default:
		e.State = stateOK
	}
	if connector.Ready(s.Phase, s.Problems) != nil {
		e.State = stateNotReady
	}
	return nil
}

// printFleet returns an error unless all connectors are ready.
func (a *app) printFleet(entries []fleetEntry, asJSON bool) (err error) {
	order := []string{stateUnknown, stateNotReady, stateWarning, stateOK}
	slices.SortStableFunc(entries, func(x, y fleetEntry) int {
		return cmp.Or(slices.Index(order, x.State)-slices.Index(order, y.State), cmp.Compare(y.LagSeconds, x.LagSeconds))
	})
	t, failed := tabwriter.NewWriter(a.stdout, 0, 0, 2, ' ', 0), 0
	for _, e := range entries {
		if e.State == stateUnknown || e.State == stateNotReady {
			failed++
		}
		lag, more, doing := "-", "", cmp.Or(string(e.Phase), "-")
		if len(e.Details) > 0 && e.Details[0].Code == problem.EventWaits {
			doing = blockedByEvent
		} else if awaitedServer(e.Phase, e.Details) != "" {
			doing = "not delivering"
		}
		if e.Phase != "" && e.Phase != connector.PhaseStandby {
			lag = "lag " + wording.Duration(seconds(e.LagSeconds))
		}
		if n := len(e.Details); n > 1 || n == 1 && len(e.Details[0].Tables) > 1 {
			more = " (and more)"
		}
		_, _ = fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%.200s%s\n", quoting.Terminal(cmp.Or(e.Name, "-")), e.State,
			quoting.Terminal(doing), lag, quoting.Terminal(e.Source), quoting.Terminal(e.Reason), more) // see Flush
	}
	if asJSON {
		err = printJSON(a.stdout, entries)
	} else {
		err = t.Flush()
	}
	if err == nil && failed > 0 {
		err = fmt.Errorf("%d of %d connectors are not ready, or could not be asked", failed, len(entries))
	}
	return err
}
