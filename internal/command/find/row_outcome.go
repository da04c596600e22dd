package find

import (
	"cmp"
	"context"
	"strings"

	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/tables/verify"
	"github.com/walrelay/walrelay/snapshot"
)

// judge decides the outcome for a key, once the answer has its records and dead letters.
func (t *rowTarget) judge(ctx context.Context, l *look) (outcome, error) {
	a := &t.answer
	if l.arrived {
		return t.explain(t.verdict, nil), nil
	}
	if t.endsInLetter() {
		return outcome{DeadLetter, "its last change became a dead letter (" + a.DeadLetters[0].Reason + ")",
			"remove the cause, and then " + t.repair()}, nil
	}
	if l.pending.result != "" {
		return l.pending, nil
	}
	if t.fault != nil {
		return outcome{Unknown, "the row cannot be encoded, and no dead letter of it was found: " + t.fault.Detail,
			"correct the row, or hide that column under source.columns"}, nil
	}
	if len(a.Records) == 0 {
		if gap := l.gap("no record was found"); gap.result != "" {
			return gap, nil
		}
	}
	if len(a.Records)+len(t.rows) == 0 {
		return outcome{Unknown, "the table has no such row, and the topic has no record of it",
			"check the key; the transaction may be open or rolled back, or the records of a deleted row may have expired"}, nil
	}
	whole := l.records.complete() && !l.records.dropped
	verdict, columns, err := t.check.Compare(ctx, t.key, t.rows, l.records.found(), whole)
	if err != nil {
		return outcome{}, err
	}
	out := t.explain(verdict, columns)
	if out.result == Delivered {
		return out, nil
	}
	return cmp.Or(l.gap("the newest record that was found does not match the table"), out), nil
}

func (t *rowTarget) arrival() outcome {
	switch {
	case len(t.rows) > 0:
		return outcome{result: Delivered}
	case isRemoval(t.answer.Records[0].Op):
		return outcome{result: Delivered, reason: "the table has no such row any more, and its removal was sent"}
	}
	return outcome{result: Delivered, reason: "the table had no such row when the search began"}
}

// endsInLetter reports whether no record follows the key's last dead letter. Positions sort as text.
func (t *rowTarget) endsInLetter() bool {
	records, letters := t.answer.Records, t.answer.DeadLetters
	if len(letters) == 0 {
		return false
	}
	return len(records) == 0 || letters[0].Position >= records[0].Position
}

func (t *rowTarget) repair() string {
	return "send what the topic lacks with: " + problem.Run(snapshot.VerifyCommand(t.table)+" --repair")
}

// explain turns a verdict into an outcome. Unless that is Delivered, it holds only for a complete search.
func (t *rowTarget) explain(verdict verify.Verdict, columns []string) outcome {
	warnings := t.warnings(t.table.String())
	switch verdict {
	case verify.Equal:
		return t.arrival()
	case verify.EqualSoFar:
		return outcome{result: Delivered, reason: "the records that were read lack some unchanged values, so those " +
			"were not compared"}
	case verify.Trimmed:
		return outcome{Delivered, "the topic lacks some of the row's values, because they are too large " +
			"(format.oversize), or their schema cannot express them",
			"if consumers need those values, see: " + problem.Run("walrelay status -c FILE")}
	case verify.Missing:
		return outcome{Missing, t.whyMissing() + warnings, t.repair()}
	case verify.Extra:
		return outcome{Different, "the table has no such row, but its last record is no delete" + warnings, t.repair()}
	case verify.Differing:
		return outcome{Different, "the records differ from the row in " + strings.Join(columns, ", ") + warnings, t.repair()}
	case verify.Skipped:
		return outcome{result: Excluded, reason: "the topic does not match the row, which source.skip explains"}
	case verify.LeftOut:
		return outcome{Excluded, "snapshot.rows leaves the row out, so only its next change is sent",
			"send all rows with: " + problem.Run(advise.Resend(t.table.String()))}
	case verify.Kept:
		return outcome{result: Excluded, reason: "the table has no such row, and the topic keeps it on purpose " +
			"(source.dropped-partitions, or a dismissed warning)"}
	case verify.MaybeKept:
		return outcome{Unknown, "the table has no such row, and its last record is no delete; source.skip may have left " +
			"out a truncate, or the record may be another table's", "check the key in the consumers"}
	case verify.MayBeGone:
		return outcome{Unknown, "the topic has no record of the row, but retention may have removed it" + warnings,
			t.repair()}
	}
	return outcome{Waiting, "the row was changed or read again during the search", "repeat this command"}
}

func (t *rowTarget) whyMissing() string {
	switch records := t.answer.Records; {
	case len(records) > 0:
		return "the row exists, but its last record is no row (" + records[0].Op + ")"
	case !t.check.HadSnapshot():
		return "the topic has no record of the row; it may be older than the connector, because no snapshot has read " +
			"rows of the table (snapshot.mode, snapshot.exclude)"
	}
	return "the connector is past the row's last change, but the topic has no record of it"
}
