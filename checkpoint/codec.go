package checkpoint

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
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

// formatVersion is the version that this release writes, as major.minor. The minor version increases for a new
// field that an older release can safely ignore and drop. Any other change increases the major version. A release
// refuses unknown major versions. See FORMAT.md.
const (
	formatVersion = "1.5"
	formatMajor   = 1
)

// EncodePosition appends the position record of c to dst. It does not allocate if dst has enough capacity, and its
// output is deterministic.
//
// c.Partitions, c.Tables, c.Trees and c.Members are not included. They are in the state record at stateOffset (or
// StateInSameTxn). delta, which may be nil, holds the changes since that record.
//
//	| field         | JSON            | meaning                                              |
//	| ------------- | --------------- | ---------------------------------------------------- |
//	| version       | "major.minor"   | of the format                                        |
//	| lsn           | "X/Y"           | Position.LSN                                         |
//	| commit_lsn    | "X/Y"           | Position.CommitLSN                                   |
//	| commit_time_us| integer, absent | Position.CommitTime, microseconds since 1970, UTC    |
//	| cut           | object, absent  | {"commit_lsn":"X/Y","changes":n,"last":"X/Y:n"}      |
//	| source        | object          | {"system_id":"…","database":"…","timeline":n}        |
//	| publications  | array           | [{"name":"…","horizon":"X/Y"}]                       |
//	| state         | integer         | offset of the state record, -1 for the one beside it |
//	| delta         | object, absent  | {"topic":partitions} set since that state record     |
//	| tables        | object, absent  | {"oid":progress or null} set since that state record |
//	| trees         | object, absent  | {"oid":partitions or null} set since that record     |
//	| members       | object, absent  | {"table":member} set since that state record         |
//	| schemas       | object, absent  | {"table":columns} set since that state record        |
//	| looked        | object, absent  | {"lsn":"X/Y","at_us":n,"horizon":n}: Checkpoint.LastPoll |
//	| slot_snapshot | string, absent  | Checkpoint.SlotSnapshot                              |
//	| requests      | integer, absent | Checkpoint.Requests                                  |
//	| rewound       | "X/Y", absent   | Checkpoint.Rewound                                   |
//	| record_version| integer, absent | Checkpoint.RecordVersion                             |
//	| anchor        | object, absent  | {"lsn":"X/Y","at_us":n}: Checkpoint.Anchor           |
//	| replay        | object, absent  | {"from":"X/Y","to":"X/Y","asked":"…"}: Checkpoint.Replay |
//	| after         | object, absent  | Checkpoint.After                                     |
func EncodePosition(dst []byte, c *Checkpoint, stateOffset int64, delta *Delta) []byte {
	dst, _ = encodePosition(dst, c, stateOffset, delta)
	return dst
}

