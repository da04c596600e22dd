package recovery

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/recovery/unsent"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// shownTables is how many names a message lists.
const shownTables = 8

// Report describes a recovery, before or after it is applied.
type Report struct {
	Connector string `json:"connector"`
	Cause     Cause  `json:"cause"`
	Way       Way    `json:"action"`
	Applied   bool   `json:"applied"`
	From      string `json:"from_lsn"`
	To        string `json:"to_lsn,omitempty"` // once it is applied

	Happened string   `json:"happened"`
	Steps    []string `json:"steps"`
	// Losses cannot be repaired. The status has each until it is dismissed.
	Losses []string `json:"losses"`
	// Undone lists the events in Kafka whose commits the server has lost.
	Undone []unsent.UndoneEvent `json:"undone_events,omitempty"`
	// Absent counts, by topic, the events that AcceptKafka sends. Running means that it does so beside the connector.
	Absent  map[string]int64 `json:"absent_events,omitempty"`
	Running bool             `json:"running,omitempty"`
}

// String returns the text for the confirmation prompt.
func (r Report) String() string {
	if r.Way == Nothing {
		return fmt.Sprintf("Connector %s needs no recovery: %s.\n", r.Connector, r.Happened)
	}
	lines := []string{fmt.Sprintf("What happened to connector %s:", r.Connector), "  " + r.Happened, "What recover does:"}
	lines = append(lines, prefixed("  ", r.Steps)...)
	if len(r.Losses) > 0 {
		lines = slices.Concat(lines, []string{"What cannot be repaired:"}, prefixed("  ", r.Losses))
	}
	return strings.Join(append(lines, undoneLines(r.Undone)...), "\n") + "\n"
}

// prefixed also escapes line breaks, with which a table's name could imitate a line.
func prefixed(prefix string, lines []string) (result []string) {
	for _, line := range lines {
		result = append(result, prefix+quoting.Terminal(line))
	}
	return result
}

// happened describes the cause.
func (s *session) happened() string {
	slot, was := s.facts.Slot, s.Live.Source
	text := map[Cause]string{
		Healthy:         fmt.Sprintf("slot %s continues its checkpoint", s.o.Slot),
		Missing:         fmt.Sprintf("slot %q does not exist", s.o.Slot),
		Invalidated:     fmt.Sprintf("PostgreSQL has invalidated slot %q (%s)", s.o.Slot, slot.Invalidation),
		Ahead:           fmt.Sprintf("slot %q was created anew or advanced, and begins at %s", s.o.Slot, slot.ConfirmedFlush),
		CommitsLost:     fmt.Sprintf("slot %q has survived", s.o.Slot),
		PublicationGone: fmt.Sprintf("publication %q was dropped or replaced", s.o.Publications.Publication),
		OtherCluster: fmt.Sprintf("the checkpoint belongs to database %q of cluster %s, and this is database %q of cluster %s",
			was.Database, was.SystemID, s.DB.Name, s.DB.SystemID),
	}[s.decision.Cause]
	if s.sameCluster() && was.Timeline < s.DB.Timeline {
		text += fmt.Sprintf(", after a failover or a point-in-time restore: the server was promoted from timeline %d to %d",
			was.Timeline, s.DB.Timeline)
	}
	switch {
	case s.decision.LostCommits:
		text += ", and " + s.lostCommits()
	case s.decision.Restored:
		text += ", and the server was restored"
	}
	return text
}

// gapLength continues happened. It is empty if the checkpoint has no time.
func (s *session) gapLength(now time.Time) string {
	from := tablestate.SkippedWindow(s.Live, "", now).From
	if from.IsZero() {
		return ""
	}
	return fmt.Sprintf("; the gap began at %s, and is %s long so far", formatTime(from), max(now.Sub(from), 0).Round(time.Second))
}

func (s *session) lostCommits() string {
	const text = "the server has lost commits that are in Kafka"
	at := s.Live.Position
	if s.decision.Fork == 0 {
		return fmt.Sprintf("%s: its timeline %d does not descend from timeline %d", text, s.DB.Timeline, s.Live.Source.Timeline)
	}
	return fmt.Sprintf("%s, from LSN %s to %s (%s)", text, s.decision.Fork, at.CommitLSN, formatTime(at.CommitTime))
}

// period describes the time of the gap.
func (s *session) period() string {
	return fmt.Sprintf("between %s and the recovery of %s",
		formatTime(tablestate.SkippedWindow(s.Live, "", time.Now()).From), formatTime(time.Now()))
}

func formatTime(t time.Time) string {
	if t.IsZero() {
		return "an unknown time"
	}
	return t.UTC().Format(time.RFC3339)
}

// steps says what the decision does to the slot.
func (s *session) steps() (lines []string) {
	switch s.decision.Way {
	case FromFork:
		return []string{fmt.Sprintf("The connector continues at %s, where the new timeline begins. Consumers miss no change.", s.decision.Fork)}
	case FromAnchor:
		return []string{"The slot is restored from the anchor slot. No change is skipped or sent twice."}
	case KeepSlot:
		lines = append(lines, "The connector continues where that slot begins, and consumers get each change from there on.")
	case NewSlot:
		if s.facts.SlotLacksTables && !s.o.Existing {
			lines = append(lines, "The publications are completed.")
		}
		if s.facts.SlotMayRepeat {
			lines = append(lines, "The existing slot is dropped, because its changes may come from copying the database.")
		}
		lines = append(lines, "A new slot is created, which waits for the open transactions of the cluster. "+
			"Consumers get each change from then on.")
	}
	if s.DB.WALEnd < s.Live.Position.LSN {
		lines = append(lines, "Positions go backwards, so a consumer that compares them would skip new records; see "+
			"docs/how-to/move-postgres.md#if-positions-go-backwards")
	}
	return lines
}

// refusal is for a start, or a recovery without --accept-source.
func (s *session) refusal() error {
	return advise.With(&checkpoint.Refusal{
		What: s.happened(),
		Risk: "the topics may have changes that this server lacks, and lack changes that it has",
	},
		"if this server replaces the former one, continue with "+advise.Recover(s.decision.NeedsAcceptance()),
		advise.OtherConnectors,
		"or point source.dsn to the former server",
		"or, if this server is a copy, give the file other brokers, or another name and other event topics")
}

// Explain returns the refusal of a start whose slot is lost together with WAL. The checks of a start see only one of
// the two, so their remedy would be refused. Otherwise it returns refused.
func Explain(ctx context.Context, o Options, refused error) error {
	s := &session{o: o}
	defer s.close(ctx)
	err := s.open(ctx)
	if err == nil {
		err = s.gather(ctx)
	}
	if err == nil {
		err = s.verifyOwners(ctx, false)
	}
	if err != nil {
		o.Logger.Debug().Err(err).Msg("cannot decide about the slot")
		return refused
	}
	if s.DB.WALLevel != "logical" { // the start has named the setting, and Aurora then hides the end of its WAL
		return refused
	}
	d := s.decision
	lacksWAL, lostSlot := d.LostCommits || d.Restored, d.SkipsWAL() || d.Way == FromAnchor
	if lacksWAL && lostSlot && !s.DB.InRecovery {
		return s.refusal()
	}
	return refused
}
