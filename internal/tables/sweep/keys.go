package sweep

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"hash/fnv"
	"math"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/router/format"
)

// keys is the fold of a topic's keys. One goroutine uses it at a time.
//
// Every record with a key becomes an entry of a spill. Entries are partitioned by row: all spellings of a key, such as
// those with another schema id or order of columns, have the same hash. Parts are folded one at a time, and their
// memory grows with the number of different keys, not of records.
type keys struct {
	source *source
	repair checkpoint.Repair
	gate
	dir    string
	memory int64

	spill   *fold.Spill
	read    fold.Offsets     // the topic is in spill up to here
	epochs  map[int32]uint64 // by partition, how often a truncate or retention has voided its earlier records
	keyless keylessRows      // the old ones
	expiry  fold.Expiry
	lost    lostFresh // only for a repair without offsets
	// used means that the topic has an old record that may be the table's.
	used   bool
	entry  []byte
	census census
	// sweptTwin means that a search has found a repair's delete of a row that exists under another spelling of its key.
	sweptTwin bool
	blind     bool     // retention has removed a fresh record since the last complete catchUp
	damaged   bool     // the disk has failed
	listed    []uint64 // a bit for the key of each record of only that was read
	progress  fold.Progress

	losesTruncate bool // see Outcome

	// The parts of spill before part are finished. splits leads from that part to the piece in which found was found.
	part    int
	splits  []split
	found   []goneKey
	started bool // the part's keys have been looked for
}

// split is a part that is too large to fold at once.
type split struct {
	*fold.Spill
	next int
}

// goneKey is a key whose row no longer exists.
type goneKey struct {
	key       []byte
	columns   []byte // key as JSON, or as text for string keys
	partition int32
	twin      bool // the row exists, under another spelling of the key
	standIn   bool // it identifies no row

	row, epoch uint64
	evidence   tablestate.Evidence
}

// What a record means for its key.
const (
	entryClears byte = iota // a delete, or somebody else's record
	entryFresh              // it proves that the row exists
	entryOld                // the row existed once
	// entryTombstone is a streamed one since the repair began. It may be all that compaction has left of a fresh row,
	// and a resumed sweep must find no more keys than snapshot.delete-limit has allowed.
	entryTombstone
	// entrySwept is a delete that a repair has sent since this one began.
	entrySwept
	entryStandIn // see addStandIn
)

// holdsKey reports whether an entry has the bytes of its key, for a delete.
func holdsKey(kind byte) bool { return kind == entryOld || kind == entryStandIn }

// spillError is a failure of the local disk, which trying again does not cure.
type spillError struct{ error }

func onDisk(err error) error {
	if err == nil {
		return nil
	}
	return spillError{err}
}

// newKeys returns an empty fold. A third of memory holds entries, and the rest the part that is folded.
func newKeys(s *source, r checkpoint.Repair, dir string, memory int64) *keys {
	return &keys{
		source: s, repair: r, dir: dir, memory: memory, spill: fold.NewSpill(dir, memory/3, 0),
		read: fold.Offsets{}, epochs: map[int32]uint64{}, keyless: keylessRows{},
		expiry: fold.Expiry{}, lost: newLostFresh(s),
		census: newCensus(s.Router.Name, r.Offsets),
	}
}

// hashOf is 64-bit FNV-1a, as in checkpoint.Repair.Kept. A collision can only keep a key, never delete one.
func hashOf(key []byte) uint64 {
	h := fnv.New64a()
	_, _ = h.Write(key) // never fails
	return h.Sum64()
}

// mix spreads all bits of h over the high ones, which select a part.
func mix(h uint64) uint64 {
	const golden = 0x9e3779b97f4a7c15
	h = (h ^ h>>32) * golden
	return (h ^ h>>29) * golden
}

// old reports whether an offset was written before the repair noted the topic's end.
func (k *keys) old(partition int32, offset int64) bool {
	return int(partition) < len(k.repair.Offsets) && offset < k.repair.Offsets[partition]
}

// fresh reports whether a record was written since the repair began. The connector has not delivered anything beyond
// until, so a higher position is from another cluster.
func (k *keys) fresh(r *kgo.Record, until checkpoint.LSN) bool {
	if k.old(r.Partition, r.Offset) {
		return false
	}
	t := k.repair.Truncate
	if t.IsZero() {
		return true
	}
	commit, seq, read, err := checkpoint.ParseHeader(string(fold.Header(r, "position")))
	if read {
		seq = math.MaxUint64
	}
	return err == nil && commit <= until && cmp.Or(cmp.Compare(commit, t.CommitLSN), cmp.Compare(seq, t.Changes)) >= 0
}