// encodePosition also returns the size of the delta.
func encodePosition(dst []byte, c *Checkpoint, stateOffset int64, delta *Delta) (_ []byte, deltaBytes int) {
	p := &c.Position
	dst = append(dst, `{"version":"`+formatVersion+`","lsn":"`...)
	dst = p.LSN.Append(dst)
	dst = append(dst, `","commit_lsn":"`...)
	dst = p.CommitLSN.Append(dst)
	dst = append(dst, '"')
	if !p.CommitTime.IsZero() {
		dst = append(dst, `,"commit_time_us":`...)
		dst = strconv.AppendInt(dst, p.CommitTime.UnixMicro(), 10)
	}
	if !p.Cut.IsZero() {
		dst = append(dst, `,"cut":{"commit_lsn":"`...)
		dst = p.Cut.CommitLSN.Append(dst)
		dst = append(dst, `","changes":`...)
		dst = strconv.AppendUint(dst, p.Cut.Changes, 10)
		dst = appendPlaceField(dst, "last", p.CutAt)
		if c.CutCounts != nil {
			dst = appendJSON(append(dst, `,"counts":`...), c.CutCounts)
		}
		dst = append(dst, '}')
	}
	dst = append(dst, `,"source":`...)
	dst = appendSource(dst, c.Source)
	dst = append(dst, `,"publications":[`...)
	for i := range c.Publications {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(dst, `{"name":`...)
		dst = appendString(dst, c.Publications[i].Name)
		dst = append(dst, `,"horizon":"`...)
		dst = c.Publications[i].Horizon.Append(dst)
		dst = append(dst, `"}`...)
	}
	dst = append(dst, `],"state":`...)
	dst = strconv.AppendInt(dst, stateOffset, 10)
	before := len(dst)
	if delta != nil && len(delta.Partitions) > 0 {
		dst = append(dst, `,"delta":`...)
		dst = appendCounts(dst, delta.Partitions)
	}
	if delta != nil && len(delta.Tables) > 0 {
		dst = append(dst, `,"tables":`...)
		dst = appendTables(dst, delta.Tables)
	}
	if delta != nil && len(delta.Trees) > 0 {
		dst = append(dst, `,"trees":`...)
		dst = appendTrees(dst, delta.Trees)
	}
	if delta != nil && len(delta.Members) > 0 {
		dst = append(dst, `,"members":`...)
		dst = appendMembers(dst, delta.Members)
	}
	if delta != nil && len(delta.Schemas) > 0 {
		dst = appendJSON(append(dst, `,"schemas":`...), delta.Schemas)
	}
	deltaBytes = len(dst) - before
	if !c.LastPoll.IsZero() {
		dst = append(dst, `,"looked":`...)
		dst = appendPoll(dst, &c.LastPoll)
	}
	if c.SlotSnapshot != "" {
		dst = append(dst, `,"slot_snapshot":`...)
		dst = appendString(dst, c.SlotSnapshot)
	}
	if c.Requests != 0 {
		dst = append(dst, `,"requests":`...)
		dst = strconv.AppendInt(dst, c.Requests, 10)
	}
	if c.RecordVersion != 0 {
		dst = append(dst, `,"record_version":`...)
		dst = strconv.AppendInt(dst, c.RecordVersion, 10)
	}
	if c.Rewound != 0 {
		dst = append(dst, `,"rewound":"`...)
		dst = c.Rewound.Append(dst)
		dst = append(dst, '"')
	}
	if a := c.Anchor; a.LSN != 0 {
		dst = append(dst, `,"anchor":{"lsn":"`...)
		dst = a.LSN.Append(dst)
		dst = append(dst, `","at_us":`...)
		dst = strconv.AppendInt(dst, a.At.UnixMicro(), 10)
		dst = append(dst, '}')
	}
	if r := c.Replay; r != nil {
		dst = append(dst, `,"replay":{"from":"`...)
		dst = r.From.Append(dst)
		dst = append(dst, `","to":"`...)
		dst = r.To.Append(dst)
		dst = append(dst, `","asked":`...)
		dst = appendString(dst, r.Asked)
		dst = append(dst, '}')
	}
	if c.After != nil {
		dst = append(dst, `,"after":`...)
		dst = appendAfter(dst, c.After)
	}
	return append(dst, '}'), deltaBytes
}

// EncodeState appends the state record of c to dst.
//
//	| field      | JSON           | meaning                                 |
//	| ---------- | -------------- | --------------------------------------- |
//	| version    | "major.minor"  | of the format                           |
//	| partitions | object         | {"topic":partitions}, every known topic |
//	| tables     | object, absent | {"oid":progress}, every known table     |
//	| trees      | object, absent | {"oid":partitions}, every known tree    |
//	| members    | object, absent | {"table":member}, every known member    |
//	| schemas    | object, absent | Checkpoint.Schemas; see appendSchemas   |
//	| bindings   | object, absent | Checkpoint.Bindings                     |
//	| producers  | array, absent  | Checkpoint.Producers                    |
func EncodeState(dst []byte, c *Checkpoint) []byte {
	tables := make(map[uint32]*TableDelta, len(c.Tables))
	for oid, p := range c.Tables {
		tables[oid] = &TableDelta{TableProgress: p}
	}
	return encodeState(dst, c.Partitions, tables, c.Trees, c.Members, c.Schemas, c.Bindings, c.Producers)
}

