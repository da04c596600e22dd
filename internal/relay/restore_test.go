package relay

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

func TestOnlyWhatBothHaveCountsAsDeliveredAfterARestore(t *testing.T) {
	type lsns = []checkpoint.LSN
	for _, tt := range []struct {
		name          string
		server, kafka lsns
		want          checkpoint.LSN
	}{
		{"two from before the restore", lsns{0x110, 0x150, 0x190}, lsns{0x150, 0x110, 0x1A0}, 0x158},
		{"one without records between them", lsns{0x110, 0x130, 0x150}, lsns{0x110, 0x150}, 0x158},
		{"only new ones, whatever their time", lsns{0x110, 0x150}, lsns{0x120}, 0x100},
		{"a new one with the LSN of a lost one", lsns{0x110, 0x150, 0x190}, lsns{0x110, 0x190, 0x140}, 0x118},
		{"records from before the slot", lsns{0x110}, lsns{0x80, 0x110}, 0x118},
		{"topics that cannot be read", lsns{0x110}, nil, 0x100},
	} {
		h := &commonHistory{proven: 0x100}
		for _, commit := range tt.server {
			h.resent = append(h.resent, resentCommit{commit: commit, end: commit + 8})
		}
		for _, commit := range tt.kafka {
			h.addDelivered(commit)
		}
		if got := h.end(); got != tt.want {
			t.Errorf("%s: resumes at %s, want %s", tt.name, got, tt.want)
		}
	}
}

func TestCommitsThatAnEarlierRestoreLeftInTheTopicsAreNoEvidence(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	delivered := func(commit checkpoint.LSN, second int64) checkpoint.Position {
		return checkpoint.Position{LSN: commit + 8, CommitLSN: commit, CommitTime: at(second)}
	}
	cut := delivered(0x190, 5)
	cut.Cut = checkpoint.Cut{CommitLSN: 0x190, Changes: 1}
	for _, tt := range []struct {
		name  string
		last  checkpoint.Position
		want  checkpoint.LSN
		since int64
	}{
		{"a checkpoint that the server has", delivered(0x190, 5), 0x198, 14},
		{"one with the LSN of a new commit", delivered(0x190, 6), 0x158, 13},
		{"one that the server lacks", delivered(0x1A0, 5), 0x158, 13},
		{"one inside a transaction", cut, 0x158, 13},
	} {
		h := &commonHistory{proven: 0x100, resent: []resentCommit{
			{commit: 0x110, end: 0x118, time: at(1)}, {commit: 0x150, end: 0x158, time: at(4)},
			{commit: 0x190, end: 0x198, time: at(5)},
		}}
		// The first restore took back 0x120 and 0x160.
		for i, p := range []checkpoint.Position{
			delivered(0x110, 1), delivered(0x120, 2), delivered(0x160, 3), delivered(0x150, 4), tt.last,
		} {
			h.addCheckpoint(p, at(10+int64(i)))
		}
		h.addDelivered(0x120)
		if got := h.end(); got != tt.want || !h.since.Equal(at(tt.since)) {
			t.Errorf("%s: resumes at %s and reads from %d, want %s and %d", tt.name, got, h.since.Unix(), tt.want, tt.since)
		}
	}
}

func TestAPrimaryThatIsReadOnlyForAMomentIsWaitedFor(t *testing.T) {
	for _, tt := range []struct {
		name                string
		ranHere, sawPrimary bool
		atOnce, afterAnHour bool
	}{
		{"a first start", false, false, false, false},
		{"a start during the moment", true, false, true, false},
		{"a running process", true, true, true, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := &session{services: services{memory: &startMemory{wasPrimary: tt.sawPrimary}}}
			s.o.Intervals = s.o.Intervals.withDefaults()
			s.facts.Managed, s.facts.Database.InRecovery, s.facts.Database.SystemID = true, true, "7"
			if tt.ranHere {
				s.facts.Checkpoint = checkpoint.Checkpoint{
					Position: checkpoint.Beginning(0x100), Source: checkpoint.Source{SystemID: "7"},
				}
			}
			atOnce := errors.Is(s.awaitPromotion(), errReadOnly)
			<-time.After(time.Hour)
			if later := errors.Is(s.awaitPromotion(), errReadOnly); atOnce != tt.atOnce || later != tt.afterAnHour {
				t.Errorf("%s: waits at once: %t, after an hour: %t", tt.name, atOnce, later)
			}
		})
	}
}