// add folds in the next record of a partition.
func (k *keys) add(ctx context.Context, r *kgo.Record, until checkpoint.LSN) error {
	k.census.add(r)
	whose, marked := k.source.ByHeader(r)
	mayBeOwn := !marked || whose == fold.Own
	raw, fresh := r.Key, mayBeOwn && k.fresh(r, until)
	key, err := k.source.decodeKey(ctx, r)
	if err != nil {
		return err
	}
	kind, evidence := entryClears, tablestate.EvidenceProven
	// The value of a fresh row is of no interest. A streamed delete that counts as one also leaves nothing to delete.
	mayBeTruncate := raw == nil || string(key) == "{}"
	if k.lost.count > 0 && mayBeOwn && !mayBeTruncate && fold.Header(r, "position") != nil {
		k.lost.add(r.Partition, raw, key, fresh)
	}
	spared := k.spares(r, raw)
	if spared && !mayBeTruncate {
		return nil
	}
	fromRepair := fresh && fold.Header(r, "repair") != nil
	needsValue := !fresh || mayBeTruncate || fromRepair
	if r.Value != nil && needsValue {
		op, whose, err := k.source.parse(ctx, r, key)
		if err == nil && whose == fold.Own && !fresh {
			err = k.addStandIn(r)
		}
		switch {
		case err != nil:
			return err
		case op == 'd':
		case op == 't' && whose == fold.Own:
			if raw != nil || !k.source.table.LosesTruncates {
				k.epochs[r.Partition]++
			} else {
				k.losesTruncate = true
			}
			delete(k.keyless, r.Partition)
			k.expiry.Truncate(r.Partition)
			return nil
		case op == 't':
			return nil
		case fresh:
			kind = entryFresh
		case whose == fold.Foreign:
		case raw == nil:
			k.keyless.add(r.Partition, whose)
			k.used = true
		case k.only != nil && !k.only.Has(r):
		default:
			if k.byProducer && whose == fold.Own {
				if whose, err = k.source.byProducer(ctx, r); err != nil {
					return err
				}
			}
			kind, evidence, k.used = entryOld, evidenceOf(whose), true
		}
	} else if r.Value != nil {
		kind = entryFresh
	} else if fresh && isStreamed(r) {
		kind = entryTombstone
	}
	if kind == entryClears && fromRepair {
		kind = entrySwept
	}
	if raw == nil || spared {
		return nil
	}
	return k.put(kind, evidence, r.Partition, raw, key)
}

// isStreamed reports whether a record stands for a change in the WAL.
func isStreamed(r *kgo.Record) bool {
	_, _, read, err := checkpoint.ParseHeader(string(fold.Header(r, "position")))
	return err == nil && !read
}

// put spills an entry: the hash of the row as its key, its kind, the hash of raw and the partition. An old record adds
// its evidence, its partition's epoch, raw, and columns if they are not a part of raw.
func (k *keys) put(kind byte, evidence tablestate.Evidence, partition int32, raw, columns []byte) error {
	row := k.source.rowHash(columns)
	e := binary.LittleEndian.AppendUint64(append(k.entry[:0], 8), row)
	e = binary.LittleEndian.AppendUint64(append(e, kind), hashOf(raw))
	e = binary.AppendUvarint(e, uint64(partition))
	if holdsKey(kind) {
		e = append(e, byte(evidence))
		e = fold.AppendBytes(binary.AppendUvarint(e, k.epochs[partition]), raw)
		if k.source.Decode != nil {
			e = append(e, columns...)
		}
	}
	k.entry = e
	return onDisk(k.spill.Add(row, e))
}

// rowHash is equal for keys with the same columns and values, whatever their order and escapes. It ignores the
// source, which follows the columns.
func (s *source) rowHash(columns []byte) (sum uint64) {
	m := fold.Object(columns)
	for name, value, ok := m.Next(); ok; name, value, ok = m.Next() {
		if sum != 0 && s.isSourceField(name[1:len(name)-1]) {
			continue
		}
		if value[0] == '"' && bytes.IndexByte(value, '\\') >= 0 {
			value = format.AppendJSONText(nil, value)
		} else if value[0] == '"' {
			value = value[1 : len(value)-1]
		}
		sum += mix(mix(hashOf(name)) + hashOf(value))
	}
	if m.Bad {
		return mix(hashOf(columns))
	}
	return sum
}

// next returns up to n keys that are gone, or none at the end. They count as deleted.
func (k *keys) next(n int) ([]goneKey, error) {
	for len(k.found) == 0 {
		part := k.nextPart()
		if part == nil {
			return nil, k.closeSplits(0)
		}
		if err := k.search(part); err != nil {
			return nil, onDisk(err)
		}
	}
	n = min(n, len(k.found))
	page := k.found[:n:n]
	k.found = k.found[n:]
	return page, nil
}

// mayBeFormerKey reports whether a consumer that finds rows by their columns may apply the delete of a key to a row
// that exists.
func (k *keys) mayBeFormerKey(gone goneKey) bool {
	retyped := len(k.source.table.FormerKeyTypes) > 0
	return gone.twin || retyped || tablestate.ChangesKeys(k.repair.Reason) || k.source.hasOtherWidth(gone.columns)
}

// searchRest searches the parts that are left, and passes none of their keys on.
func (k *keys) searchRest(ctx context.Context) error {
	for {
		page, err := k.next(DefaultLimits().Page)
		if err := cmp.Or(err, ctx.Err()); err != nil || len(page) == 0 {
			return err
		}
	}
}

