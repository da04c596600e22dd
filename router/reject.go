package router

import (
	"errors"
	"fmt"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/outbox"
)

// rejection records why an event topic cannot be used.
type rejection struct {
	why   string
	until time.Time // when to check again; zero for never
	// cause and remedy are the parts of why, if one command removes the cause. remedy ends with that command, create.
	cause, remedy, create string
}

// maxRejected limits how many rejected topics are remembered.
const maxRejected = 4096

// absentTopicTTL is how long a missing topic stays rejected.
const absentTopicTTL = 10 * time.Second

// RejectTopic handles an error from looking up or creating the topic of the event c. It reports whether events for
// that topic now become dead letters:
//
//   - permanently, if Kafka rejects the name;
//   - for absentTopicTTL, if the row selected a missing topic that may not be created.
//
// It returns false for other errors and for changes that are not events. A missing topic that the configuration
// names is a configuration error.
func (r *Router) RejectTopic(c *replication.Change, topic string, err error) bool {
	p := r.outboxOf(c)
	if p == nil || r.event.Topic != topic {
		return false
	}
	var (
		name    *TopicNameError
		absent  *AbsentTopicError
		refusal *checkpoint.Refusal
		entry   rejection
	)
	switch {
	case errors.As(err, &name): // unwrap, because the outer message is about tables
		entry.why = fmt.Sprintf("%v; correct the row's column, or the outbox's topic or route, "+
			"so that it names another topic", name)
	case errors.As(err, &absent) && absent.Create == "":
		entry.why = absent.What + "; " + absent.Remedy
		entry.until = time.Now().Add(absentTopicTTL)
	case errors.As(err, &absent) && p.FixedTopic() == "":
		entry.cause, entry.create = "topic "+topic+" does not exist and topics.create is false", absent.Create
		entry.remedy = "correct the row's column, or set topics.create: true, or run: " + problem.Run(entry.create)
		entry.why = problem.Sentence(entry.cause, entry.remedy)
		entry.until = time.Now().Add(absentTopicTTL)
	case r.o.OnFailedEvent != nil && errors.As(err, &refusal): // the event waits for a topic or an ACL
		entry.why = refusal.What
		if refusal.Err != nil {
			entry.why += ": " + refusal.Err.Error()
		}
		entry.why += "; " + refusal.Remedy
		entry.until = time.Now().Add(absentTopicTTL)
	default:
		return false
	}
	if r.rejected == nil || len(r.rejected) >= maxRejected {
		r.rejected = map[string]rejection{}
	}
	r.rejected[topic] = entry
	return true
}

// rejection returns why a topic is rejected. ok is false if it is not, or if the rejection has expired.
func (r *Router) rejection(topic string) (_ rejection, ok bool) {
	entry, ok := r.rejected[topic]
	return entry, ok && (entry.until.IsZero() || time.Now().Before(entry.until))
}

// checkHold returns the fault of r.event if Options.HoldEvent holds it back.
func (r *Router) checkHold(p *outbox.Plan, topic *Topic) error {
	if r.o.HoldEvent == nil {
		return nil
	}
	hold := r.o.HoldEvent(p.Entry(), &r.event, topic)
	if hold == nil {
		return nil
	}
	rejected := rejection{why: problem.Sentence(hold.Why, hold.Remedy), cause: hold.Why, remedy: hold.Remedy, create: hold.Command}
	return &RouteError{Reason: ReasonRoute, Detail: rejected.why, rejected: &rejected}
}
