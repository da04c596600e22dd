package connector

import (
	"errors"
	"fmt"
	"sync"
	"time"
)

// The roles of a working instance, as shown by /readyz.
const (
	RoleLeader  = "leader"  // it delivers
	RoleStandby = "standby" // another instance delivers, and this one is ready to take over
)

// RoleOf returns the role of an instance in phase p; empty while it has none.
func RoleOf(p Phase) string {
	switch p {
	case PhaseStreaming, PhasePolling:
		return RoleLeader
	case PhaseStandby:
		return RoleStandby
	}
	return ""
}

// Ready returns nil if an instance has a role and no problems. Otherwise it returns the reason.
func Ready(p Phase, problems []string) error {
	if RoleOf(p) == "" {
		return errors.New("phase " + string(p))
	}
	if len(problems) > 0 {
		return errors.New(problems[0])
	}
	return nil
}

// RefusedAfter is how long credentials may be refused before the process counts as unhealthy. It leaves time to
// change a password on both sides.
const RefusedAfter = 2 * time.Minute

// CredentialsHealth tracks how long the database or Kafka has refused the credentials. It is safe for concurrent use.
type CredentialsHealth struct {
	mu    sync.Mutex
	since time.Time // zero while they are accepted
}

// Refused records the outcome of a connection attempt.
// It reports whether this is the first refusal in a row, which callers log even during an outage.
func (c *CredentialsHealth) Refused(refused bool) (first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !refused:
		c.since = time.Time{}
	case c.since.IsZero():
		c.since = time.Now()
		return true
	}
	return false
}

// Healthy returns an error once the credentials have been refused for RefusedAfter.
func (c *CredentialsHealth) Healthy() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.since.IsZero() || time.Since(c.since) < RefusedAfter {
		return nil
	}
	return fmt.Errorf("the credentials have been refused for %s: correct them; restart unless they come from a file",
		time.Since(c.since).Round(time.Second))
}

// IsOutage reports whether an instance in phase p is trying to get a role. It passes through several such phases with
// each attempt, so the status times them as one.
func IsOutage(p Phase) bool { return RoleOf(p) == "" && p != PhaseStopping && p != PhaseStopped }

// PhaseSince returns the time that the status shows after a change of phase. since is the time that it showed before.
func PhaseSince(from, to Phase, since, now time.Time) time.Time {
	if from == to {
		return since
	}
	if IsOutage(from) && IsOutage(to) && !since.IsZero() {
		return since
	}
	return now
}
