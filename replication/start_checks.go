package replication

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// minVersion is PostgreSQL 14. It added logical messages to pgoutput, and a change's seq counts them.
const minVersion = 140000

// Facts is the input of the start checks, which are pure. The caller follows this order:
//
//  1. ReadDatabase, Tables, and NewPlan or Cover.
//  2. ReadSlot, ReadPublication and, if both exist, ReadOrder. Read the checkpoint without fencing. Its source and
//     horizons never change, so they can be trusted. Its position may be stale and is not used yet.
//  3. VerifyStart. Nothing has been created or changed so far.
//  4. Sync, OpenHorizon and, if there is no slot, CreateSlot. Wait for HorizonReached before CreateSlot, so that
//     both publications are certainly older than the slot. This costs nothing, because the server would wait for
//     the same transactions.
//  5. START_REPLICATION at 0/0, which acquires the slot. Then fence, and read the checkpoint to the end of its log
//     (DESIGN, invariant 3).
//  6. ReadDatabase and ReadSlot again, because another instance may have advanced the slot before step 5. They must
//     reach the server that streams (Stream.SameServer). System identifier, timeline and history come from the
//     streaming connection, queried before step 5.
//  7. VerifyResume. Nothing has been delivered or confirmed so far.
type Facts struct {
	// Managed is publication-mode: managed.
	Managed  bool
	Database Database

	SlotName  string
	Slot      Slot
	SlotFound bool
	// CustomSlot means that source.slot differs from its default, so it may name somebody else's slot.
	CustomSlot bool

	Publication      string // the main one; the second may join later, see its horizon
	PublicationFound bool
	// Create is the result of CreatePublicationSQL, if the publication is missing under publication-mode: existing.
	Create string
	// Order is the result of ReadOrder for Publication and SlotName.
	Order Order

	Checkpoint      checkpoint.Checkpoint
	CheckpointTopic string
	// CheckpointTopicUsed means that the topic's end offset is above 0. A missing checkpoint has then been lost.
	CheckpointTopicUsed bool
	// AnchorFound means that the connector's anchor slot exists. It is only created after the first checkpoint.
	AnchorFound bool
	// AnchorLost means that the anchor slot exists, but PostgreSQL has invalidated it.
	AnchorLost bool

	// Claims are the owners of the database's publications.
	Claims Claims

	// History are the switches to the server's timeline, from TIMELINE_HISTORY.
	History []TimelineSwitch
}

// VerifyStart checks, before anything is created, whether the connector may start. It returns all problems at once,
// each as a *checkpoint.Refusal.
func VerifyStart(f Facts) error {
	// Advice on slot and publication is only safe for their owner. Omit it if they have another owner or the
	// checkpoint is from another source.
	if err := errors.Join(verifySource(f), verifyOwner(f)); err != nil {
		return errors.Join(VerifyServer(f), err)
	}
	return errors.Join(
		VerifyServer(f),
		f.adviseOnSlot(verifySlot(f)),
		f.adviseOnSlot(verifyPublication(f)),
		verifyRanBefore(f),
	)
}

// VerifyResume checks whether the stream may resume from the checkpoint. Call it after acquiring the slot and
// reading the checkpoint.
func VerifyResume(f Facts) error {
	// Check the source first: the LSNs of another cluster are meaningless.
	if err := verifySource(f); err != nil {
		return err
	}
	if err := verifyOwner(f); err != nil {
		return err
	}
	if err := verifyReplayed(f); err != nil {
		return err
	}
	// On another timeline branch, the WAL end and the slot position are meaningless too.
	if err := verifyTimeline(f); err != nil {
		return err
	}
	return errors.Join(
		verifySlot(f),
		verifyRanBefore(f),
		verifyWALEnd(f),
		verifyConfirmed(f),
	)
}

// create returns the statement that creates the publication.
func (f Facts) create() string {
	if f.Create == "" {
		return createPublicationSQL(f.Publication, nil)
	}
	return f.Create
}

// SpareSlots is the advised number of free slots and walsenders. It allows for the anchor slot and replays.
const SpareSlots = 4

