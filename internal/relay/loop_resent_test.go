package relay

import (
	"errors"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/replication"
)

func TestAWalsenderThatMustStayIsReportedAndReplacedLater(t *testing.T) {
	var log strings.Builder
	b := newBench(t)
	end := b.config.slotLSN + 100
	b.cp.Position.LSN, b.config.resends = end, resendsMore
	l := b.newLoop()
	l.log = zerolog.New(&log)
	l.committed.LSN = l.slotLSN // stands for whatever holds the slot back
	l.staleResend = staleResend{end: end, deadline: l.now}

	wait, err := l.endStaleResend(&replication.Event{Kind: replication.KindProgress, LSN: end})
	if wait || err != nil || !strings.Contains(log.String(), "cannot replace the walsender yet") {
		t.Fatalf("wait: %t, error: %v, log: %s", wait, err, &log)
	}
	if err := l.checkRestart(); err != nil {
		t.Errorf("while the slot is held back: %v", err)
	}
	l.committed.LSN = end
	if err := l.checkRestart(); !errors.Is(err, capture.ErrRenewWalsender) {
		t.Errorf("once the slot can pass the resent WAL: %v", err)
	}
}
