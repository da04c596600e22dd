package undelivered

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/problem"
)

// The reasons why an inserted row may be the copy of an event.
const (
	CopyMarked      = "copy-marked"
	CopyPartition   = "copy-partition"
	CopyReplacement = "copy-replacement"
)

var copyCauses = map[string]string{
	CopyMarked:      "it was inserted already marked as published",
	CopyPartition:   "it is no known move, and a partition was added beside a default partition during its transaction",
	CopyReplacement: "its table has replaced the outbox, and has had no event yet",
}

// IsCopy reports whether an event with this reason waits because it may be a copy.
func IsCopy(reason string) bool { return copyCauses[reason] != "" }

// Copy describes the first row that may be a copy for a reason, in the transaction that commits at an LSN.
func Copy(outbox, id, reason string, commit checkpoint.LSN) extras.FailedEvent {
	return extras.FailedEvent{
		Outbox: outbox, ID: id, Identity: commit.String(), Commit: uint64(commit), Reason: reason,
		Detail: fmt.Sprintf("%s (commit LSN %s)", copyCauses[reason], commit),
	}
}

// CopiedRows names the rows that an answer is about, which may be all those with the reason.
func CopiedRows(reason string, all bool) string {
	rows := "the rows"
	if reason == CopyMarked {
		rows = "the marked rows"
	} else if all {
		rows = "all rows with this reason, even new events,"
	}
	if all {
		return rows + " that were inserted so far"
	}
	return rows + " of this transaction"
}

// copyRemedy returns the sentences that offer both answers. skip is the command that leaves the rows out.
func copyRemedy(reason, skip string) []string {
	sentences := []string{
		"if " + CopiedRows(reason, false) + " are copies, leave them out: " + problem.Run(skip),
		"if they are new events, send them: " + problem.Run(skip+" --send"),
	}
	if reason == CopyMarked {
		sentences = append(sentences, "to decide for later rows too, write marked-inserts: skip or marked-inserts: send "+
			"into the outbox's entry, and restart")
	}
	return sentences
}

// Answer returns what the operator has said about a row from Copy, or its *Error.
func (s *Skips) Answer(ctx context.Context, store SkipStore, row extras.FailedEvent) (send bool, err error) {
	skip, err := s.find(ctx, store, row)
	return skip.Send, err
}
