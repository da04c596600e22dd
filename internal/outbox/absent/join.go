package absent

import (
	"context"
	"encoding/binary"
	"errors"
	"os"

	"github.com/walrelay/walrelay/internal/kafka/fold"
)

const (
	// spillMemory is how much of each of the two Spills stays in memory.
	spillMemory = 8 << 20
	// maxSet is how many traits of records are in memory at a time. They take about 20 MiB.
	maxSet = 1 << 20
	// filterBits is the size of join.wanted. It fits a processor's cache.
	filterBits = 1 << 23
)

// join finds the traits that events and records have in common.
type join struct {
	events  *fold.Spill // each entry has a trait's hash and verdict, and the event's number
	records *fold.Spill // each entry is a trait's hash
	// wanted has a bit for each trait of an event. A search for a few events thus spills almost nothing of a long topic.
	wanted   []byte
	count    int64 // of events
	verdicts verdicts
	limit    int // maxSet, except in tests
	entry    []byte
}

func newJoin() *join {
	return &join{
		events: fold.NewSpill(os.TempDir(), spillMemory, 0), records: fold.NewSpill(os.TempDir(), spillMemory, 0),
		wanted: make([]byte, filterBits/8), limit: maxSet,
	}
}

func (j *join) close() error { return errors.Join(j.events.Close(), j.records.Close()) }

func (j *join) addEvent(traits []trait) error {
	for _, t := range traits {
		j.wanted[t.hash%filterBits/8] |= 1 << (t.hash % 8)
		j.entry = append(binary.LittleEndian.AppendUint64(j.entry[:0], t.hash), byte(t.verdict))
		j.entry = binary.AppendVarint(j.entry, j.count)
		if err := j.events.Add(t.hash, j.entry); err != nil {
			return err
		}
	}
	j.count++
	return nil
}

func (j *join) addRecord(traits []trait) error {
	for _, t := range traits {
		if j.wanted[t.hash%filterBits/8]&(1<<(t.hash%8)) == 0 {
			continue
		}
		j.entry = binary.LittleEndian.AppendUint64(j.entry[:0], t.hash)
		if err := j.records.Add(t.hash, j.entry); err != nil {
			return err
		}
	}
	return nil
}

// run sets the verdicts. If a part of the records does not fit the set, its events are read once for each setful.
func (j *join) run(ctx context.Context) error {
	j.verdicts = make(verdicts, j.count/verdictsPerByte+1)
	set := map[uint64]struct{}{}
	for part := range j.records.Parts {
		err := j.records.Parts[part].Each(func(entry []byte) error {
			set[binary.LittleEndian.Uint64(entry)] = struct{}{}
			if len(set) < j.limit {
				return nil
			}
			return j.judge(ctx, part, set)
		})
		if err != nil {
			return err
		}
		if err := j.judge(ctx, part, set); err != nil {
			return err
		}
	}
	return nil
}

// judge looks for the events' traits of one part in a set, and empties the set.
func (j *join) judge(ctx context.Context, part int, set map[uint64]struct{}) error {
	if len(set) == 0 || ctx.Err() != nil {
		return context.Cause(ctx)
	}
	defer clear(set)
	return j.events.Parts[part].Each(func(entry []byte) error {
		if _, found := set[binary.LittleEndian.Uint64(entry)]; found {
			event, _ := binary.Varint(entry[9:])
			j.verdicts.add(event, Verdict(entry[8]))
		}
		return nil
	})
}

// verdicts has two bits for each event: one for Similar, and one for Present.
type verdicts []byte

const verdictsPerByte = 4

func (v verdicts) add(event int64, verdict Verdict) {
	v[event/verdictsPerByte] |= byte(verdict) << (event % verdictsPerByte * 2)
}

func (v verdicts) of(event int64) Verdict {
	return min(Verdict(v[event/verdictsPerByte]>>(event%verdictsPerByte*2)&3), Present)
}
