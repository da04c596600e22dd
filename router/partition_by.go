package router

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"unicode/utf16"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// partitionPlan describes a table's partition-by. Its columns are in the key, so a key stays in one partition.
type partitionPlan struct {
	partitionBy    []int
	longs          []bool // whether each of those is a long in Java
	javaPartitions int32  // as in extras.Table
}

// placement returns the partition-by for a table's records. first is as in newPlan.
func (r *Router) placement(p *tablePlan, first *replication.Change, configured extras.Table) extras.Table {
	placer := r.o.Placer
	if placer == nil {
		return configured
	}
	t := extras.Target{Topic: p.topicName, Table: p.label, OID: p.rel.OID}
	for _, i := range slices.Sorted(slices.Values(p.key)) {
		t.Key = append(t.Key, p.rel.Columns[i].Name)
	}
	if first.Op == 0 {
		return placer.Translate(t, configured)
	}
	return placer.Place(t, configured)
}

func (p *tablePlan) planPartition(o extras.Table, types []*format.Type) error {
	p.javaPartitions = o.JavaPartitions
	for _, name := range o.PartitionBy {
		i := p.sentColumn(name)
		if !slices.Contains(p.key, i) {
			return &checkpoint.Refusal{
				What:   fmt.Sprintf("partition-by of %s names column %q, which is not in its key", p.label, name),
				Risk:   "the records of one key would be in several partitions, and lose their order",
				Remedy: "list only key columns in topics.overrides, or add the column to the key under source.keys",
			}
		}
		t := types[i].Underlying()
		if p.javaPartitions > 0 && (t == nil || !hasJavaHash(t.OID)) {
			return &checkpoint.Refusal{
				What:   fmt.Sprintf("partition-hash of %s is java, but column %q is no integer, text or uuid", p.label, name),
				Risk:   "its rows would be in other partitions than Debezium's",
				Remedy: "remove partition-hash from topics.overrides, and use a new topic",
			}
		}
		p.partitionBy, p.longs = append(p.partitionBy, i), append(p.longs, t != nil && t.OID == pgtype.Int8OID)
	}
	return nil
}

// place chooses the partition of a record whose key was encoded from row and old.
func (r *Router) place(p *tablePlan, rec *Record, row, old replication.Tuple) (err error) {
	var sum uint32
	r.hashed = r.hashed[:0]
	for n, i := range p.partitionBy {
		v := &row[i]
		if unchanged(*v) {
			v = &old[i]
		}
		if r.visible, err = p.appendValue(r.visible[:0], i, v); err != nil {
			return err
		}
		if p.javaPartitions > 0 {
			sum += javaHash(r.visible, p.longs[n])
			continue
		}
		r.hashed = quoting.AppendPartitionValue(r.hashed, n, r.visible)
	}
	if p.javaPartitions == 0 {
		rec.where, rec.partition = placeByHash, int32(murmur2(r.hashed)&math.MaxInt32)
		return nil
	}
	if n := p.topic.partitions(); n < p.javaPartitions {
		return &checkpoint.Refusal{
			What: fmt.Sprintf("partition-hash of %s is java with %d partitions, but topic %s has %d",
				p.label, p.javaPartitions, p.topicName, n),
			Risk:   "some of its changes cannot be delivered",
			Remedy: "correct partitions in topics.overrides, or add partitions to the topic",
		}
	}
	rec.where, rec.partition = placeAt, int32(sum&math.MaxInt32)%math.MaxInt32%p.javaPartitions
	return nil
}

// javaHash returns Java's hashCode of a JSON string, integer or null.
func javaHash(value []byte, long bool) (hash uint32) {
	if n, err := strconv.ParseInt(string(value), 10, 64); err == nil {
		if long {
			n ^= n >> 32
		}
		return uint32(n)
	}
	for _, unit := range utf16.Encode([]rune(string(quoting.ScalarText(value)))) {
		hash = 31*hash + uint32(unit)
	}
	return hash
}

// hasJavaHash reports whether Debezium has the values of a type as Java integers or strings.
func hasJavaHash(typeOID uint32) bool {
	switch typeOID {
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID,
		pgtype.UUIDOID:
		return true
	}
	return false
}
