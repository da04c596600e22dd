package checkpoint

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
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

// Versions are major.minor. A release refuses a record whose major version is above formatMajor. See FORMAT.md.
const (
	// formatVersion is that of the position and state records.
	formatVersion = "2.0"
	formatMajor   = 2
	// requestVersion is that of the request and slot records. A running connector of an earlier release would stop at
	// a request that it cannot decode, and a newer command may write one.
	requestVersion = "1.14"
)

// EncodePosition appends the position record of c to dst. It does not allocate if dst has enough capacity, and its
// output is deterministic.
//
// c.Partitions, c.Tables, c.Trees and c.Members are not included. They are in the state record at stateOffset (or
// StateInSameTxn). delta, which may be nil, holds the changes since that record.
func EncodePosition(dst []byte, c *Checkpoint, stateOffset int64, delta *Delta) []byte {
	dst, _ = encodePosition(dst, c, stateOffset, delta)
	return dst
}

// encodePosition also returns the size of the delta.
func encodePosition(dst []byte, c *Checkpoint, stateOffset int64, delta *Delta) (_ []byte, deltaBytes int) {
	p := &c.Position
	dst = beginRecord(dst, formatVersion)
	dst = field(dst, "lsn", p.LSN, appendLSN)
	dst = field(dst, "commit_lsn", p.CommitLSN, appendLSN)
	dst = optionalTime(dst, "commit_time_us", p.CommitTime)
	if !p.Cut.IsZero() {
		dst = append(appendName(dst, "cut"), '{')
		dst = field(dst, "commit_lsn", p.Cut.CommitLSN, appendLSN)
		dst = field(dst, "changes", p.Cut.Changes, appendNumber)
		dst = optionalPlace(dst, "last", p.CutAt)
		dst = optional(dst, "counts", c.CutCounts, appendJSON)
		dst = append(dst, '}')
	}
	dst = field(dst, "source", c.Source, appendSource)
	dst = appendList(appendName(dst, "publications"), c.Publications, appendPublication)
	dst = field(dst, "state", stateOffset, appendNumber)
	before := len(dst)
	if delta != nil {
		dst = optionalMap(dst, "delta", delta.Partitions, appendString, appendNumber)
		dst = optionalMap(dst, "tables", delta.Tables, appendOID, appendTable)
		dst = optionalMap(dst, "trees", delta.Trees, appendOID, appendTree)
		dst = optionalMap(dst, "members", delta.Members, appendString, appendMember)
		if len(delta.Schemas) > 0 {
			dst = field(dst, "schemas", delta.Schemas, appendJSON)
		}
	}
	deltaBytes = len(dst) - before
	dst = optional(dst, "looked", c.LastPoll, appendPoll)
	dst = optional(dst, "slot_snapshot", c.SlotSnapshot, appendString)
	dst = optional(dst, "requests", c.Requests, appendNumber)
	dst = optional(dst, "record_version", c.RecordVersion, appendNumber)
	dst = optional(dst, "rewound", c.Rewound, appendLSN)
	if c.Anchor.LSN != 0 {
		dst = field(dst, "anchor", c.Anchor, appendAnchor)
	}
	if c.Replay != nil {
		dst = field(dst, "replay", *c.Replay, appendReplay)
	}
	if c.Undelivered != "" {
		dst = append(appendName(dst, "undelivered"), c.Undelivered...)
	}
	if c.After != nil {
		dst = appendAfter(appendName(dst, "after"), c.After)
	}
	return append(dst, '}'), deltaBytes
}

// beginRecord opens the object of a record. The version comes first; see checkVersion.
func beginRecord(dst []byte, version string) []byte {
	return field(append(dst, '{'), "version", version, appendString)
}

func appendPublication(dst []byte, p Publication) []byte {
	dst = append(dst, '{')
	dst = field(dst, "name", p.Name, appendString)
	dst = field(dst, "horizon", p.Horizon, appendLSN)
	return append(dst, '}')
}

func appendAnchor(dst []byte, a Anchor) []byte {
	dst = append(dst, '{')
	dst = field(dst, "lsn", a.LSN, appendLSN)
	dst = field(dst, "at_us", a.At.UnixMicro(), appendNumber)
	return append(dst, '}')
}

func appendReplay(dst []byte, r Replay) []byte {
	dst = append(dst, '{')
	dst = field(dst, "from", r.From, appendLSN)
	dst = field(dst, "to", r.To, appendLSN)
	dst = field(dst, "asked", r.Asked, appendString)
	return append(dst, '}')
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
	dst = beginRecord(dst, formatVersion)
	dst = appendMap(appendName(dst, "partitions"), partitions, appendString, appendNumber)
	dst = optionalMap(dst, "key_partitions", keyPartitions, appendString, appendNumber)
	dst = optionalMap(dst, "tables", tables, appendOID, appendTable)
	dst = optionalMap(dst, "trees", trees, appendOID, appendTree)
	dst = optionalMap(dst, "members", members, appendString, appendMember)
	if len(schemas) > 0 {
		dst = appendSchemas(dst, schemas)
	}
	if !bindings.IsZero() {
		dst = field(dst, "bindings", bindings, appendJSON)
	}
	dst = optionalList(dst, "producers", producers, appendNumber)
	dst = optionalList(dst, "postponed", postponed, appendJSON)
	return append(dst, '}')
}

// positionRecord is the JSON form of the position record. Pointers distinguish absent fields from zero values. lsn
// and state determine where a restart resumes, so a record without them is damaged.
type positionRecord struct {
	Version       string                   `json:"version"`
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
	Undelivered   json.RawMessage          `json:"undelivered"`
}

type cutRecord struct {
	CommitLSN *jsonLSN  `json:"commit_lsn"`
	Changes   *uint64   `json:"changes"`
	Last      jsonPlace `json:"last"`
	Counts    *Counts   `json:"counts"`
}

func appendSource(dst []byte, s Source) []byte {
	dst = append(dst, '{')
	dst = field(dst, "system_id", s.SystemID, appendString)
	dst = field(dst, "database", s.Database, appendString)
	dst = field(dst, "timeline", s.Timeline, appendNumber)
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
	Version    string                   `json:"version"`
	Partitions map[string]*int32        `json:"partitions"`
	KeyCounts  map[string]*int32        `json:"key_partitions"`
	Tables     map[string]*tableRecord  `json:"tables"`
	Trees      treeRecords              `json:"trees"`
	Members    map[string]*memberRecord `json:"members"`
	Schemas    Schemas                  `json:"schemas"`
	Compressed []byte                   `json:"schemas_gzip"`
	Bindings   *Bindings                `json:"bindings"`
	Producers  []int64                  `json:"producers"`
	Postponed  []Postponed              `json:"postponed"`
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
	c.RecordVersion, c.Undelivered = r.RecordVersion, string(r.Undelivered)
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
	if delta.Members, err = membersOf(r.Members, r.Version); err != nil {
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
	var keyCounts map[string]int32
	if len(r.KeyCounts) > 0 {
		if keyCounts, err = counts(r.KeyCounts); err != nil {
			return damaged(KeyState, err)
		}
	}
	list, err := tablesOf(r.Tables, false)
	if err != nil {
		return damaged(KeyState, err)
	}
	trees, err := r.Trees.trees(false)
	if err != nil {
		return damaged(KeyState, err)
	}
	members, err := membersOf(r.Members, r.Version)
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
	c.KeyPartitions = keyCounts
	c.Producers = append([]int64(nil), r.Producers...)
	c.Postponed = append([]Postponed(nil), r.Postponed...)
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
