package router

import (
	"strconv"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/replication"
)

// versions numbers the records of tables for format.version. See "Versions" in DESIGN.md.
type versions struct {
	last int64
	held map[uint32]*reservation // by table OID
}

// reservation is a range of versions for snapshot rows that are routed after the changes in side, but sent before them.
type reservation struct {
	side      *Batch
	last, end int64
}

const (
	// reservedVersions is the size of a reservation. Further rows share its last version; they have different keys.
	reservedVersions = 1 << 20
	// maxVersionLSN leaves a version room to grow in 63 bits.
	maxVersionLSN = 1 << 62
)

// Hold announces that c is routed into the side batch next, and delivered after its table's snapshot rows.
func (r *Router) Hold(c *replication.Change, side *Batch) {
	v, oid := &r.versions, c.Relation.OID
	if !r.o.Version || v.held[oid] != nil && v.held[oid].side == side {
		return
	}
	v.last = max(v.last, lowestVersion(c))
	v.held[oid] = &reservation{side: side, last: v.last, end: v.last + reservedVersions}
	v.last += reservedVersions
}

// stamp sets p.version for the next record of c, which goes to b.
func (r *Router) stamp(p *tablePlan, c *replication.Change, b *Batch) {
	switch {
	case !r.o.Version:
		return
	case r.o.CommitVersions:
		p.version = lowestVersion(c)
	default:
		p.version = r.versions.next(c, b)
	}
	b.version = max(b.version, p.version)
}

func (v *versions) next(c *replication.Change, b *Batch) int64 {
	switch held := v.held[c.Relation.OID]; {
	case held == nil || held.side == b:
	case c.Read != nil && c.Op != replication.OpDelete && held.side.Records() > 0:
		held.last = min(held.last+1, held.end)
		return held.last
	default: // the held changes were sent or discarded
		delete(v.held, c.Relation.OID)
	}
	v.last = max(v.last+1, lowestVersion(c))
	return v.last
}

// lowestVersion returns the time of c in microseconds, or its commit LSN if that is higher. Records without a version
// have at most that LSN in Debezium's source.lsn.
func lowestVersion(c *replication.Change) int64 {
	var micros int64
	var lsn checkpoint.LSN
	if c.Read != nil {
		micros, lsn = c.Read.Time.UnixMicro(), c.Read.CommitLSN
	} else {
		micros, lsn = c.Txn.CommitTime.UnixMicro(), c.Txn.CommitLSN
	}
	return max(micros, int64(min(lsn, maxVersionLSN))+1)
}

// putVersion appends the header for a version that is not 0, and returns the number of new headers.
func (b *Batch) putVersion(version int64) int {
	if version == 0 {
		return 0
	}
	at := len(b.arena)
	b.arena = strconv.AppendInt(b.arena, version, 10)
	b.headers = append(b.headers, header{name: extras.HeaderVersion, value: b.spanFrom(at)})
	return 1
}

// addVersion adds a version that is not 0 to the source at the end of a plain envelope.
func addVersion(envelope []byte, version int64) []byte {
	if version == 0 {
		return envelope
	}
	envelope = append(envelope[:len(envelope)-len("}}")], `,"version":`...)
	return append(strconv.AppendInt(envelope, version, 10), "}}"...)
}
