package verify

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
)

// SearchLetters is the undelivered.Search of the running connector.
func (o Options) SearchLetters(
	ctx context.Context, outbox string, order undelivered.Order, each func(undelivered.Page) error,
) error {
	finder, closeFinder, err := o.OpenFinder(ctx)
	if err != nil {
		return err
	}
	defer closeFinder()
	return finder.Search(ctx, outbox, order, each)
}

// OpenFinder connects to both sides. The caller must call closeFinder unless there is an error.
func (o Options) OpenFinder(ctx context.Context) (finder *undelivered.Finder, closeFinder func(), err error) {
	o.Memory, o.forConnector = auditMemory, true
	source, err := (&run{o: o}).openEventSource(ctx)
	if err != nil {
		return nil, nil, err
	}
	return source.Finder, source.Close, nil
}

func (v *run) letters(ctx context.Context) (undelivered.Letters, error) {
	cp, err := v.checkpoint(ctx)
	if err != nil {
		return undelivered.Letters{}, err
	}
	return undelivered.NewLetters(v.Topics, v.o.Router, cp)
}

// forOperator reports whether the run is the command verify.
func (v *run) forOperator() bool {
	return !v.o.forConnector && v.o.Simulated == nil
}

// addUndelivered adds the events that are dead letters to the report. An outbox that was not compared, such as one of
// logical messages, gets an entry if it has any.
func (v *run) addUndelivered(ctx context.Context, report *Report) error {
	if len(report.Tables) == 0 { // no comparison has waited for the connector
		lsn, err := v.Members.WALEnd(ctx)
		if err != nil {
			return err
		}
		if _, err := v.waitCaughtUp(ctx, lsn); err != nil {
			return err
		}
	}
	found, ledger, err := v.findLetters(ctx, report)
	if err != nil {
		return err
	}
	names := v.o.Outboxes
	if len(names)+len(v.o.Tables) == 0 {
		settled := func(name string) bool { return found[name].Open()+ledger[name].Count == 0 }
		names = slices.DeleteFunc(slices.Sorted(maps.Keys(found)), settled)
	}
	for _, name := range names {
		report.addOutbox(name)
	}
	for i := range report.Tables {
		t := &report.Tables[i]
		t.addUndelivered(found[t.Table].Open(), found[t.Table].Settled, ledger[t.Table])
	}
	return nil
}

// addOutbox gives an outbox an entry, unless it was compared.
func (r *Report) addOutbox(name string) {
	if !slices.ContainsFunc(r.Tables, func(t TableReport) bool { return t.Table == name }) {
		r.Tables = append(r.Tables, TableReport{Table: name, Kind: KindOutbox, onlyLetters: true})
	}
}

// findLetters reads the dead-letter topic only if the report can concern events.
func (v *run) findLetters(
	ctx context.Context, report *Report,
) (map[string]undelivered.Found, undelivered.Ledger, error) {
	v.known = nil
	letters, err := v.letters(ctx)
	if err != nil || len(v.o.Router.Outbox)+len(letters.Ledger) == 0 {
		return nil, nil, err
	}
	isOutbox := func(t TableReport) bool { return t.Kind == KindOutbox }
	if len(v.o.Tables) > 0 && !slices.ContainsFunc(report.Tables, isOutbox) {
		return nil, letters.Ledger, nil
	}
	found, err := letters.Find(ctx)
	return found, letters.Ledger, err
}