// VerifyServer is the part of VerifyStart that does not depend on the checkpoint.
func VerifyServer(f Facts) error {
	db := f.Database
	var problems []error
	if db.Version < minVersion {
		problems = append(problems, &checkpoint.Refusal{
			What:   fmt.Sprintf("PostgreSQL %d is too old", db.Version/10000),
			Remedy: "upgrade to PostgreSQL 14 or later",
		})
	}
	// From PostgreSQL 19 on, wal_level = replica switches to logical when the first logical slot is created.
	if db.WALLevel != "logical" && (db.WALLevel != "replica" || db.Version < 190000) {
		r := advise.WithChange(&checkpoint.Refusal{
			What: fmt.Sprintf("wal_level is %s, but logical replication requires wal_level = logical", db.WALLevel),
			SQL:  "ALTER SYSTEM SET wal_level = logical", Restart: true,
		}, checkpoint.ServerChange{Setting: "wal_level", Value: "logical"})
		problems = append(problems, advise.With(r, problem.Run(r.SQL)+", then restart PostgreSQL (on a managed service, "+
			"set rds.logical_replication or its equivalent; under Patroni, use patronictl edit-config)"))
	}
	if !db.Role.Superuser && !db.Role.Replication {
		problems = append(problems, refuseReplicationRight(db.Role.Name, nil))
	}
	if db.InRecovery && f.Managed {
		problems = append(problems, &checkpoint.Refusal{
			What: "the server is a standby, where publications cannot be created or altered",
			Remedy: "point source.dsn to the primary (target_session_attrs=read-write finds it among several " +
				"hosts), or create the publication there and set source.publication-mode: existing",
		})
	}
	if !f.SlotFound && db.MaxSlots > 0 && db.Slots >= db.MaxSlots {
		change := checkpoint.ServerChange{Setting: "max_replication_slots", Value: fmt.Sprint(db.Slots + SpareSlots)}
		full := advise.WithChange(&checkpoint.Refusal{
			What: fmt.Sprintf("no replication slot is free for %q: %d of max_replication_slots = %d are in use",
				f.SlotName, db.Slots, db.MaxSlots),
			SQL: "ALTER SYSTEM SET max_replication_slots = " + change.Value, Restart: true,
		}, change)
		problems = append(problems, advise.With(full,
			"raise max_replication_slots (needs a restart of PostgreSQL): "+problem.Run(full.SQL),
			"or drop an unused slot: "+problem.Run("SELECT slot_name, active FROM pg_replication_slots")))
	}
	return errors.Join(problems...)
}

func verifySource(f Facts) error {
	cp := f.Checkpoint
	if err := f.Claims.VerifyCheckpoint(f.CheckpointTopic, OwnerOf(cp), cp.Source, f.Database); err != nil {
		return err
	}
	return CheckSource(cp.Source, f.Database)
}

// adviseOnSlot replaces the remedy of a refusal if nothing shows that the slot is this connector's. The commands
// that drop a slot would refuse it.
func (f Facts) adviseOnSlot(err error) error {
	r, ok := errors.AsType[*checkpoint.Refusal](err)
	if ok && f.SlotFound && f.CustomSlot && f.Checkpoint.IsZero() && !f.Claims.OwnsSlot(f.SlotName) {
		r.Remedy = "the slot may belong to another program: " + correctSlot +
			"; to take over a working slot, set source.publication to the publication that it was used with"
	}
	return err
}

