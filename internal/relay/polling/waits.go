package polling

import (
	"cmp"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector"
)

// currentWait decides whether the poller is stalled, and why. p.mu must be held.
func (p *Poller) currentWait(now time.Time) connector.Wait {
	trouble := p.o.Kafka.Trouble
	if w, ok := p.stall.Wait(now, "marked", trouble.Cause); ok {
		return w
	}
	if e := p.wait.board.Status(); e != nil && len(p.failure) == 0 {
		return e.Wait()
	}
	took := now.Sub(p.busySince)
	if p.busySince.IsZero() || took < connector.WaitRepeat {
		return connector.Wait{}
	}
	w := connector.Wait{Code: problem.Waiting, Message: logmsg.PollWaits, Since: p.busySince}
	if len(p.failure) > 0 { // why the last session ended
		w.Code, w.Cause = p.failure[0].Code, p.failure[0].String()
		return w
	}
	w.Cause = cmp.Or(trouble.Cause(now.Add(-connector.WaitRepeat)),
		"a server has not answered; look for a lock on an outbox table in pg_stat_activity")
	w.Problem = fmt.Sprintf("no poll has finished for %s; %s", took.Round(time.Second), w.Cause)
	return w
}

func (p *Poller) waitLog() *connector.WaitLog {
	return &connector.WaitLog{Logger: p.o.Logger, Current: func(now time.Time) (connector.Wait, connector.Phase, uint64) {
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.currentWait(now), p.status.Phase, p.status.Records
	}}
}

// setBusy records that the poller works towards finishing a round, or has finished one.
func (p *Poller) setBusy(busy bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !busy {
		p.busySince = time.Time{}
	} else if p.busySince.IsZero() {
		p.busySince = time.Now()
	}
}
