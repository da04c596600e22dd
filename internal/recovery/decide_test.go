package recovery

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/replication"
)

var started = time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC)

// healthy is a connector that has delivered the commit at 800, and was idle up to 1000.
func healthy(changes ...func(*Facts)) Facts {
	db := replication.Database{SystemID: "1", Name: "shop", Timeline: 1, WALEnd: 5000}
	f := Facts{
		Checkpoint: checkpoint.Checkpoint{
			Source: db.Source(), Position: checkpoint.Position{LSN: 1000, CommitLSN: 800, CommitTime: started.Add(time.Hour)},
		},
		State: gapstate.State{ServerStart: started}, Database: db, ServerStart: started,
		Slot: replication.Slot{Name: "s", ConfirmedFlush: 500}, Anchor: replication.Slot{Name: "s_anchor", ConfirmedFlush: 100},
	}
	for _, change := range changes {
		change(&f)
	}
	return f
}

func noSlot(f *Facts)       { f.Slot = replication.Slot{} }
func noAnchor(f *Facts)     { f.Anchor = replication.Slot{} }
func invalidated(f *Facts)  { f.Slot.Invalidation, f.Anchor.Invalidation = "wal_removed", "wal_removed" }
func otherCluster(f *Facts) { f.Database.SystemID = "2" }
func restarted(f *Facts)    { f.ServerStart = started.Add(2 * time.Hour) }

func slotAt(lsn checkpoint.LSN) func(*Facts)   { return func(f *Facts) { f.Slot.ConfirmedFlush = lsn } }
func walEnd(lsn checkpoint.LSN) func(*Facts)   { return func(f *Facts) { f.Database.WALEnd = lsn } }
func replayed(lsn checkpoint.LSN) func(*Facts) { return func(f *Facts) { f.Replayed = lsn } }

func promotedAt(lsn checkpoint.LSN) func(*Facts) {
	return func(f *Facts) {
		f.Database.Timeline, f.History = 2, []replication.TimelineSwitch{{Timeline: 1, At: lsn}}
		noAnchor(f)
	}
}