// encodeState expects tables with the complete Again list.
func encodeState(
	dst []byte, partitions map[string]int32, tables map[uint32]*TableDelta, trees map[uint32]Tree,
	members map[string]Member, schemas Schemas, bindings *Bindings, producers []int64,
) []byte {
	dst = append(dst, `{"version":"`+formatVersion+`","partitions":`...)
	dst = appendCounts(dst, partitions)
	if len(tables) > 0 {
		dst = append(dst, `,"tables":`...)
		dst = appendTables(dst, tables)
	}
	if len(trees) > 0 {
		dst = append(dst, `,"trees":`...)
		dst = appendTrees(dst, trees)
	}
	if len(members) > 0 {
		dst = append(dst, `,"members":`...)
		dst = appendMembers(dst, members)
	}
	if len(schemas) > 0 {
		dst = appendSchemas(dst, schemas)
	}
	if !bindings.IsZero() {
		dst = append(dst, `,"bindings":`...)
		dst = appendJSON(dst, bindings)
	}
	return append(appendNumbers(dst, `,"producers":[`, producers), '}')
}

// appendTables appends tables as a JSON object, sorted by OID. Up to 64 are sorted on
// the stack.
func appendTables(dst []byte, tables map[uint32]*TableDelta) []byte {
	var buf [64]uint32
	oids := slices.AppendSeq(buf[:0], maps.Keys(tables))
	slices.Sort(oids)
	dst = append(dst, '{')
	for i, oid := range oids {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = append(dst, '"')
		dst = strconv.AppendUint(dst, uint64(oid), 10)
		dst = append(dst, `":`...)
		if t := tables[oid]; t == nil {
			dst = append(dst, "null"...)
		} else {
			dst = appendTable(dst, &t.TableProgress, t.Again, t.AgainRead)
		}
	}
	return append(dst, '}')
}

// appendCounts appends counts as a JSON object, sorted by topic. Up to 64 topics
// are sorted on the stack; that is twice what a delta holds.
func appendCounts(dst []byte, counts map[string]int32) []byte {
	var buf [64]string
	topics := slices.AppendSeq(buf[:0], maps.Keys(counts))
	slices.Sort(topics)
	dst = append(dst, '{')
	for i, topic := range topics {
		if i > 0 {
			dst = append(dst, ',')
		}
		dst = appendString(dst, topic)
		dst = append(dst, ':')
		dst = strconv.AppendInt(dst, int64(counts[topic]), 10)
	}
	return append(dst, '}')
}

// positionRecord is the JSON form of the position record. Pointers distinguish absent fields from zero values. lsn
// and state determine where a restart resumes, so a record without them is damaged.
type positionRecord struct {
	LSN           *jsonLSN                 `json:"lsn"`
	CommitLSN     jsonLSN                  `json:"commit_lsn"`
	CommitTimeUS  *int64                   `json:"commit_time_us"`
	Cut           *cutRecord               `json:"cut"`
	Source        sourceRecord             `json:"source"`
	Publications  []publication            `json:"publications"`
	State         *int64                   `json:"state"`
	Delta         map[string]*int32        `json:"delta"`
	Tables        map[string]*tableRecord  `json:"tables"`
	Trees         treeRecords              `json:"trees"`
	Members       map[string]*memberRecord `json:"members"`
	Schemas       Schemas                  `json:"schemas"`
	Looked        *pollRecord              `json:"looked"`
	SlotSnapshot  string                   `json:"slot_snapshot"`
	Requests      int64                    `json:"requests"`
	Rewound       jsonLSN                  `json:"rewound"`
	RecordVersion int64                    `json:"record_version"`
	Anchor        *anchorRecord            `json:"anchor"`
	Replay        *replayRecord            `json:"replay"`
	After         *afterRecord             `json:"after"`
}

type cutRecord struct {
	CommitLSN *jsonLSN  `json:"commit_lsn"`
	Changes   *uint64   `json:"changes"`
	Last      jsonPlace `json:"last"`
	Counts    *Counts   `json:"counts"`
}

func appendSource(dst []byte, s Source) []byte {
	dst = append(dst, `{"system_id":`...)
	dst = appendString(dst, s.SystemID)
	dst = append(dst, `,"database":`...)
	dst = appendString(dst, s.Database)
	dst = append(dst, `,"timeline":`...)
	dst = strconv.AppendInt(dst, int64(s.Timeline), 10)
	return append(dst, '}')
}