// CheckSource returns a *checkpoint.Refusal if a checkpoint's cluster or database differs from the server's. A zero
// cp matches every server.
func CheckSource(cp checkpoint.Source, db Database) error {
	if cp == (checkpoint.Source{}) {
		return nil
	}
	if cp.SystemID != db.SystemID {
		return problem.WithID("checkpoint-of-other-cluster", advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("the checkpoint belongs to another cluster: its system identifier is %s, "+
				"the server's is %s", cp.SystemID, cmp.Or(db.SystemID, "unknown")),
			Risk: "positions of two clusters cannot be compared, so changes would be skipped or repeated " +
				"without notice",
		},
			"point source.dsn to the cluster that the checkpoint belongs to",
			"after pg_upgrade or a restore of a dump run "+advise.Recover(true),
			"for a different database, use another connector name, and for a copy also other topics",
			"in CI, use other brokers",
			"only if the old one no longer exists and no connector uses it (such as a recreated development database), "+
				"run "+problem.Run("walrelay reset -c FILE")+", then start"))
	}
	if cp.Database != db.Name {
		return problem.WithID("checkpoint-of-other-database", advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("the checkpoint belongs to database %q, source.dsn names %q", cp.Database, db.Name),
			Risk: "the changes of one database would continue the topics of another",
		},
			"correct source.dsn, or, if the database was renamed, run "+
				advise.Recover(true),
			"for a different database, use another connector name, and for a copy also other topics",
			fmt.Sprintf("if %q no longer exists, run %s, then start", cp.Database, problem.Run("walrelay reset -c FILE"))))
	}
	return nil
}

// verifyOwner checks the ownership of the slot and the managed publications.
func verifyOwner(f Facts) error {
	if f.SlotFound {
		if err := VerifySlotKind(f.Slot, f.Database.Name); err != nil {
			return err
		}
	}
	claims := f.Claims.Trust(f.Checkpoint, f.Database)
	if err := claims.VerifySlot(f.SlotName); err != nil || !f.Managed {
		return err
	}
	adopted := f.SlotFound && f.Checkpoint.IsZero()
	return claims.VerifyPublications(adopted, f.Publication, f.Publication+InsertSuffix)
}

// verifySlot checks that the slot has the right options and is not invalidated.
func verifySlot(f Facts) error {
	s := f.Slot
	switch {
	case !f.SlotFound:
		return verifySlotMissing(f)
	case s.TwoPhase:
		return problem.WithID("slot-two-phase", &checkpoint.Refusal{
			What: fmt.Sprintf("slot %q was created with two_phase, which sends prepared transactions before "+
				"they commit", s.Name),
			Remedy: "set source.slot to another name; walrelay creates that slot with the right options",
		})
	case s.Temporary:
		return problem.WithID("slot-temporary", &checkpoint.Refusal{
			What:   fmt.Sprintf("slot %q is temporary and ends with the session that created it", s.Name),
			Remedy: "set source.slot to another name",
		})
	case s.Invalidation != "" || s.WALStatus == "lost":
		return refuseLostSlot(f)
	}
	return nil
}

func refuseLostSlot(f Facts) error {
	s := f.Slot
	from := max(s.ConfirmedFlush, f.Checkpoint.Position.LSN)
	again := []string{problem.Run("walrelay slot drop -c FILE") + ", then start again"}
	if !f.Checkpoint.IsZero() {
		again = replaceSlot()
	}
	prevent := "raise max_slot_wal_keep_size (or idle_replication_slot_timeout)"
	switch s.Invalidation {
	case "rows_removed": // vacuum on the primary removed catalog rows that a standby's slot needs
		prevent = "on the standby, set hot_standby_feedback = on and primary_slot_name to a physical slot"
	case "wal_level_insufficient":
		prevent = "keep wal_level = logical on the primary"
	}
	return problem.WithID("slot-invalidated", advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("slot %q is lost (wal_status %s, reason %s): PostgreSQL has invalidated it",
			s.Name, cmp.Or(s.WALStatus, "unknown"), cmp.Or(s.Invalidation, "unknown")),
		Risk: fmt.Sprintf("changes that were committed after %s and are not in Kafka cannot be read from the "+
			"WAL any more", from),
	}, append(again, prevent+" so that it does not happen again")...))
}

// startFromScratch is the remedy if the position has to be abandoned.
func startFromScratch() string {
	return problem.Run("walrelay reset -c FILE") + ", then start, which reads the tables again " +
		"and sends deletes for the rows that are gone, unless their snapshots are off"
}