func TestTheDecisionAboutASlot(t *testing.T) {
	for name, tt := range map[string]struct {
		facts Facts
		want  string // cause, way, fork, and what else is true
	}{
		"healthy":                   {healthy(), "none nothing 0 same"},
		"an earlier crash":          {healthy(replayed(300)), "none nothing 0 same"},
		"a crash since":             {healthy(restarted, replayed(1000)), "none nothing 0"},
		"dropped":                   {healthy(noSlot), "missing from-anchor 0 same"},
		"both dropped":              {healthy(noSlot, noAnchor), "missing new-slot 0 same"},
		"half created":              {healthy(slotAt(0), noAnchor), "missing new-slot 0 same"},
		"invalidated":               {healthy(invalidated), "invalidated new-slot 0 same"},
		"advanced":                  {healthy(slotAt(1001)), "ahead from-anchor 0 same"},
		"recreated":                 {healthy(slotAt(1001), noAnchor), "ahead keep-slot 0 same"},
		"advanced into a cut":       {healthy(slotAt(1001), noAnchor, func(f *Facts) { f.Checkpoint.Position.Cut.CommitLSN = 1100 }), "ahead new-slot 0 same"},
		"recreated too early":       {healthy(slotAt(1001), noAnchor, func(f *Facts) { f.SlotLacksTables = true }), "ahead new-slot 0 same"},
		"the anchor is ahead":       {healthy(noSlot, func(f *Facts) { f.Anchor.ConfirmedFlush = 1001 }), "missing new-slot 0 same"},
		"publication dropped":       {healthy(func(f *Facts) { f.PublicationGone = true }), "publication new-slot 0 same"},
		"failover with the slot":    {healthy(promotedAt(900)), "none nothing 900"},
		"failover":                  {healthy(promotedAt(1000), noSlot), "missing new-slot 0"},
		"failover loses idle WAL":   {healthy(promotedAt(900), noSlot), "missing new-slot 900"},
		"failover loses commits":    {healthy(promotedAt(800), noSlot), "missing new-slot 800 accept"},
		"only commits are lost":     {healthy(promotedAt(700)), "commits-lost from-fork 700 accept"},
		"a new slot after the fork": {healthy(promotedAt(700), slotAt(750)), "ahead keep-slot 700 accept"},
		"an older timeline":         {healthy(noSlot, func(f *Facts) { f.Checkpoint.Source.Timeline = 2 }), "missing new-slot 0 accept"},
		"a backup whose WAL grew":   {healthy(restarted, replayed(700), noSlot, noAnchor), "missing new-slot 700 accept"},
		"a backup with a new slot":  {healthy(restarted, replayed(700), slotAt(750), noAnchor), "ahead keep-slot 700 accept"},
		"the same, started twice":   {healthy(restarted, walEnd(780), slotAt(750), noAnchor), "ahead keep-slot 780 accept"},
		"a disk with its slots":     {healthy(restarted, replayed(700)), "commits-lost ask-start 700 accept"},
		"a disk with its anchor":    {healthy(restarted, replayed(700), noSlot), "missing new-slot 700 accept"},
		"an upgrade":                {healthy(otherCluster, noSlot), "other-cluster new-slot 0 accept"},
		"a drained upgrade":         {healthy(otherCluster), "other-cluster keep-slot 0 accept"},
		"a subscriber's slot":       {healthy(otherCluster, func(f *Facts) { f.SlotMayRepeat = true }), "other-cluster new-slot 0 accept"},
	} {
		d := Decide(tt.facts)
		got := fmt.Sprintf("%s %s %d", d.Cause, d.Way, uint64(d.Fork))
		if d.SameServer {
			got += " same"
		}
		if d.NeedsAcceptance() {
			got += " accept"
		}
		if got != tt.want {
			t.Errorf("%s: %s, want %s", name, got, tt.want)
		}
	}
}

func TestAConnectorRecoversByItselfOnlyWithEvidence(t *testing.T) {
	first, now := healthy().Checkpoint.Source, started.Add(48*time.Hour)
	failover, seen := healthy(promotedAt(900), noSlot), Unattended{Seen: first}
	thrice := func(ago time.Duration) func(*Facts) {
		return func(f *Facts) {
			f.State.Recoveries = slices.Repeat([]gapstate.Recovery{{At: now.Add(-ago), Unattended: true}}, 3)
		}
	}
	for name, tt := range map[string]struct {
		facts   Facts
		process Unattended
		refusal string
	}{
		"invalidated":                {healthy(invalidated), Unattended{}, ""},
		"a failover":                 {failover, seen, ""},
		"a manager's new slot":       {healthy(promotedAt(1000), slotAt(2000)), seen, ""},
		"a new process":              {failover, Unattended{}, "may be a copy"},
		"dropped":                    {healthy(noSlot), seen, "on purpose"},
		"dropped after the failover": {failover, Unattended{Seen: failover.Database.Source()}, "on purpose"},
		"interrupted":                {healthy(noSlot, noAnchor), Unattended{Begun: first}, ""},
		"lost commits":               {healthy(promotedAt(700), noSlot), seen, "lacks delivered commits"},
		"another cluster":            {healthy(otherCluster, invalidated), seen, "another cluster"},
		"not caught up":              {healthy(invalidated, func(f *Facts) { f.State.Behind = true }), seen, "caught up"},
		"three times today":          {healthy(invalidated, thrice(23*time.Hour)), seen, "3 times"},
		"three times yesterday":      {healthy(invalidated, thrice(25*time.Hour)), seen, ""},
	} {
		err := tt.process.verify(tt.facts, Decide(tt.facts), now)
		if (err == nil) != (tt.refusal == "") || !strings.Contains(fmt.Sprint(err), tt.refusal) {
			t.Errorf("%s: %v, want %q", name, err, tt.refusal)
		}
	}
}