// nextPart returns the next part or piece of a part, or nil.
func (k *keys) nextPart() *fold.Part {
	for i := len(k.splits) - 1; i >= 0; i-- {
		if s := &k.splits[i]; s.next < fold.Fan {
			s.next++
			return &s.Parts[s.next-1]
		}
	}
	if k.started {
		k.part++
	}
	k.started = k.part < fold.Fan
	if !k.started {
		return nil
	}
	return &k.spill.Parts[k.part]
}

// rewind goes back to the start of the current part, whose result is outdated.
func (k *keys) rewind() error {
	k.found, k.started = nil, false
	clear(k.verdicts[min(k.part, fold.Fan):])
	return k.closeSplits(0)
}

// closeSplits closes all splits but the first n.
func (k *keys) closeSplits(n int) (err error) {
	for _, s := range k.splits[n:] {
		err = errors.Join(err, s.Close())
	}
	k.splits = k.splits[:n]
	return onDisk(err)
}

func (k *keys) close() error { return errors.Join(k.closeSplits(0), k.spill.Close()) }

// slot is a key in one partition.
type slot struct {
	key       uint64
	partition int32
}

// The memory for one key in the maps of search, with their spare capacity and the result.
const liveSize, freshSize = 300, 60

var errPartTooLarge = errors.New("too many keys for one part")

// search sets found to the keys of a part that are gone. It splits the part instead if they do not fit in memory.
func (k *keys) search(part *fold.Part) error {
	level := 0 // of the spill that has part
	for i := range k.splits {
		if s := &k.splits[i]; s.next > 0 && part == &s.Parts[s.next-1] {
			level = i + 1
		}
	}
	if err := k.closeSplits(level); err != nil {
		return err
	}
	live, freshKeys, freshRows := map[slot]goneKey{}, map[uint64]struct{}{}, map[uint64]struct{}{}
	sweptRows := map[uint64]uint64{} // by key
	var keyBytes int64
	err := part.Each(func(entry []byte) error {
		kind, at, gone := parseEntry(entry)
		keyBytes -= int64(len(live[at].key) + len(live[at].columns))
		if holdsKey(kind) {
			live[at] = gone
			keyBytes += int64(len(gone.key) + len(gone.columns))
		} else {
			delete(live, at)
		}
		switch kind {
		case entryFresh:
			freshKeys[at.key], freshRows[gone.row] = struct{}{}, struct{}{}
		case entryTombstone:
			freshKeys[at.key] = struct{}{}
		case entrySwept:
			sweptRows[at.key] = gone.row
		}
		size := keyBytes + int64(liveSize*len(live)+freshSize*(len(freshKeys)+len(sweptRows)))
		if size > k.memory*2/3 && level < fold.MaxLevel {
			return errPartTooLarge
		}
		return nil
	})
	if errors.Is(err, errPartTooLarge) {
		k.splits = append(k.splits, split{Spill: fold.NewSpill(k.dir, k.memory/16, level+1)})
		return part.Split(k.splits[level].Spill, binary.LittleEndian.Uint64)
	}
	for key, row := range sweptRows {
		_, keyExists := freshKeys[key]
		if _, rowExists := freshRows[row]; rowExists && !keyExists {
			k.sweptTwin = true
		}
	}
	for at, gone := range live {
		if gone.standIn {
			k.found = append(k.found, gone)
			continue
		}
		_, exists := freshKeys[at.key] // in any partition: consumers would take a delete for the row's
		if exists || gone.epoch != k.epochs[at.partition] || slices.Contains(k.repair.Kept, hashOf(gone.key)) {
			continue
		}
		_, gone.twin = freshRows[gone.row]
		verdict := tablestate.Gate(gone.evidence, gone.twin, k.authority)
		k.verdicts[k.part][verdict]++
		if verdict != tablestate.VerdictDelete {
			continue
		}
		if len(gone.columns) == 0 {
			gone.columns = withoutSchema(gone.key)
		}
		k.found = append(k.found, gone)
	}
	slices.SortFunc(k.found, func(a, b goneKey) int {
		return cmp.Or(bytes.Compare(a.key, b.key), cmp.Compare(a.partition, b.partition))
	})
	return err
}

// parseEntry reads what put wrote. The result does not point into entry.
func parseEntry(entry []byte) (kind byte, at slot, gone goneKey) {
	gone.row, kind, at.key = binary.LittleEndian.Uint64(entry[1:]), entry[9], binary.LittleEndian.Uint64(entry[10:])
	partition, n := binary.Uvarint(entry[18:])
	at.partition, entry = int32(partition), entry[18+n:]
	if holdsKey(kind) {
		gone.evidence, entry = tablestate.Evidence(entry[0]), entry[1:]
		gone.epoch, n = binary.Uvarint(entry)
		gone.key, gone.columns = fold.CutBytes(bytes.Clone(entry[n:]))
		gone.partition, gone.standIn = at.partition, kind == entryStandIn
	}
	return kind, at, gone
}
