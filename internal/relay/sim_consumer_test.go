package relay

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/replication"
)

// This file has a consumer, and how its copies differ from the tables. It shares no code with the connector's folds.

// keyID identifies the bytes of a key in a topic.
type keyID struct {
	topic, table string // simTable.id
	word         string
	schema       string // the table's name, if the key has it
}

// simKey is what a consumer has for a key, and what the rules know about it.
type simKey struct {
	keyID
	partitions map[int32]bool // in which its last record is a row
	removed    bool           // a delete of the same columns has come since, whatever its partition and bytes
	version    int
	lastRow    kgo.Record
	written    time.Time      // of that
	walEnd     checkpoint.LSN // at that time
	rejected   time.Time      // when a read last found its row, which became a dead letter

	newest    checkpoint.Cut // the last change of the row that a record has shown
	kept      bool           // the operator has accepted that it stays without a row
	damaged   bool           // its last record is the vandal's
	foreign   bool           // that record has another producer id
	mayRepair bool           // the audit has not repaired that yet
}

func (k keyID) String() string {
	return fmt.Sprintf("%s/%s/%s%s", k.topic, k.table, k.word, map[bool]string{true: "@"}[k.schema != ""]+k.schema)
}

// live reports whether compaction would keep a row for the key.
func (k *simKey) live() bool { return len(k.partitions) > 0 }

// has reports whether consumers have a version of a row of t, with all of its values.
func (k *simKey) has(t *simTable, version int) bool {
	return k.live() && !k.removed && k.version == version && t.isWhole(&k.lastRow)
}

// inFormerPartition is for limits.md: "A key needs one partition". A streamed delete goes only to the new one.
func (k *simKey) inFormerPartition(did map[string]bool) bool {
	return k.live() && k.removed && did["new-partition"]
}

// strangerPrefix begins each word of the other connector.
const strangerPrefix = "x"

// simRecord is a parsed record of a table's topic.
type simRecord struct {
	*kgo.Record
	keyID
	op            replication.Op // a tombstone is a delete, and a row without an envelope a create
	before, after int            // versions; -1 for none
	at            checkpoint.Cut
	read          bool
	repair        string
}

// textAfter returns the JSON string that follows the first prefix, or "".
func textAfter(data []byte, prefix string) string {
	_, rest, _ := bytes.Cut(data, []byte(prefix))
	text, _, _ := bytes.Cut(rest, []byte(`"`))
	return string(text)
}

// versionIn returns column n of the row that follows prefix, or -1.
func versionIn(data []byte, prefix string) int {
	_, row, _ := bytes.Cut(data, []byte(prefix))
	row, _, _ = bytes.Cut(row, []byte("}"))
	if n, err := strconv.Atoi(textAfter(row, `"n":"`)); err == nil {
		return n
	}
	return -1
}

func (s *sim) parse(record *kgo.Record) simRecord {
	r := simRecord{Record: record, repair: string(fold.Header(record, "repair")), op: replication.OpCreate}
	var err error
	r.at.CommitLSN, r.at.Changes, r.read, err = checkpoint.ParseHeader(string(fold.Header(record, "position")))
	s.must(err)
	r.keyID = keyID{topic: r.Topic, table: "a", word: textAfter(r.Key, `{"id":"`)}
	if r.word == "" {
		r.table, r.word = "b", textAfter(r.Key, `{"v":"`)
	}
	r.schema = strings.TrimSuffix(textAfter(r.Key, `"name":"c.s.`), ".Key")
	r.before, r.after = versionIn(r.Value, `"before":{`), versionIn(r.Value, `"after":{`)
	if s.with["bare"] {
		r.after = versionIn(r.Value, "{")
	}
	switch op := textAfter(r.Value, `"op":"`); {
	case op == "t":
		r.op, r.table = replication.OpTruncate, textAfter(r.Value, `"table":"`)[:1]
	case op == "d", r.Value == nil:
		r.op = replication.OpDelete
	}
	if r.Topic[0] == 'k' {
		r.table = "k"
	}
	return r
}

