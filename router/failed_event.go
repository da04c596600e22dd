package router

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
)

// allowDeadLetter returns nil if c may become a dead letter.
func (r *Router) allowDeadLetter(c *replication.Change, fault *RouteError, table, position string) error {
	switch decide := r.o.OnFailedEvent; {
	case r.isContext(c): // no data is lost with a context, and nobody can correct a message in the WAL
		return nil
	case isRepair(c) && r.outboxOf(c) != nil: // it stays undelivered, without another dead letter or a wait
	case decide != nil && r.outboxOf(c) != nil:
		return decide(r.failedEvent(c, fault, table, position))
	case slices.Contains(r.o.DeadLetterOn, fault.Reason):
		return nil
	}
	return &StopError{Reason: fault.Reason, Table: table, Key: r.keyText(c), Err: fault, Position: position}
}

// failedEvent describes r.event, which c has become.
func (r *Router) failedEvent(c *replication.Change, fault *RouteError, table, position string) extras.FailedEvent {
	e := extras.FailedEvent{
		Outbox: strings.ToValidUTF8(table, "_"), ID: strings.ToValidUTF8(cutText(string(r.event.ID)), "_"),
		Reason: fault.Reason, Detail: fault.Detail,
	}
	if err := r.validEventTopic(r.event.Topic); err == nil {
		e.Topic = r.event.Topic
	} else if invalid, ok := errors.AsType[*TopicNameError](err); ok {
		// fault names the topic twice. It stays so, because it is a part of dead letters.
		e.Detail = strings.Replace(e.Detail, ": "+invalid.Error(), ": "+invalid.Reason, 1)
	}
	switch {
	case c.Read != nil:
		e.Commit, e.Table = uint64(c.Read.CommitLSN), c.Relation.OID
	case c.Txn != nil:
		e.Commit, e.Position = uint64(c.Txn.CommitLSN), position
	default:
		e.Commit, e.Position = uint64(messageCommit(c)), position
	}
	if e.Identity = e.Position + " " + string(r.event.ID); c.Read != nil && e.ID == "" {
		e.Identity = digestOf(c.New)
	}
	switch rejected := fault.rejected; {
	case rejected != nil && rejected.create != "":
		e.Why, e.Remedy, e.Command = rejected.cause, rejected.remedy, rejected.create
	case fault.Reason == ReasonIncompatible:
		e.Detail += "; prepare the consumers, then relax the subject's compatibility level"
	case fault.size > 0 && fault.size <= maxRecordBytes:
		e.Why, e.Command = e.Detail, fmt.Sprintf("kafka-configs.sh --bootstrap-server HOST:PORT --alter "+
			"--entity-type topics --entity-name %s --add-config max.message.bytes=%d",
			fault.topic, fault.size+fault.size/4)
		e.Remedy = "to raise the limit, run: " + problem.Run(e.Command)
		e.Detail += "; " + problem.Sentence(e.Remedy)
	}
	return e
}

func digestOf(row replication.Tuple) string {
	var sums []byte
	for _, v := range row {
		sums = fmt.Appendf(sums, "%x", sha256.Sum256(v.Text))
	}
	return string(sums)
}