// addUndelivered combines the open and settled letters of an outbox, its entry in the checkpoint, and its rows.
func (t *TableReport) addUndelivered(open, settled int64, stored undelivered.Entry) {
	note := func(text string, args ...any) { t.Notes = append(t.Notes, fmt.Sprintf(text, args...)) }
	if t.Undelivered = max(open, stored.Count); t.Undelivered > 0 {
		note("%d events became dead letters, and are undelivered; %s", t.Undelivered, undelivered.Remedy(t.Table))
	}
	if stored.Why != "" && open > 0 {
		note("at the last attempt: %s", stored.Why)
	}
	if expired := t.Undelivered - open; expired > 0 {
		note("the dead letters of %d of them have expired, so they cannot be sent from there; --repair with --table "+
			"sends the rows that are listed as missing; dismiss them afterwards", expired)
	}
	if t.Kind != KindOutbox {
		return
	}
	if invalid := t.deadLetters - settled - t.Undelivered; invalid > 0 {
		t.Undelivered += invalid
		note("%d rows are no valid events, and have no dead letter; correct the rows or the outbox entry, or delete "+
			"the rows", invalid)
	} else if t.deadLetters > 0 && t.Undelivered == 0 {
		note("%d rows have no event, but their dead letters were sent or dismissed", t.deadLetters)
	}
	if t.expirable > 0 {
		note("%d rows have no event, but it may have expired, been compacted away, or be in a former topic; "+
			"--repair does not send them, because consumers may have had them; to send chosen ones, run: %s",
			t.expirable, advise.ReplayChosenRows(t.Table))
	}
	t.explainExpirable()
}

func (t *TableReport) writeLetters(b *strings.Builder) {
	fmt.Fprintf(b, "%s: %d undelivered events\n", quoting.Terminal(t.Table), t.Undelivered)
	for _, note := range t.Notes {
		fmt.Fprintf(b, "  note: %s\n", quoting.Terminal(note))
	}
	if t.Incomplete != "" {
		fmt.Fprintf(b, "  INCOMPLETE, because %s; %s\n", t.Incomplete, quoting.Terminal(t.Remedy))
	}
}

// WithUndelivered returns the outboxes that have undelivered events.
func (r *Report) WithUndelivered() (outboxes []string) {
	for i := range r.Tables {
		if t := &r.Tables[i]; t.Undelivered > 0 {
			outboxes = append(outboxes, t.Table)
		}
	}
	return outboxes
}

// Sent is Replace for outboxes that were compared again after their undelivered events were sent.
func (r *Report) Sent(again *Report) {
	for i := range again.Tables {
		now := &again.Tables[i]
		before := r.table(now.Table)
		now.noteRepair(before.repairNotes...)
		sent := max(before.Undelivered-now.Undelivered, 0)
		if now.Repaired = before.Repaired + sent; sent > 0 {
			now.Notes = append(now.Notes, undelivered.Late(sent))
		}
	}
	r.Replace(again)
}

// PolledReport describes the repair of a polling connector, from its undelivered events before and after.
func PolledReport(name string, before, after undelivered.Ledger) *Report {
	r := &Report{Name: name, Tables: []TableReport{}}
	for _, outbox := range slices.Sorted(maps.Keys(before)) {
		t := TableReport{Table: outbox, Kind: KindOutbox, Undelivered: after[outbox].Count}
		if t.Repaired = max(before[outbox].Count-t.Undelivered, 0); t.Repaired > 0 {
			r.Notes = append(r.Notes, outbox+": "+undelivered.Late(t.Repaired))
		}
		r.Tables = append(r.Tables, t)
	}
	for _, e := range after {
		r.Differences += e.Count
	}
	for _, p := range after.Problems() {
		r.Notes = append(r.Notes, p.String())
	}
	r.Notes = append(r.Notes, fmt.Sprintf("%d dead letters are undelivered events; with polling, tables and topics "+
		"are not compared", r.Differences))
	return r
}

// explainWait corrects the refusal for a connector that has not caught up. Between its attempts at a waiting event, it
// does not hold the slot.
func (v *run) explainWait(ctx context.Context, err error) error {
	refusal, refused := errors.AsType[*checkpoint.Refusal](err)
	if !refused || v.o.WaitingEvent == nil {
		return err
	}
	if event := v.o.WaitingEvent(ctx); event != nil {
		refusal.What, refusal.Remedy = "the connector waits, because "+event.Text, event.Problems()[0].Remedy
	} else if stopped, ok := errors.AsType[*stoppedError](err); ok {
		refusal.What = "the connector waits for an event or is stopped, and " + stopped.backlog
		refusal.Remedy = "walrelay status --addr URL names a waiting event; otherwise " + refusal.Remedy
	}
	return refusal
}