type sourceRecord struct {
	SystemID string `json:"system_id"`
	Database string `json:"database"`
	Timeline int32  `json:"timeline"`
}

type publication struct {
	Name    string  `json:"name"`
	Horizon jsonLSN `json:"horizon"`
}

type anchorRecord struct {
	LSN  jsonLSN `json:"lsn"`
	AtUS *int64  `json:"at_us"`
}

type replayRecord struct {
	From  *jsonLSN `json:"from"`
	To    *jsonLSN `json:"to"`
	Asked string   `json:"asked"`
}

type stateRecord struct {
	Partitions map[string]*int32        `json:"partitions"`
	Tables     map[string]*tableRecord  `json:"tables"`
	Trees      treeRecords              `json:"trees"`
	Members    map[string]*memberRecord `json:"members"`
	Schemas    Schemas                  `json:"schemas"`
	Compressed []byte                   `json:"schemas_gzip"`
	Bindings   *Bindings                `json:"bindings"`
	Producers  []int64                  `json:"producers"`
}

// DecodePosition decodes a position record. The result has no Partitions, Tables, Trees or Members. To get them,
// call DecodeState with the record at stateOffset, then Apply with delta. A newer major version causes a
// *VersionError.
func DecodePosition(data []byte) (c Checkpoint, stateOffset int64, delta Delta, err error) {
	var r positionRecord
	if err := decode(KeyPosition, data, &r); err != nil {
		return Checkpoint{}, 0, Delta{}, err
	}
	if c, delta, err = r.checkpoint(); err != nil {
		return Checkpoint{}, 0, Delta{}, damaged(KeyPosition, err)
	}
	return c, *r.State, delta, nil
}

func (r *positionRecord) checkpoint() (c Checkpoint, delta Delta, err error) {
	switch {
	case r.LSN == nil:
		return c, delta, errors.New(`"lsn" is missing`)
	case r.State == nil:
		return c, delta, errors.New(`"state" is missing`)
	case *r.State < StateInSameTxn:
		return c, delta, fmt.Errorf(`"state" is %d, want an offset or %d`, *r.State, StateInSameTxn)
	case r.Requests < 0:
		return c, delta, fmt.Errorf(`"requests" is %d, want an offset`, r.Requests)
	}
	c.Position = Position{LSN: LSN(*r.LSN), CommitLSN: LSN(r.CommitLSN), CommitTime: timeOf(r.CommitTimeUS)}
	if r.Cut != nil {
		if r.Cut.CommitLSN == nil || r.Cut.Changes == nil {
			return c, delta, errors.New(`"cut" is incomplete`)
		}
		c.Position.Cut = Cut{CommitLSN: LSN(*r.Cut.CommitLSN), Changes: *r.Cut.Changes}
		if !c.Position.Cut.IsZero() {
			c.Position.CutAt, c.CutCounts = Place(r.Cut.Last), r.Cut.Counts
		}
	}
	if err := c.Position.Check(); err != nil {
		return c, delta, err
	}
	c.Source = Source(r.Source)
	for _, p := range r.Publications {
		c.Publications = append(c.Publications, Publication{Name: p.Name, Horizon: LSN(p.Horizon)})
	}
	c.SlotSnapshot, c.Requests, c.Rewound = r.SlotSnapshot, r.Requests, LSN(r.Rewound)
	c.RecordVersion = r.RecordVersion
	if r.Anchor != nil && r.Anchor.LSN != 0 && r.Anchor.AtUS != nil { // 0/0 means no anchor
		c.Anchor = Anchor{LSN: LSN(r.Anchor.LSN), At: timeOf(r.Anchor.AtUS)}
	}
	if r.Replay != nil {
		if r.Replay.From == nil || r.Replay.To == nil {
			return c, delta, errors.New(`"replay" is incomplete`)
		}
		c.Replay = &Replay{From: LSN(*r.Replay.From), To: LSN(*r.Replay.To), Asked: r.Replay.Asked}
	}
	if c.After, err = r.After.after(); err != nil {
		return c, delta, err
	}
	if delta.Partitions, err = counts(r.Delta); err != nil {
		return c, delta, err
	}
	if delta.Tables, err = tablesOf(r.Tables, true); err != nil {
		return c, delta, err
	}
	if r.Looked != nil {
		c.LastPoll = r.Looked.poll()
	}
	if delta.Members, err = membersOf(r.Members); err != nil {
		return c, delta, err
	}
	if len(r.Schemas) > 0 {
		delta.Schemas = r.Schemas
	}
	delta.Trees, err = r.Trees.trees(true)
	return c, delta, err
}

