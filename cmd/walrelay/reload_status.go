package main

import (
	"errors"
	"maps"
	"reflect"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/relay"
	"github.com/walrelay/walrelay/internal/relay/polling"
)

// This file adds to the status how the file differs from the configuration in effect.

// Values of reloadOutcome.Result.
const (
	reloadAccepted = "accepted"
	reloadRejected = "rejected"
)

// reloadOutcome is the result of a SIGHUP.
type reloadOutcome struct {
	Time    time.Time `json:"time"`
	Result  string    `json:"result"`
	Applied []string  `json:"applied,omitempty"` // the changed keys that are in effect
	Reason  string    `json:"reason,omitempty"`  // of a rejection, with secrets masked
}

// String returns o for the text of the status, in which a warning has the reason.
func (o *reloadOutcome) String() string {
	text := o.Result + " at " + o.Time.UTC().Format(time.RFC3339)
	if len(o.Applied) > 0 {
		text += "; applied: " + problem.List(o.Applied)
	}
	return text
}

// reloadStatus is the reloader's part of the status.
type reloadStatus struct {
	LastReload *reloadOutcome `json:"last_reload,omitempty"`
}

// status returns that of the current connector, with the reloader's part.
func (r *reloader) status() any {
	c, own := r.current.Load(), reloadStatus{r.last.Load()}
	if c.poller != nil {
		return struct {
			polling.Status
			reloadStatus
		}{c.poller.Status(r.problems()...), own}
	}
	return struct {
		relay.Status
		reloadStatus
	}{c.relay.Status(r.problems()...), own}
}

// report returns the problems and warnings of status.
func (r *reloader) report() problem.Report {
	c := r.current.Load()
	if c.poller != nil {
		return c.poller.Status(r.problems()...).Report
	}
	return c.relay.Status(r.problems()...).Report
}

// problemsGauge returns the metric that counts the problems in status. Registering it needs a current connector.
func (r *reloader) problemsGauge() prometheus.Collector { return connector.ProblemsGauge(r.report) }

// ready is that of the current connector, unless the reloader has a problem that makes it unready.
func (r *reloader) ready() (role string, err error) {
	role, err = r.current.Load().ready()
	if problems := problem.NewReport(r.problems()).Unready(); err == nil && len(problems) > 0 {
		return role, errors.New(problems[0])
	}
	return role, err
}

// problems reports that the last SIGHUP did not apply the whole file. They hold no table, or one typo would stop them
// all. Only columns that may leak make the instance not ready, also as a standby, which would take over with them.
func (r *reloader) problems() (list []problem.Problem) {
	if last := r.last.Load(); last != nil && last.Result == reloadRejected {
		list = append(list, problem.Problem{
			Code: problem.Reload, KeepsReady: true,
			Text:   "configuration not reloaded, the previous one stays in effect: " + last.Reason,
			Remedy: "correct that, or put the previous file back, and send SIGHUP again",
		})
	}
	if r.columnsDiffer.Load() {
		list = append(list, problem.Problem{
			Code:   problem.Reload,
			Text:   "the file's source.columns is not in effect, so columns that it hides may still be sent",
			Remedy: "run no migration until a reload has applied it; restart if a changed key needs that",
		})
	}
	if keys := r.pending.Load(); keys != nil && len(*keys) > 0 {
		list = append(list, problem.Warnings(problem.Reload,
			"changed keys are not in effect until you restart: "+strings.Join(*keys, ", "))...)
	}
	return list
}

// reasonOf returns the error of a rejected reload as one line. The log has all of it.
func (r *reloader) reasonOf(err error) string {
	const maxLines = 5
	return wording.List(strings.Split(r.logs.secrets.Load().Replace(err.Error()), "\n"), maxLines)
}

// compareColumns notes whether the file's source.columns differs from the one in effect. Any difference counts, because
// the file may hide a column that a migration is about to add.
func (r *reloader) compareColumns() {
	same := func(a, b config.Columns) bool { return reflect.DeepEqual(a, b) }
	r.columnsDiffer.Store(!maps.EqualFunc(r.fileColumns, r.config.Source.Columns, same))
}