func (s *sim) noteDeadLetter(letter *kgo.Record) {
	r := s.parse(letter)
	s.did["dead letter"] = true
	r.topic = string(fold.Header(letter, "source-topic"))
	if k := s.keys[r.keyID]; k != nil && r.read {
		k.rejected = time.Now()
	}
}

// currentKey returns the key that a row has by the table's definition.
func (s *sim) currentKey(t *simTable, word string) keyID {
	id := keyID{topic: s.topicOf(t.rel.Name), table: t.id, word: word}
	if s.with["debezium"] && s.with["schemas"] && !s.with["bare"] {
		id.schema = t.rel.Name
	}
	return id
}

func (s *sim) key(id keyID) *simKey {
	if s.keys[id] == nil {
		s.keys[id] = &simKey{keyID: id, partitions: map[int32]bool{}}
	}
	return s.keys[id]
}

// consume applies a record to the copies.
func (s *sim) consume(r simRecord) {
	switch {
	case r.op == replication.OpTruncate:
		for id, k := range s.keys {
			if id.topic == r.topic && id.table == r.table {
				delete(k.partitions, r.Partition)
			}
		}
		if r.table == "k" && r.Partition == 0 {
			delete(s.bags, r.topic)
		}
	case r.table == "k":
		if s.bags[r.topic] == nil {
			s.bags[r.topic] = map[int]int{}
		}
		if bag := s.bags[r.topic]; bag[r.before] > 0 {
			bag[r.before]--
		}
		if r.after >= 0 {
			s.bags[r.topic][r.after]++
		}
	default:
		k := s.key(r.keyID)
		for _, schema := range []string{"", r.table, r.table + "2"} {
			if twin := s.keys[keyID{r.topic, r.table, r.word, schema}]; twin != nil {
				twin.removed = r.op == replication.OpDelete
			}
		}
		k.damaged = false
		if r.op == replication.OpDelete {
			delete(k.partitions, r.Partition)
			k.kept = false
			return
		}
		k.partitions[r.Partition], k.version, k.lastRow, k.kept = true, r.after, *r.Record, false
		k.written, k.walEnd = time.Now(), s.db.end
	}
}

// difference is a row that consumers lack, or have in another version, or have although the table does not.
type difference struct {
	keyID
	version int // in the table; -1 for none
}

func (d difference) String() string {
	if d.version < 0 {
		return fmt.Sprintf("extra %s", d.keyID)
	}
	return fmt.Sprintf("no version %d of %s", d.version, d.keyID)
}

// differences compares a table with the copy from its topic.
func (s *sim) differences(t *simTable) (list []difference) {
	topic := s.topicOf(t.rel.Name)
	if t.key == nil {
		bag := map[int]int{}
		maps.Copy(bag, s.bags[topic])
		for _, r := range t.rows {
			bag[r.version]--
			if bag[r.version] < 0 {
				list = append(list, difference{keyID{topic: topic, table: t.id, word: r.word}, r.version})
			}
		}
		for _, version := range slices.Sorted(maps.Keys(bag)) {
			if bag[version] > 0 {
				list = append(list, difference{keyID{topic: topic, table: t.id, word: fmt.Sprint("version ", version)}, -1})
			}
		}
		return list
	}
	for digit := range 10 {
		word := strconv.Itoa(digit)
		at, exists := t.find(word)
		if exists && s.db.versions[t.rows[at].version].poisoned {
			continue // capture/DESIGN.md: a sweep keeps the key of a dead letter
		}
		current := s.currentKey(t, word)
		if k := s.keys[current]; exists && (k == nil || !k.has(t, t.rows[at].version)) {
			list = append(list, difference{current, t.rows[at].version})
		}
		for _, schema := range []string{"", t.id, t.id + "2"} {
			id := keyID{topic, t.id, word, schema}
			if k := s.keys[id]; k != nil && k.live() && (!exists || id != current) && !k.inFormerPartition(s.did) {
				list = append(list, difference{id, -1})
			}
		}
	}
	return list
}
