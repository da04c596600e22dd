package relay

import (
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/internal/connector/pastwal"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/internal/tables/survey"
	"github.com/walrelay/walrelay/replication"
)

// signals lists the errors with which a streaming session ends itself. Package connector classifies all others.
func signals() []connector.Signal {
	return []connector.Signal{
		{Err: errPublicationLost, Verdict: connector.Retry, Reason: "publication"},
		{Err: errRecovered, Verdict: connector.Restart},
		{Err: errRecovering, Verdict: connector.Retry, Reason: "source"},
		{Err: errPublicationsReady, Verdict: connector.Restart, Reason: "publication"},
		{Err: capture.ErrHiddenRenamed, Verdict: connector.Restart, Reason: "columns"},
		{Err: errLimitRaised, Verdict: connector.Restart, Reason: "topic"},
		{Err: errTopicUnblocked, Verdict: connector.Restart, Reason: "topic"},
		{Err: capture.ErrRenewWalsender, Verdict: connector.Restart, Reason: "walsender"},
		{Err: replication.ErrStreamed, Verdict: connector.Restart, Reason: "large-transaction", Expected: true},
		{Err: errStreamAgain, Verdict: connector.Restart},
		{Err: pastwal.ErrPassEnded, Verdict: connector.Restart},
		{Err: capture.ErrBacklogFirst, Verdict: connector.Restart},
		{Err: errLookedAhead, Verdict: connector.Restart},
		{Err: capture.ErrNewOutbox, Verdict: connector.Restart, Reason: "outbox", Expected: true},
		{Err: survey.ErrHeld, Verdict: connector.Retry, Reason: "table"},
		{Err: undelivered.ErrWaiting, Verdict: connector.Retry},
		{Err: errTopicDenied, Verdict: connector.Retry, Reason: "kafka"},
		{Err: errPromoted, Verdict: connector.Retry, Reason: "source"},
		{Err: errReadOnly, Verdict: connector.Retry, Reason: "source"},
		{Err: replication.ErrStandbyBehind, Verdict: connector.Retry, Reason: "source"},
		{Err: errSourceShutdown, Verdict: connector.Retry, Reason: "source"},
	}
}

func onKafka(err error) error { return connector.OnKafka(err) }
