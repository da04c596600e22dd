package kafka

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/base/problem"
)

// waitError is why a search is not complete yet. It matches ErrOpenTransaction.
type waitError struct {
	text   string
	passes bool // without an operator
}

// Error returns what was found, and the remedy.
func (e *waitError) Error() string { return e.text }

// Unwrap returns ErrOpenTransaction.
func (e *waitError) Unwrap() error { return ErrOpenTransaction }

// CannotCheck returns the error with which delivery waits if the search for open transactions fails.
func CannotCheck(cause error) error {
	return &waitError{passes: true, text: fmt.Sprintf("cannot check whether Kafka has left a transaction open: %v; "+
		"delivery waits until every partition has a leader, so check the brokers", cause)}
}

func stillOpen(tp topicPartition, sp *suspect) error {
	return &waitError{passes: true, text: sp.describe(tp) + "; waiting for its marker"}
}

// start returns the first offset of the open transaction.
func (sp *suspect) start() int64 {
	if sp.producer != nil {
		return sp.producer.CurrentTxnStartOffset
	}
	return sp.stable
}

// describe returns the evidence as text.
func (sp *suspect) describe(tp topicPartition) string {
	e := sp.evidence
	text := fmt.Sprintf("a transaction is open in %s from offset %d (owner: %s", tp, sp.start(), e.owner)
	if p := sp.producer; p != nil {
		text += fmt.Sprintf(", producer %d, epoch %d; records: %s", p.ProducerID, p.ProducerEpoch, e.place)
	}
	if e.inCheckpoint {
		text += fmt.Sprintf("; confirmed to PostgreSQL: %s; committed in other topics: %s",
			cmp.Or(e.slotConfirmed, "unknown"), cmp.Or(e.visible, "unknown"))
	}
	return fmt.Sprintf("%s; last known outcome: %s)", text, e.last)
}

// explainUndecided names what would decide the outcome.
func (l *leftovers) explainUndecided(tp topicPartition, sp *suspect, describable bool) error {
	const byHand = `see "A transaction stays open" in the runbook; do not just abort it, because it may be committed ` +
		"in other partitions"
	remedy := byHand
	switch e := sp.evidence; {
	case !describable, !l.coordinator.offered.HasKey(kmsg.DescribeProducers.Int16()):
		remedy = "these brokers lack DescribeTransactions or DescribeProducers; if it does not end by itself, " + byHand
	case e.mayBeRunning:
		remedy = "it may still be running, and is ended after kafka.transaction-timeout"
	case e.owner == ownerUnknown:
		remedy = "let walrelay read the topic, so that it can tell whose it is: " +
			problem.Sentence(allow(l.cl, ResourceTopic, tp.topic, "Read"))
	case e.inCheckpoint && e.visible == notKnown:
		remedy = "allow Read on all topics of this connector; if that does not help, " + byHand
	}
	return &waitError{text: sp.describe(tp) + "; delivery waits, and nothing is lost; " + remedy}
}

// explainFormer reports that the marker for a former producer id was not written.
func explainFormer(tp topicPartition, sp *suspect, err error) error {
	if !errors.Is(err, kerr.ClusterAuthorizationFailed) {
		return &waitError{passes: transient(err), text: fmt.Sprintf("%s; write its marker: %v", sp.describe(tp), err)}
	}
	return &waitError{text: fmt.Sprintf("%s; delivery waits, and nothing is lost; to %s it, walrelay needs a right on "+
		"the cluster, which you can revoke afterwards: %s --operation Alter --cluster",
		sp.describe(tp), decide(sp.evidence), allowCommand)}
}

// reportWait shows a wait in the metrics, and as the cause of a stall in the status and the log.
func (l *leftovers) reportWait(s *search, cause *waitError) {
	l.metrics.openPartitions.Set(float64(len(s.suspects)))
	l.reportCause(cause.text)
}

func (l *leftovers) reportCause(text string) {
	if t := l.o.Client.Trouble; t != nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.failure, t.failedAt = text, time.Now()
	}
}

// reportEnded shows that a leftover has got its marker.
func (l *leftovers) reportEnded(tp topicPartition, sp *suspect) {
	l.o.Logger.Warn().Str("topic", tp.topic).Int32("partition", tp.partition).Int64("offset", sp.start()).
		Str("outcome", string(sp.repeated)).Str("found", sp.describe(tp)).
		Msg("ended a transaction that Kafka had left open (KAFKA-20734); no record is lost or doubled")
	l.metrics.leftoversEnded.WithLabelValues(string(sp.repeated)).Inc()
	l.metrics.endedWarning.Store(&warning{
		until: l.now().Add(endedShown),
		text: fmt.Sprintf("Kafka left a transaction open in %s, which held up consumers; walrelay repeated its %s at %s, "+
			"and no record is lost or doubled", tp, sp.repeated, l.now().UTC().Format(time.RFC3339)),
	})
}

// endedShown is how long the status shows a leftover that has ended.
const endedShown = 15 * time.Minute

// warning is a text for the status. Metrics holds it, because it outlives a session.
type warning struct {
	text  string
	until time.Time
}

// Warnings returns what the status shows about open transactions.
func (m *Metrics) Warnings(now time.Time) (texts []string) {
	for _, w := range []*warning{m.endedWarning.Load(), m.foreignWarning.Load()} {
		if w != nil && now.Before(w.until) {
			texts = append(texts, w.text)
		}
	}
	return texts
}
