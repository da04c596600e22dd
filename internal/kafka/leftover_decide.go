package kafka

import (
	"math"
	"time"
)

// outcome is how a Kafka transaction has ended.
type outcome string

const (
	undecided outcome = "unknown"
	committed outcome = "commit"
	aborted   outcome = "abort"
)

// owner is whose transaction is open in a partition. One that is known to be another producer's is never considered.
type owner string

const (
	ownerUnknown owner = "unknown" // the topic may not be read
	ownerCurrent owner = "this transactional id"
	ownerFormer  owner = "an earlier producer id of this connector"
)

// place is where open records lie, compared with the last committed checkpoint.
type place string

const (
	placeUnknown place = "unknown"
	placeCovered place = "covered by the checkpoint"
	placePast    place = "past the checkpoint"
	placeMixed   place = "of several transactions"
)

// answer is the result of a search that may have been impossible.
type answer string

const (
	notKnown answer = ""
	yes      answer = "yes"
	no       answer = "no"
)

// evidence is what is known about a transaction that is open in one partition, after the coordinator has ended it.
type evidence struct {
	owner owner
	// last is the outcome of the transactional id's last transaction. No earlier one can be open, because a transaction
	// begins only when the one before has ended in all its partitions. For a postponed topic, it is the stored one.
	last outcome
	// idChanged means that the last checkpoint has another producer id than the transactional id has by now.
	idChanged bool
	// mayBeRunning means that a former producer id has written too recently to be timed out.
	mayBeRunning bool
	place        place
	// neverCommitted means that no committed checkpoint lists the partition.
	neverCommitted bool

	// The following are for the checkpoint topic.
	inCheckpoint  bool
	slotConfirmed answer // the slot is confirmed past the last stable checkpoint, up to the open one
	visible       answer // another partition has committed records of the transaction
}

// decide returns how to end a leftover transaction. See DESIGN.md, "Transactions that Kafka leaves open".
func decide(e evidence) outcome {
	switch {
	case e.mayBeRunning, e.place == placeMixed:
		return undecided
	case e.inCheckpoint:
		return decideCheckpoint(e)
	case e.neverCommitted, e.place == placePast:
		return aborted
	case e.place == placeCovered:
		return committed
	}
	return e.remembered()
}

func decideCheckpoint(e evidence) outcome {
	switch {
	case e.slotConfirmed == yes, e.visible == yes:
		return committed
	case e.remembered() != undecided:
		return e.remembered()
	case e.slotConfirmed == no && e.visible == no:
		return aborted // no consumer has seen any of it, and the slot sends it again
	}
	return undecided
}

// remembered returns the coordinator's outcome, if it applies to this transaction.
func (e evidence) remembered() outcome {
	if e.owner == ownerFormer {
		return undecided
	}
	if e.owner == ownerUnknown && e.idChanged {
		return undecided
	}
	return e.last
}

// purpose is what a producer epoch is for.
//
// Fencing erases the coordinator's record of the last outcome. The only value that it stores in the same step is the
// transaction timeout, so the last digits of its milliseconds hold the purpose. A kill then loses no evidence.
type purpose uint8

const (
	forUnknown  purpose = iota // also every epoch of another program, or of a release that does not check markers
	forDelivery                // every earlier transaction has ended in all its partitions
	forCommit                  // writes no record, and commits what is left open
	forAbort                   // writes no record, and aborts what is left open

	// These two are for a leftover that may be older than the last transaction. They say nothing about other leftovers.
	forEarlierCommit
	forEarlierAbort

	// forFirstDelivery delivers until a checkpoint lists the postponed topics. Its abort says nothing about their
	// leftovers, so its timeout is that of forUnknown.
	forFirstDelivery
)

const (
	deliveryDigit = 9
	commitDigits  = 997
	abortDigits   = 998

	earlierCommitDigits = 995
	earlierAbortDigits  = 996
)

// timeout returns the transaction timeout in milliseconds that shows p, and is closest below limit.
func (p purpose) timeout(limit time.Duration) int32 {
	ms := int32(min(limit.Milliseconds(), math.MaxInt32))
	endingIn := func(digits, unit int32) int32 { return max(ms-digits, 0)/unit*unit + digits }
	switch p {
	case forDelivery:
		return endingIn(deliveryDigit, 10)
	case forCommit:
		return endingIn(commitDigits, 1000)
	case forAbort:
		return endingIn(abortDigits, 1000)
	case forEarlierCommit:
		return endingIn(earlierCommitDigits, 1000)
	case forEarlierAbort:
		return endingIn(earlierAbortDigits, 1000)
	}
	return endingIn(10, 10)
}

func purposeOf(timeoutMillis int32) purpose {
	switch {
	case timeoutMillis%10 == deliveryDigit:
		return forDelivery
	case timeoutMillis%1000 == commitDigits:
		return forCommit
	case timeoutMillis%1000 == abortDigits:
		return forAbort
	case timeoutMillis%1000 == earlierCommitDigits:
		return forEarlierCommit
	case timeoutMillis%1000 == earlierAbortDigits:
		return forEarlierAbort
	}
	return forUnknown
}

// repeats returns the outcome of the empty transactions of an epoch, or undecided if it has none.
func (p purpose) repeats() outcome {
	switch p {
	case forCommit, forEarlierCommit:
		return committed
	case forAbort, forEarlierAbort:
		return aborted
	}
	return undecided
}

// purpose returns that of an epoch that repeats o, the outcome of the last transaction.
func (o outcome) purpose() purpose {
	switch o {
	case committed:
		return forCommit
	case aborted:
		return forAbort
	}
	return forUnknown
}

// States of a transactional id, as DescribeTransactions names them.
const (
	stateOngoing        = "Ongoing"
	stateCompleteCommit = "CompleteCommit"
	stateCompleteAbort  = "CompleteAbort"
)

// lastOutcome returns the outcome of whatever a transactional id has left open. Its markers must not be pending.
func lastOutcome(state string, p purpose) outcome {
	switch {
	case p == forCommit:
		return committed
	case p == forAbort:
		return aborted
	case p == forEarlierCommit, p == forEarlierAbort:
		return undecided
	case state == stateOngoing:
		return undecided // its producer can still commit
	case state == stateCompleteCommit:
		return committed
	case p == forDelivery:
		return aborted // also if the state is Empty: the client aborts by renewing its epoch
	}
	return undecided // an earlier commit may be open, which this abort says nothing about
}
