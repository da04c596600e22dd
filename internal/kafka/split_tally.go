package kafka

import "github.com/twmb/franz-go/pkg/kgo"

// tally follows an attempt through one partition's log. The producer's next marker decides its records.
type tally struct {
	attempt
	visible       int
	aborted, open []*kgo.Record
	overtaken     bool // see census
	obstacle      obstacle

	wrote       bool // the producer has any record here
	later       bool // records of a later transaction are open
	foreign     int  // other producers' records since the last of this one
	brokersTime bool // message.timestamp.type=LogAppendTime
}

func (t *tally) decided() bool { return t.visible+len(t.aborted) > 0 }

func (t *tally) add(r *kgo.Record) {
	appendTime := r.Attrs.TimestampType() > 0
	t.brokersTime = t.brokersTime || appendTime
	if r.ProducerID != t.producer || !r.Attrs.IsTransactional() {
		t.foreign++
		return
	}
	t.foreign = 0
	if r.Attrs.IsControl() {
		t.end(isAbort(r.Key))
		return
	}
	t.wrote = true
	switch epoch, millis := t.position().ProducerEpoch, r.Timestamp.UnixMilli(); {
	case r.ProducerEpoch != epoch:
		t.later = t.later || r.ProducerEpoch > epoch
	case appendTime && !t.ownEpoch:
		t.obstacle = brokersTime
	case appendTime, millis == t.millis:
		t.open = append(t.open, r)
	case millis > t.millis:
		t.later = true
	}
}

func (t *tally) end(abort bool) {
	if abort {
		t.aborted = append(t.aborted, t.open...)
	} else {
		t.visible, t.overtaken = t.visible+len(t.open), t.overtaken || t.later
	}
	if abort && t.committed && !t.wrote {
		t.obstacle = cleaned
	}
	t.open, t.later = nil, false
}
