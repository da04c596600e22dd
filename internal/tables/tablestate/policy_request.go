package tablestate

import (
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

// Requester is who has made a request. Its stored form is a part of the request's ID, which only this file knows.
type Requester uint8

// The requesters. The last three are the connector itself.
const (
	ByNobody   Requester = iota // a first snapshot has no request
	ByOperator                  // through a command
	BySignal                    // through source.signal-table
	ForRepair
	ForTopic      // which is new
	ForPartitions // which were attached
)

const (
	signalSuffix     = "-signal"
	resendSuffix     = "-resend"
	topicPrefix      = "topic-"
	partitionsPrefix = "attach-"
)

// ID returns the ID of a request by r. unique tells it from the others of r.
func (r Requester) ID(unique string) string {
	switch r {
	case BySignal:
		return unique + signalSuffix
	case ForRepair:
		return checkpoint.RereadPrefix + unique
	case ForTopic:
		return topicPrefix + unique
	case ForPartitions:
		return partitionsPrefix + unique
	}
	return unique
}

// ResendID returns the ID for the read of a repair that needs no sweep.
func ResendID(unique string) string { return ForRepair.ID(unique) + resendSuffix }

// IsResend reports whether a request, which may be nil, has such an ID.
func IsResend(r *checkpoint.Request) bool { return r != nil && strings.HasSuffix(r.ID, resendSuffix) }

// RequesterOf returns who has made a request, which may be nil.
func RequesterOf(r *checkpoint.Request) Requester {
	switch {
	case r == nil:
		return ByNobody
	case strings.HasPrefix(r.ID, checkpoint.RereadPrefix):
		return ForRepair
	case strings.HasPrefix(r.ID, topicPrefix):
		return ForTopic
	case strings.HasPrefix(r.ID, partitionsPrefix):
		return ForPartitions
	case strings.HasSuffix(r.ID, signalSuffix):
		return BySignal
	}
	return ByOperator
}

// IsUser reports whether a person or an application has made the request.
func (r Requester) IsUser() bool { return r == ByOperator || r == BySignal }

// IsAutomatic reports whether the connector has made a request to repair a topic.
func IsAutomatic(r *checkpoint.Request) bool {
	by := RequesterOf(r)
	return by == ForRepair || by == ForTopic
}

// CauseOf returns the cause of the repair that follows a difference, or a doubt that no comparison has ended.
func CauseOf(why stale.Subject) stale.Cause {
	switch why {
	case stale.WhyReplaced:
		return CauseReplaced
	case stale.WhyNewKey, stale.WhySharedKey, stale.WhyKeyAltered:
		return CauseKey
	case stale.WhyRewritten, stale.WhyColumnReused, stale.WhyEnumRenamed, stale.WhyNewType, stale.WhyUnpolledColumn:
		return CauseRewrite
	case stale.WhyValueLacking, stale.WhyValueAdded, stale.WhyColumnRules, stale.WhyColumnExcluded:
		return CauseRewrite
	case stale.WhyNewName:
		return CauseTopic
	}
	return CauseGap
}

// CauseWeight chooses among the causes of one table's needs. The heaviest becomes that of the repair.
func CauseWeight(cause stale.Cause) int {
	const others = ""
	order := []stale.Cause{stale.Unaccounted, stale.InDoubt, CauseCompacted, others, CauseGap, CauseRewrite, CauseTopic, CauseKey, CauseReplaced}
	if i := slices.Index(order, cause); i >= 0 {
		return i
	}
	return slices.Index(order, others)
}
