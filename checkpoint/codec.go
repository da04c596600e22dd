package checkpoint

import (
	"bytes"
	"encoding/json/v2"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Keys of the records in the checkpoint topic. The topic is compacted, so the
// newest record of each is what Kafka keeps.
const (
	// KeyPosition is the key of the position record: small, in every Kafka
	// transaction.
	KeyPosition = "position"
	// KeyState is the key of the state record, which grows with the number of topics and tables. It is written
	// rarely.
	KeyState = "state"
)

// StateInSameTxn replaces the state offset if the state record precedes the position record in the same Kafka
// transaction. A producer does not know a record's offset until the broker has appended it.
const StateInSameTxn int64 = -1

// Versions are major.minor. A release refuses a record whose major version is above formatMajor. See FORMAT.md.
const (
	// formatVersion is that of the position and state records.
	formatVersion = "2.0"
	formatMajor   = 2
	// requestVersion is that of the request and slot records. A running connector of an earlier release would stop at
	// a request that it cannot decode, and a newer command may write one.
	requestVersion = "1.14"
)

// versioned is a record with the fields of T. In every record, the version comes first; see checkVersion.
type versioned[T any] struct {
	Version string `json:"version"`
	Fields  T      `json:",embed"`
}

// positionRecord is the stored form of the position record.
type positionRecord struct {
	Version       string        `json:"version"`
	LSN           LSN           `json:"lsn"`
	CommitLSN     LSN           `json:"commit_lsn"`
	CommitTime    time.Time     `json:"commit_time_us,omitzero"`
	Cut           *cutRecord    `json:"cut,omitzero"`
	Source        Source        `json:"source"`
	Publications  []Publication `json:"publications"`
	State         int64         `json:"state"`
	LastPoll      CatalogPoll   `json:"looked,omitzero"`
	SlotSnapshot  string        `json:"slot_snapshot,omitzero"`
	Requests      int64         `json:"requests,omitzero"`
	RecordVersion int64         `json:"record_version,omitzero"`
	Rewound       LSN           `json:"rewound,omitzero"`
	Anchor        anchorRecord  `json:"anchor,omitzero"`
	Replay        *Replay       `json:"replay,omitzero"`
	Undelivered   rawJSON       `json:"undelivered,omitzero"`
	After         *After        `json:"after,omitzero"`
	Delta         *deltaRecord  `json:",embed"` // only for decoding; see encodeDelta
}

type cutRecord struct {
	CommitLSN LSN     `json:"commit_lsn"`
	Changes   uint64  `json:"changes"`
	Last      Place   `json:"last,omitzero"`
	Counts    *Counts `json:"counts,omitzero"`
}

// anchorRecord stands for no anchor unless it has both fields.
type anchorRecord struct {
	LSN LSN        `json:"lsn"`
	At  *time.Time `json:"at_us"`
}

type deltaRecord struct {
	Partitions map[string]int32 `json:"delta,omitempty"`
	tableRecords
}

// tableRecords is what both records have about tables. In a position record, a nil table or tree is a removal.
type tableRecords struct {
	Tables  map[uint32]*TableDelta   `json:"tables,omitempty"`
	Trees   map[uint32]Tree          `json:"trees,omitempty"`
	Members map[string]*memberRecord `json:"members,omitempty"`
	Schemas Schemas                  `json:"schemas,omitempty"`
}

// stateRecord is the stored form of the state record. Its tables have the complete Again list.
type stateRecord struct {
	Version       string           `json:"version"`
	Partitions    map[string]int32 `json:"partitions"`
	KeyPartitions map[string]int32 `json:"key_partitions,omitempty"`
	tableRecords
	Compressed []byte      `json:"schemas_gzip,omitzero"`
	Bindings   *Bindings   `json:"bindings,omitzero"`
	Producers  []int64     `json:"producers,omitempty"`
	Postponed  []Postponed `json:"postponed,omitempty"`
}

// EncodePosition appends the position record of c to dst. Its output is deterministic.
//
// c.Partitions, c.Tables, c.Trees and c.Members are not included. They are in the state record at stateOffset (or
// StateInSameTxn). delta, which may be nil, holds the changes since that record.
func EncodePosition(dst []byte, c *Checkpoint, stateOffset int64, delta *Delta) []byte {
	return encodePosition(dst, c, stateOffset, encodeDelta(nil, delta))
}

// encodeDelta appends the fields of d, each after a comma. A Log needs their size, and can use them more than once.
func encodeDelta(dst []byte, d *Delta) []byte {
	if d.IsZero() {
		return dst
	}
	start := len(dst)
	dst = encode(dst, &deltaRecord{
		Partitions: d.Partitions, Tables: d.Tables, Trees: d.Trees, Members: memberRecords(d.Members), Schemas: d.Schemas,
	})
	dst[start] = ',' // {a,b} becomes ,a,b
	return dst[:len(dst)-1]
}

// encodePosition takes the delta from encodeDelta.
func encodePosition(dst []byte, c *Checkpoint, stateOffset int64, delta []byte) []byte {
	p := &c.Position
	r := positionRecord{
		Version: formatVersion, LSN: p.LSN, CommitLSN: p.CommitLSN, CommitTime: p.CommitTime, Source: c.Source,
		Publications: c.Publications, State: stateOffset, LastPoll: c.LastPoll, SlotSnapshot: c.SlotSnapshot,
		Requests: c.Requests, RecordVersion: c.RecordVersion, Rewound: c.Rewound, Replay: c.Replay,
		Undelivered: rawJSON(c.Undelivered), After: c.After,
	}
	if !p.Cut.IsZero() {
		r.Cut = &cutRecord{CommitLSN: p.Cut.CommitLSN, Changes: p.Cut.Changes, Last: p.CutAt, Counts: c.CutCounts}
	}
	if c.Anchor.LSN != 0 {
		r.Anchor = anchorRecord{LSN: c.Anchor.LSN, At: &c.Anchor.At}
	}
	dst = encode(dst, &r)
	return slices.Insert(dst, len(dst)-1, delta...) // before the closing brace
}

// EncodeState appends the state record of c to dst: its Partitions, KeyPartitions, Tables, Trees, Members, Schemas,
// Bindings, Producers and Postponed.
func EncodeState(dst []byte, c *Checkpoint) []byte {
	tables := make(map[uint32]*TableDelta, len(c.Tables))
	for oid, p := range c.Tables {
		tables[oid] = &TableDelta{TableProgress: p}
	}
	return encodeState(dst, c.Partitions, c.KeyPartitions, tables, c.Trees, c.Members, c.Schemas, c.Bindings,
		c.Producers, c.Postponed)
}

// encodeState expects tables with the complete Again list.
func encodeState(
	dst []byte, partitions, keyPartitions map[string]int32, tables map[uint32]*TableDelta, trees map[uint32]Tree,
	members map[string]Member, schemas Schemas, bindings *Bindings, producers []int64, postponed []Postponed,
) []byte {
	r := stateRecord{
		Version: formatVersion, Partitions: partitions, KeyPartitions: keyPartitions, Tables: tables, Trees: trees,
		Members: memberRecords(members), Schemas: schemas, Bindings: bindings, Producers: producers, Postponed: postponed,
	}
	r.compressSchemas()
	return encode(dst, &r)
}

// DecodePosition decodes a position record. The result has no Partitions, Tables, Trees or Members. To get them,
// call DecodeState with the record at stateOffset, then Apply with delta. A newer major version causes a
// *VersionError.
func DecodePosition(data []byte) (c Checkpoint, stateOffset int64, delta Delta, err error) {
	r := positionRecord{Delta: &deltaRecord{}}
	if err := decode(KeyPosition, data, &r); err != nil {
		return Checkpoint{}, 0, Delta{}, err
	}
	if c, err = r.checkpoint(); err != nil {
		return Checkpoint{}, 0, Delta{}, damaged(KeyPosition, err)
	}
	if delta, err = r.Delta.delta(r.Version); err != nil {
		return Checkpoint{}, 0, Delta{}, damaged(KeyPosition, err)
	}
	return c, r.State, delta, nil
}

func (r *positionRecord) checkpoint() (Checkpoint, error) {
	if r.State < StateInSameTxn {
		return Checkpoint{}, fmt.Errorf(`"state" is %d, want an offset or %d`, r.State, StateInSameTxn)
	}
	if r.Requests < 0 {
		return Checkpoint{}, fmt.Errorf(`"requests" is %d, want an offset`, r.Requests)
	}
	if r.After != nil {
		if err := r.After.finishDecoding(); err != nil {
			return Checkpoint{}, fmt.Errorf(`"after": %w`, err)
		}
	}
	c := Checkpoint{
		Position: Position{LSN: r.LSN, CommitLSN: r.CommitLSN, CommitTime: r.CommitTime}, Source: r.Source,
		Publications: nilIfEmpty(r.Publications), LastPoll: r.LastPoll, SlotSnapshot: r.SlotSnapshot,
		Requests: r.Requests, RecordVersion: r.RecordVersion, Rewound: r.Rewound, Replay: r.Replay,
		Undelivered: string(r.Undelivered), After: r.After,
	}
	if r.Cut != nil {
		c.Position.Cut = Cut{CommitLSN: r.Cut.CommitLSN, Changes: r.Cut.Changes}
	}
	if !c.Position.Cut.IsZero() {
		c.Position.CutAt, c.CutCounts = r.Cut.Last, r.Cut.Counts
	}
	if r.Anchor.LSN != 0 && r.Anchor.At != nil {
		c.Anchor = Anchor{LSN: r.Anchor.LSN, At: *r.Anchor.At}
	}
	return c, c.Position.Check()
}

// delta checks and migrates what a record with this version has about topics and tables.
func (r *deltaRecord) delta(version string) (Delta, error) {
	if err := checkCounts(r.Partitions); err != nil {
		return Delta{}, err
	}
	for oid, t := range r.Tables {
		if t == nil {
			continue
		}
		if err := t.finishDecoding(); err != nil {
			return Delta{}, fmt.Errorf("table %d: %w", oid, err)
		}
	}
	members, err := membersOf(r.Members, version)
	return Delta{
		Partitions: r.Partitions, Tables: nilIfEmptyMap(r.Tables), Trees: nilIfEmptyMap(r.Trees), Members: members,
		Schemas: nilIfEmptyMap(r.Schemas),
	}, err
}

// DecodeState decodes a state record into c. It replaces only the fields that EncodeState writes. A
// newer major version causes a *VersionError. On error, c is unchanged.
func DecodeState(data []byte, c *Checkpoint) error {
	var r stateRecord
	if err := decode(KeyState, data, &r); err != nil {
		return err
	}
	all, err := r.wholeDelta()
	if err != nil {
		return damaged(KeyState, err)
	}
	tables := make(map[uint32]TableProgress, len(all.Tables))
	for oid, t := range all.Tables {
		tables[oid] = t.TableProgress
	}
	if r.Bindings.IsZero() {
		r.Bindings = nil
	}
	c.Partitions, c.KeyPartitions = all.Partitions, nilIfEmptyMap(r.KeyPartitions)
	c.Tables, c.Trees, c.Members, c.Schemas = nilIfEmptyMap(tables), all.Trees, all.Members, all.Schemas
	c.Bindings, c.Producers, c.Postponed = r.Bindings, nilIfEmpty(r.Producers), nilIfEmpty(r.Postponed)
	return nil
}

// wholeDelta checks r, and returns its topics and tables as the changes to an empty checkpoint. They remove nothing.
func (r *stateRecord) wholeDelta() (Delta, error) {
	if r.Partitions == nil {
		return Delta{}, errors.New(`"partitions" is missing`)
	}
	if err := checkCounts(r.KeyPartitions); err != nil {
		return Delta{}, err
	}
	for oid, t := range r.Tables {
		if t == nil {
			return Delta{}, fmt.Errorf("table %d is null", oid)
		}
		if len(t.AgainRead) > 0 {
			return Delta{}, fmt.Errorf(`table %d has "again_read", which only a position record may have`, oid)
		}
	}
	for oid, tree := range r.Trees {
		if tree == nil {
			return Delta{}, fmt.Errorf("tree %d is null", oid)
		}
	}
	if err := r.decompressSchemas(); err != nil {
		return Delta{}, fmt.Errorf(`"schemas_gzip": %w`, err)
	}
	all := deltaRecord{Partitions: r.Partitions, tableRecords: r.tableRecords}
	return all.delta(r.Version)
}

// decode checks the version first, so that a newer major version is reported even if its fields have other types.
func decode(kind string, data []byte, into any, options ...json.Options) error {
	if err := checkVersion(kind, data); err != nil {
		return err
	}
	if err := json.Unmarshal(data, into, decodeOptions, json.JoinOptions(options...)); err != nil {
		return damaged(kind, err)
	}
	return nil
}

func checkVersion(kind string, data []byte) error {
	if bytes.HasPrefix(data, []byte(`{"version":"`+formatVersion+`",`)) {
		return nil // a state record can have megabytes, so do not parse it twice
	}
	var head struct {
		Version *string `json:"version"`
	}
	if err := json.Unmarshal(data, &head, decodeOptions); err != nil {
		return damaged(kind, err)
	}
	if head.Version == nil {
		return damaged(kind, errors.New(`"version" is missing`))
	}
	major, minor, ok := strings.Cut(*head.Version, ".")
	m, errM := strconv.ParseUint(major, 10, 31)
	if _, errN := strconv.ParseUint(minor, 10, 31); !ok || errM != nil || errN != nil {
		return damaged(kind, fmt.Errorf("version %s is not major.minor", quote(*head.Version)))
	}
	if m < 1 || m > formatMajor {
		return &VersionError{Kind: kind, Version: *head.Version}
	}
	return nil
}

// damaged wraps a decoding error. The likely cause is another writer to the topic.
func damaged(kind string, err error) error {
	return fmt.Errorf("read checkpoint record %q: %w (check for other writers to the checkpoint topic; "+
		"its newest valid record can be read with any consumer)", kind, err)
}

// checkCounts checks partition counts. walrelay only writes positive ones.
func checkCounts(counts map[string]int32) error {
	for topic, n := range counts {
		if n < 1 {
			return fmt.Errorf("topic %q has no partition count above 0", topic)
		}
	}
	return nil
}
