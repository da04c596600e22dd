package scaffold

import (
	"github.com/walrelay/walrelay/internal/config"
	"github.com/walrelay/walrelay/internal/relay/anchor"
)

// turnsReplayOff reports whether the connector's anchor slot would put other slots at risk.
func (d Draft) turnsReplayOff() bool {
	c := config.Config{Name: d.Name}
	c.FillNames()
	return d.failoverSlots.HasAnchor(c.Source.Slot)
}

const replayOffReason = anchor.BlocksFailoverSlots + "; see docs/reference/services.md#the-extension-pg_failover_slots"

func (d Draft) replayYAML() string {
	if !d.turnsReplayOff() {
		return ""
	}
	return "replay:\n  retain-wal: 0  # off: " + replayOffReason + "\n"
}

func (d Draft) replayRemarks() []string {
	if !d.turnsReplayOff() {
		return nil
	}
	return []string{"replay is turned off: " + replayOffReason}
}
