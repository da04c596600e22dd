package find

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/verify"
	"github.com/walrelay/walrelay/replication"
)

// judge decides the outcome for an event, once the answer has its records and dead letters.
func (t *eventTarget) judge(ctx context.Context, l *look) (outcome, error) {
	if l.arrived {
		return t.arrival(), nil
	}
	if out := t.deadLetter(); out.result != "" {
		return out, nil
	}
	if t.ambiguity != "" {
		return cmp.Or(l.pending, ambiguous(t.ambiguity)), nil
	}
	seen := "the event was not found"
	if len(t.answer.Records) > 0 {
		seen = "the records that were found have the id, but not the row's topic, key and value"
	}
	if out := cmp.Or(l.pending, l.gap(seen)); out.result != "" {
		return out, nil
	}
	switch {
	case len(t.answer.Records) > 0:
		return outcome{Different, "Kafka has an event with this id, but its topic, key or value is not the row's",
			"only inserts are events, so if the row was updated, insert the correction as a new event"}, nil
	case t.fault != nil:
		return outcome{Unknown, "the row is no valid event, and has neither a record nor a dead letter: " + t.fault.Detail,
			"correct the row or its outbox entry, and then " + t.resend(true)}, nil
	case t.row == nil:
		return outcome{Unknown, "no topic of the outbox has the event, and " + cmp.Or(t.unread, "no row of it was found") +
			t.warnings(t.outbox), "check the id; the transaction may be open or rolled back, or the event may have expired"}, nil
	case t.o.Polling:
		return outcome{Unknown, "the row is marked as published, but its topic has no event; it may have expired, or " +
			"another program may have marked the row", "if consumers lack the event, remove the row's mark"}, nil
	}
	verdict, err := t.check.WithoutEvent(ctx, t.event.Topic, *t.row)
	return t.explain(verdict), err
}

func (t *eventTarget) arrival() outcome {
	if t.row != nil || t.rel == nil {
		return outcome{result: Delivered}
	}
	reason := cmp.Or(t.unread, "no row of it was found") + ", so only the id was compared"
	return outcome{result: Delivered, reason: reason}
}

// deadLetter returns an outcome if the event is a dead letter that was never sent.
func (t *eventTarget) deadLetter() outcome {
	if len(t.answer.DeadLetters) == 0 {
		return outcome{}
	}
	letter, name := t.answer.DeadLetters[0], t.outbox
	if t.rel == nil {
		name = undelivered.MessageOutbox(name)
	}
	reason := "the event became a dead letter (" + letter.Reason + ")"
	switch letter.Receipt {
	case "":
		return outcome{DeadLetter, reason, undelivered.Remedy(name)}
	case "dismissed":
		return outcome{DeadLetter, reason + ", which was dismissed", "if consumers need it, write the event again"}
	}
	return outcome{}
}

func (t *eventTarget) explain(verdict verify.Verdict) outcome {
	const lacks, ifNeeded = "the topic has no event for the row", "if consumers never got it, "
	warnings := t.warnings(t.outbox)
	switch verdict {
	case verify.Missing:
		return outcome{Missing, lacks + ", although the connector is past it, and it cannot have expired" + warnings,
			t.resend(true)}
	case verify.MayBeOlder:
		return outcome{Unknown, lacks + "; it may have expired, or the row was published before the connector began, or " +
			"inserted already marked (outbox[].snapshot, marked-inserts)" + warnings, ifNeeded + t.resend(true)}
	case verify.MayBeMerged:
		return outcome{Unknown, lacks + ", but compaction may have removed it" + warnings, ifNeeded + t.resend(false)}
	}
	return outcome{Unknown, lacks + ", but it may have expired, or be in a former topic" + warnings,
		ifNeeded + t.resend(true)}
}

// resend returns the step that sends the event from its row.
func (t *eventTarget) resend(inPlace bool) string {
	isID := func(c replication.Column) bool { return c.Name == t.form.IDColumn() }
	columns := t.rel.Key()
	if i := slices.IndexFunc(t.rel.Columns, isID); i >= 0 {
		columns = []int{i}
	}
	if len(columns) == 0 {
		return "send it with walrelay outbox replay, and a condition that selects its row"
	}
	var conditions []string
	for _, i := range columns {
		column, value := t.rel.Columns[i], string(t.row.Tuple[i].Text)
		if column.TypeOID != pgtype.Int4OID && column.TypeOID != pgtype.Int8OID {
			value = quoting.SQLString(value)
		}
		conditions = append(conditions, quoting.SQLName(column.Name)+" = "+value)
	}
	return "send it with: " + advise.RunReplayOutbox(t.outbox, strings.Join(conditions, " AND "), inPlace)
}