// replaceSlot is the remedy if the slot of a connector with a checkpoint is lost or missing.
func replaceSlot() []string {
	return []string{"restore or replace the slot, and send what is missing: " + advise.Recover(false), advise.OtherConnectors}
}

// verifySlotMissing allows a missing slot only on a first start.
func verifySlotMissing(f Facts) error {
	if f.Checkpoint.IsZero() {
		return nil // verifyRanBefore handles an emptied topic
	}
	p := f.Checkpoint.Position.LSN
	return problem.WithID("slot-missing", advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("slot %q does not exist, although the checkpoint in topic %q is at %s: it was dropped, "+
			"or lost in a failover; Patroni drops the slots that it does not know when PostgreSQL restarts",
			f.SlotName, f.CheckpointTopic, p),
		Risk: fmt.Sprintf("changes committed after %s may be missing: a new slot begins where it is created", p),
	}, append(replaceSlot(),
		"with Patroni, first add the slots to ignore_slots (docs/how-to/high-availability.md#patroni)")...))
}

// verifyPublication refuses a slot without its publication. Creating the publication now would make it newer than
// the slot's WAL (see Order).
func verifyPublication(f Facts) error {
	if !f.SlotFound {
		if !f.PublicationFound && !f.Managed {
			return refuseNoPublication(f.Publication, f.create())
		}
		return nil
	}
	if err := verifyPublicationName(f); err != nil {
		return err
	}
	drop := problem.Run("walrelay slot drop -c FILE")
	remedy := drop + ", then start again: publications are created first, then the slot"
	risk := fmt.Sprintf("changes committed between the slot's position %s and the new slot are not streamed; "+
		"a snapshot reads the rows", f.Slot.ConfirmedFlush)
	if !f.PublicationFound {
		what := fmt.Sprintf("slot %q exists but its publication %q does not, "+
			"and a slot cannot be used with a publication created after it", f.SlotName, f.Publication)
		if !f.Managed {
			remedy = drop + ", " + f.create() + ", then start again: the publication first, then the slot"
		}
		if !f.Checkpoint.IsZero() {
			what = fmt.Sprintf("publication %q was dropped while slot %q was in use, "+
				"and a slot cannot be used with a publication created after it", f.Publication, f.SlotName)
			risk = fmt.Sprintf("changes committed after %s cannot be streamed", f.Checkpoint.Position.LSN)
			remedy = advise.Recover(false)
			if !f.Managed {
				remedy = f.create() + ", then " + remedy
			}
		}
		return problem.WithID("slot-without-publication", advise.With(&checkpoint.Refusal{What: what, Risk: risk}, remedy))
	}
	// If there is a checkpoint, its horizons have been respected, regardless of the probe.
	if f.Order == OrderSlotFirst && f.Checkpoint.IsZero() {
		return RefuseNewPublication(f.Publication, f.SlotName, f.Slot.ConfirmedFlush, nil)
	}
	return nil
}

// verifyPublicationName refuses a change of source.publication to one that does not exist, if it can be undone.
func verifyPublicationName(f Facts) error {
	used := f.Checkpoint.Publications
	if f.PublicationFound || len(used) == 0 {
		return nil
	}
	if _, found := f.Claims.Find(used[0].Name); !found {
		return nil
	}
	return problem.WithID("publication-name-changed", &checkpoint.Refusal{
		What: fmt.Sprintf("source.publication was changed from %q to %q, which does not exist, "+
			"and a slot cannot be used with a publication created after it", used[0].Name, f.Publication),
		Remedy: fmt.Sprintf("set source.publication back to %q", used[0].Name),
	})
}

