package relay

import "github.com/walrelay/walrelay/internal/tables/audit"

// auditLag is the lag in seconds above which the audit pauses. An idle stream lags by up to Intervals.Idle.
const auditLag = 5

func (s *session) auditOptions() audit.Options {
	o, status := s.o.Audit, s.status
	o.Enabled = o.Enabled && !s.o.UntilCaughtUp && !s.o.Snapshot.Only // it would not finish, but delay the end
	o.Interval, o.Board, o.Logger = 2*s.o.Intervals.Catalog, s.tables.Audit, s.log
	o.Lagging = func() bool { return status.stall.Took() > 0 || status.current().LagSeconds > auditLag }
	return o
}
