package main

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

// A lost slot may cost an event only under three conditions:
//
//  1. The world gives a cause: only the WAL had the event, or nothing shows that its row is unsent.
//  2. check has warned of that before the slot was lost. See forewarn.
//  3. The status names the loss after the recovery. See excuseUnsent.

// unsentAsWarned is how the tally names a world in which that has happened.
const unsentAsWarned = "events unsent, as warned"

// findings are those of check -o json.
type findings []checkFinding

type checkFinding struct{ ID, Status, Message string }

// has reports whether a finding with this id names a subject, and is a warning if it must be.
func (list findings) has(id, subject string, mustWarn bool) bool {
	for _, f := range list {
		warns := f.Status == "warning"
		if f.ID == id && strings.Contains(f.Message, subject) && (warns || !mustWarn) {
			return true
		}
	}
	return false
}

// risk is a loss that the world gives a cause for, and the finding that must announce it.
type risk struct {
	events      *oracle.Events
	id, subject string
}

func (w *world) risks() (list []risk) {
	if w.messages {
		list = append(list, risk{&w.messageEvents, "lost-slot-messages", "source.messages"})
	}
	switch o := w.outbox; {
	case o == nil:
	case o.table == "":
		list = append(list, risk{&o.Events, "lost-slot-message-outbox", "outbox"})
	case !o.showsUnsentRows():
		list = append(list, risk{&o.Events, "lost-slot-no-time", o.table})
	}
	return list
}

// forewarn runs check, and records what it says about the world's risks. The loss of an outbox's events needs a warning.
// A note suffices for their order, and for source.messages.
func (w *world) forewarn() {
	w.forewarned = map[*oracle.Events]bool{}
	risks := w.risks()
	if len(risks) == 0 && w.layout != uuidLayout {
		return
	}
	var report struct{ Findings findings }
	w.await("the report of check", func() bool { // it may meet the rest of an earlier fault
		code, err := w.query(&report, "check")
		lookedAtOutbox := slices.ContainsFunc(report.Findings, func(f checkFinding) bool {
			return strings.HasPrefix(f.ID, "lost-slot-")
		})
		complete := code == 0 || lookedAtOutbox
		return err == nil && complete || !w.sleep(time.Second)
	})
	for _, r := range risks {
		isOutbox := r.events != &w.messageEvents
		if report.Findings.has(r.id, r.subject, isOutbox) {
			w.forewarned[r.events] = true
		}
	}
	if w.layout == uuidLayout && report.Findings.has("lost-slot-no-order", w.outbox.table, false) {
		w.outbox.RowsUnordered = true
	}
}

// gapStart is the state from before a lost slot.
type gapStart struct {
	delivered int64
	cp        checkpoint.Checkpoint
}

func (w *world) beforeGap() gapStart { return gapStart{w.delivered, w.awaitCheckpoint()} }

// excuseUnsent tells the oracle which events of a gap may stay unsent. Call it once the stream has passed the recovery.
// It reports whether the world goes on.
func (w *world) excuseUnsent(before gapStart) bool {
	for events := range w.forewarned {
		if w.isOfTable(events) {
			w.await("the read of the gap's rows", w.needsNoOutboxRow)
		}
		absent := w.absentEvents(events, before.delivered)
		if len(absent) == 0 {
			continue
		}
		if !w.wait(patience, func() bool { return w.namesLoss(events, before.cp) }) {
			w.fail("lost", "%s lacks the events %v after a recovery, and the status does not say so; %s",
				events.Name, absent, w.statuses())
			return false
		}
		w.note("%s lacks the events %v, as check has warned and the status says", events.Name, absent)
		events.Unsent = append(events.Unsent, absent...)
	}
	w.judgeAuditSoFar()
	w.forewarned = nil
	return w.ctx.Err() == nil
}

// isOfTable reports whether the events of a risk are rows of the first outbox. The others are logical messages.
func (w *world) isOfTable(events *oracle.Events) bool {
	return events != &w.messageEvents && w.outbox.table != ""
}

// absentEvents returns the events after a stamp that the stream has passed, and that have no record.
func (w *world) absentEvents(events *oracle.Events, after int64) (absent []int64) {
	sent := oracle.SentEvents(w.withLog(w.read(w.ownTopics())))
	const sql = "SELECT ver FROM oracle.journal WHERE op = 'e' AND tag = %d AND ver > %d AND ver <= %d ORDER BY ver"
	for _, r := range w.sql(fmt.Sprintf(sql, events.Tag, after, w.delivered)) {
		if stamp := atoi(r[0]); !sent[stamp] {
			absent = append(absent, stamp)
		}
	}
	return absent
}

// namesLoss reports whether the status has a warning about these events which the checkpoint before the gap lacked.
func (w *world) namesLoss(events *oracle.Events, before checkpoint.Checkpoint) bool {
	w.replenish()
	_, s, _ := w.leader()
	now := w.awaitCheckpoint()
	if !w.isOfTable(events) {
		return len(w.recoveriesIn(now).Losses) > len(w.recoveriesIn(before).Losses) &&
			slices.ContainsFunc(s.Details, func(p problem.Problem) bool { return p.Code == problem.Gap })
	}
	isNew := func(m checkpoint.StaleMark) bool {
		return stale.Events.Is(m) && !slices.Contains(before.Members[events.Name].Marks, m)
	}
	return slices.ContainsFunc(now.Members[events.Name].Marks, isNew) &&
		slices.ContainsFunc(s.Details, func(p problem.Problem) bool {
			return p.Code == problem.Stale && slices.Contains(p.Tables, events.Name)
		})
}

func (w *world) leftEventsUnsent() bool {
	return len(w.messageEvents.Unsent) > 0 || w.outbox != nil && len(w.outbox.Unsent) > 0
}

// rowsOfHoles counts, by outbox table, the rows whose delivered events a mirror has not copied.
func (w *world) rowsOfHoles() map[string]int64 {
	rows := map[string]int64{}
	for _, o := range w.outboxes() {
		if o.table == "" || !w.lacksHistory[o.table] {
			continue
		}
		for _, r := range w.sql(`SELECT substring(o::text FROM 'stamp-(\d+)') FROM ` + o.table + " o") {
			if w.changes.Gone[atoi(r[0])] == oracle.InMirror {
				rows[o.table]++
			}
		}
	}
	return rows
}

var (
	// namedLosses matches the losses in a plan, one that is found after the plan, or the reason to wait for a person.
	namedLosses = regexp.MustCompile(
		`(?m)^What cannot be repaired:\n((?:  .*\n)+)|^warning: (.*)|by itself \(source\.on-lost-slot\): (.*)`)
	unjudgedRows = regexp.MustCompile(`^ *(\d+) rows of outbox (\S+) are not sent, because nothing shows`)
)

// namesOnlyHoles reports whether a recovery names no other loss than the rows of rowsOfHoles. They can look like rows
// that the application has marked in the gap. This excuses no event: the oracle still requires each one of the gap.
func namesOnlyHoles(text []byte, holes map[string]int64) bool {
	found := namedLosses.FindAllStringSubmatch(string(text), -1)
	for _, groups := range found {
		for loss := range strings.Lines(strings.Join(groups[1:], "")) {
			if m := unjudgedRows.FindStringSubmatch(loss); m == nil || atoi(m[1]) > holes[m[2]] {
				return false
			}
		}
	}
	return len(found) > 0
}