// verifyRanBefore refuses a start without a checkpoint if there is evidence that this connector ran before.
func verifyRanBefore(f Facts) error {
	if !f.Checkpoint.IsZero() || !f.CheckpointTopicUsed && !f.AnchorFound {
		return nil
	}
	sign := fmt.Sprintf("topic %q has been written to", f.CheckpointTopic)
	if !f.CheckpointTopicUsed {
		sign = "its anchor slot exists"
	}
	step := "if the checkpoint is lost, or this cluster replaces the former one, send what the topics lack: " +
		problem.Run(advise.AcceptKafkaCommand)
	if !f.SlotFound || f.Slot.Invalidation != "" { // that command needs the slot
		step = "the slot is lost too, so set the position by hand, to the confirmed_flush_lsn of the anchor slot " +
			"if there is one: " + advise.SetLSN("L")
	}
	return problem.WithID("checkpoint-lost", advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("there is no checkpoint in topic %q, although this connector ran before: %s",
			f.CheckpointTopic, sign),
		Risk: "the delivered position is unknown, so changes would be repeated or missing",
	},
		"check kafka.brokers and kafka.checkpoint-topic, or restore the topic",
		step,
		"or start from scratch: "+startFromScratch(),
		"the topic must have cleanup.policy=compact, as retention deletes the checkpoint"))
}

// ErrStandbyBehind is the cause of a refusal that passes by itself. After a crash, a standby accepts connections before
// it has replayed all the WAL that it once sent.
var ErrStandbyBehind = errors.New("the standby is still replaying WAL")

// verifyReplayed refuses a standby that may yet reach the checkpoint.
func verifyReplayed(f Facts) error {
	db, p, timeline := f.Database, f.Checkpoint.Position.LSN, f.Checkpoint.Source.Timeline
	if !db.InRecovery || p <= db.WALEnd || timeline < db.Timeline && verifyTimeline(f) != nil {
		return nil
	}
	return problem.WithID("standby-behind-checkpoint", &checkpoint.Refusal{
		What: fmt.Sprintf("the checkpoint is at %s on timeline %d, and the server has reached %s on timeline %d",
			p, timeline, db.WALEnd, db.Timeline),
		Err:    ErrStandbyBehind,
		Remedy: "wait; if it does not advance, check its connection to the primary and pg_is_wal_replay_paused()",
	})
}

// verifyWALEnd refuses a server whose WAL ends before the checkpoint. It has lost commits that are in Kafka.
//
// The remedy names the slot's position. The end of the WAL would skip what was committed since a restore.
func verifyWALEnd(f Facts) error {
	p, end := f.Checkpoint.Position.LSN, f.Database.WALEnd
	if p <= end {
		return nil
	}
	resume := end
	if f.SlotFound {
		resume = min(end, f.Slot.ConfirmedFlush)
	}
	return problem.WithID("wal-behind-checkpoint", advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("the server's WAL is behind the checkpoint: it ends at %s on timeline %d, "+
			"the checkpoint is at %s on timeline %d, %d bytes ahead",
			end, f.Database.Timeline, p, f.Checkpoint.Source.Timeline, uint64(p-end)),
		Risk: "the server lost commits in a failover or restore that Kafka already holds, " +
			"and new ones would be mistaken for old ones and skipped",
	},
		"point source.dsn to the server that has the commits",
		"or accept the loss, which skips no new commit: "+advise.SetLSN(resume.String()), advise.ThenRepair()))
}

// verifyConfirmed refuses a slot that is ahead of the checkpoint. The connector never confirms that far (DESIGN,
// invariant 1), so another client moved it, or Kafka lost checkpoints. A slot behind the checkpoint is normal: the
// server persists the confirmed position lazily.
func verifyConfirmed(f Facts) error {
	p, confirmed := f.Checkpoint.Position.LSN, f.Slot.ConfirmedFlush
	if !f.SlotFound || p == 0 || confirmed <= p {
		return nil
	}
	return problem.WithID("slot-ahead-of-checkpoint", advise.With(&checkpoint.Refusal{
		What: fmt.Sprintf("slot %q is confirmed up to %s, %d bytes past the checkpoint at %s: "+
			"it was recreated or advanced by another client, or Kafka has lost the newest checkpoints",
			f.SlotName, confirmed, uint64(confirmed-p), p),
		Risk: fmt.Sprintf("changes committed between %s and %s may be missing in Kafka, "+
			"and this slot does not send them any more", p, confirmed),
	}, replaceSlot()...))
}
