package recovery

import (
	"cmp"
	"slices"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/replication"
)

// Facts is the evidence for Decide. The checkpoint is not zero.
type Facts struct {
	Checkpoint checkpoint.Checkpoint
	State      gapstate.State // of the checkpoint

	Database    replication.Database
	History     []replication.TimelineSwitch
	ServerStart time.Time
	// Replayed is where the server's last recovery from a crash or a backup has ended; 0 after a clean start,
	// and if the server does not tell.
	Replayed checkpoint.LSN

	// Slot and Anchor are zero if they do not exist.
	Slot, Anchor replication.Slot
	// PublicationGone means that the main publication is missing, or newer than the slot.
	PublicationGone bool
	// SlotLacksTables means that a captured table is not published, or its publication is newer than the slot.
	SlotLacksTables bool
	// SlotMayRepeat means that the slot has changes which may be copies of delivered ones, as from a subscription.
	SlotMayRepeat bool
}

// Cause is why a connector cannot continue. It is also the label of walrelay_recoveries_total.
type Cause string

// The causes.
const (
	Healthy         Cause = "none"
	Missing         Cause = "missing"
	Invalidated     Cause = "invalidated"
	Ahead           Cause = "ahead"
	OtherCluster    Cause = "other-cluster" // or another database
	CommitsLost     Cause = "commits-lost"  // although the slot has survived
	PublicationGone Cause = "publication"
)

// Way is how a connector continues.
type Way string

// The ways. Only the last two skip WAL.
const (
	Nothing Way = "nothing"
	// AcceptKafka means that the slot is healthy, and the topics are new. Decide never returns it.
	AcceptKafka Way = "accept-kafka"
	// AskStart means that the slot was restored with the disk. Only a start finds out where the two histories part.
	AskStart   Way = "ask-start"
	FromFork   Way = "from-fork"
	FromAnchor Way = "from-anchor"
	KeepSlot   Way = "keep-slot"
	NewSlot    Way = "new-slot"
)

// Decision is the result of Decide.
type Decision struct {
	Cause Cause
	Way   Way

	// Foreign means that the checkpoint's LSNs, xids and OIDs mean nothing on this server.
	Foreign bool
	// Fork, if not 0, is before the checkpoint's position. The server lacks the checkpoint's WAL from there on.
	// Restored means that it has kept the timeline, so that it may lack earlier WAL too.
	Fork     checkpoint.LSN
	Restored bool
	// LostCommits means that the server lacks commits which are in Kafka.
	LostCommits bool
	// SlotIsNew means that the slot works, but begins after the WAL that the server and the topics have in common.
	SlotIsNew bool
	// BeforeCut means that such a slot would send a partly delivered transaction again, because somebody has advanced it.
	BeforeCut bool
	// SameServer means that the server has run since the checkpoint. Any other one may be a copy.
	SameServer bool
}

// SkipsWAL reports whether there is a gap.
func (d Decision) SkipsWAL() bool { return d.Way == KeepSlot || d.Way == NewSlot }

// NeedsAcceptance reports whether only --accept-source may continue.
func (d Decision) NeedsAcceptance() bool { return d.Foreign || d.LostCommits }

// Decide is the one decision about a slot, for recover, checkpoint set, a refused start and source.on-lost-slot.
func Decide(f Facts) Decision {
	d := compareHistories(f)
	common := cmp.Or(d.Fork, f.Checkpoint.Position.LSN)
	reaches := func(s replication.Slot) bool { return works(s) && !d.Foreign && s.ConfirmedFlush <= common }
	// If only the short WAL shows a restore, each slot is before its end. Only one from the disk has an anchor slot.
	mayBeNew := d.Restored && d.Fork != f.Replayed && f.Anchor.Name == ""
	intact := reaches(f.Slot) && !mayBeNew
	d.SlotIsNew = works(f.Slot) && !intact
	d.BeforeCut = d.SlotIsNew && !d.Foreign && !d.LostCommits && f.Slot.ConfirmedFlush <= f.Checkpoint.Position.Cut.CommitLSN
	d.Cause = causeOf(f, d)

	switch walIsShort := f.Database.WALEnd < f.Checkpoint.Position.LSN; {
	case f.PublicationGone:
		d.Way = NewSlot
	case intact && d.Restored && d.LostCommits, intact && d.Restored && walIsShort:
		d.Way = AskStart
	case intact && d.LostCommits:
		d.Way = FromFork
	case intact:
		d.Way = Nothing
	case reaches(f.Anchor) && !d.Restored:
		d.Way = FromAnchor
	case d.SlotIsNew && !d.BeforeCut && !f.SlotLacksTables && !f.SlotMayRepeat:
		d.Way = KeepSlot
	default:
		d.Way = NewSlot
	}
	return d
}

// works reports whether a slot can stream. One whose creation has not ended has no position.
func works(s replication.Slot) bool { return s.Invalidation == "" && s.ConfirmedFlush > 0 }

func causeOf(f Facts, d Decision) Cause {
	switch {
	case replication.CheckSource(f.Checkpoint.Source, f.Database) != nil:
		return OtherCluster
	case f.Slot.Invalidation != "":
		return Invalidated
	case !works(f.Slot):
		return Missing
	case d.SlotIsNew:
		return Ahead
	case f.PublicationGone:
		return PublicationGone
	case d.LostCommits:
		return CommitsLost
	}
	return Healthy
}

// compareHistories finds out how much of the delivered WAL the server has.
func compareHistories(f Facts) (d Decision) {
	cp, db := f.Checkpoint, f.Database
	at, timeline := cp.Position, cmp.Or(cp.Source.Timeline, db.Timeline)
	left := slices.IndexFunc(f.History, func(s replication.TimelineSwitch) bool { return s.Timeline == timeline })
	// A server that was started after the checkpoint has written all WAL beyond its recovery since.
	lastSeen := slices.MaxFunc([]time.Time{cp.LastPoll.At, at.CommitTime, f.State.ServerStart}, time.Time.Compare)
	startedSince := !lastSeen.IsZero() && f.ServerStart.After(lastSeen)
	switch {
	case replication.CheckSource(cp.Source, db) != nil:
		return Decision{Foreign: true}
	case timeline != db.Timeline && left < 0: // a backup from before a failover
		return Decision{Foreign: true, LostCommits: true}
	case timeline != db.Timeline:
		if fork := f.History[left].At; fork < at.LSN {
			d.Fork = fork
		}
	case startedSince && f.Replayed > 0 && f.Replayed < at.LSN:
		d.Fork, d.Restored = f.Replayed, true
	case db.WALEnd < at.LSN:
		d.Fork, d.Restored = db.WALEnd, true
	default:
		d.SameServer = f.ServerStart.Equal(f.State.ServerStart)
	}
	// The position of an idle stream can be past the fork, although the server has every delivered commit.
	d.LostCommits = d.Fork != 0 && max(at.CommitLSN, at.Cut.CommitLSN) >= d.Fork
	return d
}
