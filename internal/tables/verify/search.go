package verify

import (
	"context"
	"errors"
	"slices"

	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/content"
)

// This file adapts the audit's passes to an automatic repair; see audit.Search. The first pass decides every key whose
// last record is complete, also if it differs. So the files do not grow with the number of differences.

var errTooLarge = errors.New("more rows than snapshot.reread-limit")

// opOtherKey replaces the operation of a record whose key has other columns than the table's.
const opOtherKey = 'k'

// search returns nil unless the pass is for an automatic repair.
func (p *auditPass) search() *audit.Search {
	if p == nil {
		return nil
	}
	return p.task.Search
}

func (p *auditPass) missed() bool { return p.search() != nil && p.search().Missed }

// beginSearch must be called before a pass reads the table.
func (c *tablePass) beginSearch(ctx context.Context) error {
	s, rows := c.audit.search(), max(c.table.Estimate, 0)
	if s == nil {
		return nil
	}
	if c.first() {
		c.audit.result.Searched, c.audit.result.Gone = audit.Searched{}, nil
	}
	s.Progress.Total.Store(s.Progress.Done.Load() + rows)
	if !c.table.Outbox && c.noTopic == nil {
		start, end, err := c.listOffsets(ctx, c.o.Router.TableTopic(c.table.Schema, c.table.Name))
		if err != nil {
			return err
		}
		s.Progress.Total.Add(fold.Span(start, end))
	}
	if c.format().Bare && c.digests && !c.table.Outbox { // unlike an audit, it lists extra keys in its first pass
		return c.awaitVisible(ctx)
	}
	return nil
}

// noteExpiry must follow the read of the topic, during which retention may have begun.
func (c *tablePass) noteExpiry(ctx context.Context) error {
	start, _, err := c.listOffsets(ctx, c.report.Topic)
	replaced := content.CleanupOf(c.member).Replaced()
	for partition, offset := range start {
		if _, truncated := c.comparison.truncated[partition]; offset > replaced[partition] && !truncated {
			c.audit.expired = true
		}
	}
	if c.first() {
		c.audit.result.Read = c.paced.end
		c.audit.result.AllOwn = c.report.Records == c.paced.records && len(c.comparison.truncated) == 0
	}
	return err
}

// prepareForSearch notes what the hash of a record's key would hide, and shortens its row.
func (s *records) prepareForSearch(c *change) {
	if s.audit.search() == nil || s.keyless || c.kind != kindSet {
		return
	}
	if s.format.Bare && c.order.seq != snapshotSeq {
		c.op = 'u' // it may be one; see mayLackValues
	}
	if sample := s.audit.sampleKey; sample != nil && !sameColumns(c.key, sample) {
		c.op = opOtherKey
	}
	if !s.digests {
		c.row = s.comparer.shortenRow(c.row)
	}
}

// compareForRepair is the keyComparer of a search.
func (p *auditPass) compareForRepair(c *comparison, w *worker, key []byte, changes []change, rows []row) {
	switch {
	case len(rows) == 0:
		if c.first() && !anyUncertain(changes) { // otherwise the stream has had a change of the key since
			p.listExtra(c, w, c.folded(changes))
		}
	case len(rows[0].value) == 0: // it would only become a dead letter
	case len(changes) == 0 && rows[0].leftOut && !p.missed():
	case len(changes) == 0 && rows[0].leftOut, len(changes) == 0 && p.expired:
		p.found.unchecked++
	case c.digests:
		p.decideByDigest(c, w, key, c.folded(changes), rows)
	default:
		p.lacksValues = p.mayLackValues(changes)
		p.compareColumns(c, w, key, changes, rows)
		p.lacksValues = false
	}
}

// mayLackValues reports whether retention has left only updates of a key. Those omit unchanged large values, so the lack
// of a column is no sign that DDL has changed it.
func (p *auditPass) mayLackValues(changes []change) bool {
	return p.expired && !p.missed() && !slices.ContainsFunc(changes, func(x change) bool { return x.op != 'u' })
}

func (p *auditPass) decideByDigest(c *comparison, w *worker, key []byte, live []change, rows []row) {
	certain, uncertain := cutUncertain(live)
	switch {
	case hasDigest(live, len(certain), rows):
	case len(rows) > 1, isAlive(live) && !endsComplete(live), len(c.ignored) > 0:
		c.deferKey(w, key)
	case isAlive(live) && lackedBy(live[len(live)-1]) != 0 && p.mayLackValues(live):
		c.deferKey(w, key)
	case len(uncertain) > 0 && isAlive(live) && lackedBy(live[len(live)-1]) != 0:
		// An update without its large values, of a row whose insert was missed.
		c.addMismatch(w, Difference{Kind: kindDiffering, id: rows[0].id}, false)
	case len(uncertain) > 0: // the stream has replaced whatever the topic had before
	case isAlive(live):
		c.addMismatch(w, Difference{Kind: kindDiffering, id: rows[0].id}, false)
	default:
		c.addMismatch(w, Difference{Kind: kindMissing, id: rows[0].id}, false)
	}
}

// hasRoom reports whether another difference may be listed.
func (p *auditPass) hasRoom() bool {
	r := &p.result
	r.More = len(r.Keys)+r.Gone.Bytes() >= p.search().Memory
	return !r.More
}

func (p *auditPass) listRow(d Difference) {
	if onlyLacks := string(d.Topic) == "{}"; onlyLacks && p.lacksValues {
		p.found.unchecked++
		return
	}
	p.found.count(d.Kind, 1)
	if p.hasRoom() {
		p.result.Keys = append(p.result.Keys, d.id...)
	}
}

// listExtra lists the last record of a key without a row, in each partition in which that record is a row.
func (p *auditPass) listExtra(c *comparison, w *worker, live []change) {
	if slices.Contains(c.expected, kindExtra) || c.truncates != nil {
		return
	}
	if !p.search().Lost && !c.isExtra(w, live) {
		return
	}
	var passed []int32
	for _, x := range slices.Backward(live) {
		if slices.Contains(passed, x.order.partition) {
			continue
		}
		passed = append(passed, x.order.partition)
		if x.kind != kindSet {
			continue
		}
		p.found.count(kindExtra, 1)
		if x.op == opOtherKey && x.flags&(flagUnsure|flagNoPosition) == 0 {
			p.result.Unfit = true
		}
		if p.hasRoom() {
			p.result.Gone = p.result.Gone.Add(x.order.partition, x.order.offset)
		}
	}
}

// endSearch completes the result after the last pass.
func (c *tablePass) endSearch(total *TableReport) {
	f, r := &c.audit.round.found, &c.audit.result
	r.Problem, r.Differences, r.Unchecked, r.Key = "", f.counts, f.unchecked, c.table.Key
	r.TableRows, r.Kept, r.Unproven, r.Expired = total.Rows, total.Kept, total.unsure, c.audit.expired
	lacksTopic := c.noTopic != nil && total.Rows > 0
	r.Unfit = r.Unfit || total.Unreadable > 0 || lacksTopic
}