func TestAnExistingPublicationWaitsForAPromotionIfTablesMustBeRead(t *testing.T) {
	for _, tt := range []struct {
		never   bool
		primary string
		waits   bool
	}{{false, "", true}, {true, "", false}, {false, "host=primary", false}} {
		s := &session{services: services{memory: &startMemory{wasPrimary: true}}}
		s.facts.SlotFound, s.facts.Database.InRecovery = true, true
		s.o.Snapshot.Never, s.o.Snapshot.PrimaryDSN = tt.never, tt.primary
		if err := s.awaitPromotion(); errors.Is(err, errReadOnly) != tt.waits {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}

func TestAPromotionDuringAStartEndsTheSession(t *testing.T) {
	for _, tt := range []struct {
		standby  bool
		timeline int32 // as read after the stream was opened on timeline 2
		want     error
	}{{false, 3, errPromoted}, {false, 2, nil}, {true, 1, nil}, {true, 3, nil}} {
		s := &session{}
		s.system.Timeline = 2
		s.facts.Database.InRecovery, s.facts.Database.Timeline = tt.standby, tt.timeline
		if err := s.adoptTimeline(); !errors.Is(err, tt.want) {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}

func TestNoRemedyForARestoreIsGuessedWhileAnotherInstanceHoldsTheSlot(t *testing.T) {
	for cause, refuses := range map[error]bool{nil: true, errors.New("denied"): true, replication.ErrSlotActive: false} {
		err := refuseRestored(new(restoredError).refusal(0x100), cause)
		if _, refused := errors.AsType[*checkpoint.Refusal](err); refused != refuses || err == nil {
			t.Errorf("after %v: %v", cause, err)
		}
	}
}

func TestTheComparisonAfterARestoreOutlastsAnOutage(t *testing.T) {
	const slot, early, exact checkpoint.LSN = 0x100, 0x200, 0x300
	const long = time.Hour
	down := errors.New("connection refused")
	for _, tt := range []struct {
		name         string
		first, later error
		outage, stop time.Duration
		want         checkpoint.LSN
		took         time.Duration // or one back-off more
	}{
		{"no outage", down, down, 0, long, exact, 0},
		{"a broker restarts", down, down, 90 * time.Second, long, exact, 90 * time.Second},
		{"Kafka stays away", down, down, long, long, early, comparisonPatience},
		{"walrelay is stopped", down, down, long, time.Second, early, time.Second},
		{"its own walsender keeps the slot", down, replication.ErrSlotActive, long, long, early, comparisonPatience},
		{"another instance has the slot", replication.ErrSlotActive, down, long, long, early, 0},
		{"no right to read", kerr.TopicAuthorizationFailed, down, long, long, early, 0},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), tt.stop)
				defer cancel()
				began := time.Now()
				compare := func(context.Context, checkpoint.Position) (checkpoint.LSN, error) {
					switch since := time.Since(began); {
					case since >= tt.outage:
						return exact, nil
					case since == 0:
						return early, tt.first
					}
					return slot, tt.later
				}
				lsn, err := untilAllRead(ctx, zerolog.Nop(), checkpoint.Position{}, compare)
				if lsn != tt.want || lsn == exact && err != nil || lsn != exact && !errors.Is(err, tt.first) {
					t.Errorf("got %s with the error %v, want %s", lsn, err, tt.want)
				}
				if took := time.Since(began); took < tt.took || took > tt.took+10*time.Second {
					t.Errorf("took %s, want %s", took, tt.took)
				}
			})
		})
	}
}