// DecodeState decodes a state record into c. It replaces only the fields that EncodeState writes. A
// newer major version causes a *VersionError. On error, c is unchanged.
func DecodeState(data []byte, c *Checkpoint) error {
	var r stateRecord
	if err := decode(KeyState, data, &r); err != nil {
		return err
	}
	if r.Partitions == nil {
		return damaged(KeyState, errors.New(`"partitions" is missing`))
	}
	p, err := counts(r.Partitions)
	if err != nil {
		return damaged(KeyState, err)
	}
	list, err := tablesOf(r.Tables, false)
	if err != nil {
		return damaged(KeyState, err)
	}
	trees, err := r.Trees.trees(false)
	if err != nil {
		return damaged(KeyState, err)
	}
	members, err := membersOf(r.Members)
	if err != nil {
		return damaged(KeyState, err)
	}
	var tables map[uint32]TableProgress
	if len(list) > 0 {
		tables = make(map[uint32]TableProgress, len(list))
	}
	for oid, t := range list {
		if len(t.AgainRead) > 0 {
			return damaged(KeyState, fmt.Errorf(`table "%d" has "again_read", which only a position record may have`,
				oid))
		}
		tables[oid] = t.TableProgress
	}
	if err := r.decompressSchemas(); err != nil {
		return damaged(KeyState, fmt.Errorf(`"schemas_gzip": %w`, err))
	}
	if r.Bindings.IsZero() {
		r.Bindings = nil
	}
	c.Partitions, c.Tables, c.Trees, c.Members, c.Bindings = p, tables, trees, members, r.Bindings
	c.Producers = append([]int64(nil), r.Producers...)
	if c.Schemas = nil; len(r.Schemas) > 0 {
		c.Schemas = r.Schemas
	}
	return nil
}

// decode checks the version first, so that a newer major version is reported even if its fields have other types.
func decode(kind string, data []byte, into any) error {
	if err := checkVersion(kind, data); err != nil {
		return err
	}
	if err := json.Unmarshal(data, into); err != nil {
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
	if err := json.Unmarshal(data, &head); err != nil {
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
	if m != formatMajor {
		return &VersionError{Kind: kind, Version: *head.Version}
	}
	return nil
}

// damaged wraps a decoding error. The likely cause is another writer to the topic.
func damaged(kind string, err error) error {
	return fmt.Errorf("read checkpoint record %q: %w (check for other writers to the checkpoint topic; "+
		"its newest valid record can be read with any consumer)", kind, err)
}

// counts decodes partition counts. walrelay only writes positive ones.
func counts(m map[string]*int32) (map[string]int32, error) {
	if m == nil {
		return nil, nil
	}
	out := make(map[string]int32, len(m))
	for topic, n := range m {
		if n == nil || *n < 1 {
			return nil, fmt.Errorf("topic %q has no partition count above 0", topic)
		}
		out[topic] = *n
	}
	return out, nil
}

// jsonLSN reads an LSN from its text form.
type jsonLSN LSN

// UnmarshalJSON accepts a string X/Y. It rejects null, which would silently leave the LSN at zero.
func (l *jsonLSN) UnmarshalJSON(data []byte) error {
	if len(data) < 2 || data[0] != '"' {
		return fmt.Errorf("LSN is %s, want a string", bytes.ToValidUTF8(data, []byte("?")))
	}
	v, err := ParseLSN(string(data[1 : len(data)-1]))
	if err != nil {
		return err
	}
	*l = jsonLSN(v)
	return nil
}
