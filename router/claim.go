package router

import (
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/schema"
)

// claim is a table that uses a topic.
type claim struct {
	oid          uint32
	schema, name string
	key          []string // columns of the record key; nil for none

	// Tables can share a topic if they have the same group, and a different or empty keyShape.
	group    [2]string
	keyShape string
	sharing  extras.Sharing
}

func (c claim) String() string { return c.schema + "." + c.name }

// claims records which tables use which topics. Its counts avoid comparing each table of a topic with all the others.
// A topic with one table has neither counts nor an index, which saves memory with thousands of topics.
type claims struct {
	byTopic map[string][]claim
	topics  map[uint32][]string     // by OID, those that it has a claim on
	index   map[inTopic[uint32]]int // into byTopic, by OID
	groups  map[inTopic[[2]string]]int
	shapes  map[inTopic[string]]int
}

type inTopic[T comparable] struct {
	topic string
	value T
}

func newClaims() claims {
	return claims{
		byTopic: map[string][]claim{}, index: map[inTopic[uint32]]int{},
		topics: map[uint32][]string{},
		groups: map[inTopic[[2]string]]int{}, shapes: map[inTopic[string]]int{},
	}
}

func (s claims) count(topic string, c claim, n int) {
	s.groups[inTopic[[2]string]{topic, c.group}] += n
	if c.keyShape != "" {
		s.shapes[inTopic[string]{topic, c.keyShape}] += n
	}
}

// rivals returns the claims on topic, or nil if none of them can conflict with c.
func (s claims) rivals(topic string, c claim) []claim {
	all := s.byTopic[topic]
	if len(all) <= 1 {
		return all
	}
	sameShape := s.shapes[inTopic[string]{topic, c.keyShape}]
	if i, ok := s.index[inTopic[uint32]{topic, c.oid}]; ok && all[i].keyShape == c.keyShape {
		sameShape--
	}
	if sameShape <= 0 && s.groups[inTopic[[2]string]{topic, c.group}] == len(all) {
		return nil
	}
	return all
}

// store adds c, or replaces its table's earlier claim on topic.
func (s claims) store(topic string, c claim) {
	all, table := s.byTopic[topic], inTopic[uint32]{topic, c.oid}
	if !slices.Contains(s.topics[c.oid], topic) {
		s.topics[c.oid] = append(s.topics[c.oid], topic)
	}
	if len(all) == 0 || len(all) == 1 && all[0].oid == c.oid {
		s.byTopic[topic] = append(all[:0], c)
		return
	}
	if len(all) == 1 {
		s.index[inTopic[uint32]{topic, all[0].oid}] = 0
		s.count(topic, all[0], 1)
	}
	if i, ok := s.index[table]; ok {
		s.count(topic, all[i], -1)
		all[i] = c
	} else {
		s.index[table], s.byTopic[topic] = len(all), append(all, c)
	}
	s.count(topic, c, 1)
}

// release ends the claims of a table.
func (s claims) release(oid uint32) {
	for _, topic := range s.topics[oid] {
		s.remove(topic, oid)
	}
	delete(s.topics, oid)
}

func (s claims) remove(topic string, oid uint32) {
	all := s.byTopic[topic]
	if len(all) == 1 {
		delete(s.byTopic, topic)
		return
	}
	i, last := s.index[inTopic[uint32]{topic, oid}], len(all)-1
	s.count(topic, all[i], -1)
	all[i], s.index[inTopic[uint32]{topic, all[last].oid}] = all[last], i
	delete(s.index, inTopic[uint32]{topic, oid})
	s.byTopic[topic] = all[:last]
	if last == 1 { // the remaining table is alone
		s.count(topic, all[0], -1)
		delete(s.index, inTopic[uint32]{topic, all[0].oid})
	}
}

// ClaimTopic reserves a table's topic before its first row. key lists the columns of its record key. It returns a
// *checkpoint.Refusal if the topic is invalid, or cannot be shared with a table that already uses it.
func (r *Router) ClaimTopic(oid uint32, namespace, table string, key []string) error {
	return r.claim(r.o.TableTopic(namespace, table), claim{oid: oid, schema: namespace, name: table, key: key})
}

// claimTopic is like ClaimTopic, for a table whose key is planned.
func (r *Router) claimTopic(p *tablePlan) error {
	c := claim{oid: p.rel.OID, schema: p.rel.Schema, name: p.rel.Name}
	for _, i := range p.key {
		c.key = append(c.key, p.rel.Columns[i].Name)
	}
	return r.claim(p.topicName, c)
}

func keyNames(rel *replication.Relation) []string {
	var names []string
	for _, i := range rel.Key() {
		names = append(names, rel.Columns[i].Name)
	}
	return names
}

func (r *Router) claim(topic string, c claim) error {
	if err := r.validTopic(topic); err != nil {
		return &checkpoint.Refusal{
			What: fmt.Sprintf("table %s cannot use topic %s: %v", c, topic, err),
			Risk: "its rows cannot be delivered there",
			Remedy: fmt.Sprintf("change topics.table, or exclude the table under source.tables (%s)",
				quoting.Exclusion(c.String())),
		}
	}
	c.group, c.keyShape = r.claimGroup(c), r.keyShape(c.key)
	r.shareClaim(&c)
	for _, other := range r.claimed.rivals(topic, c) {
		switch {
		case other.oid == c.oid: // perhaps renamed
		case other.schema == c.schema && other.name == c.name: // dropped and recreated
		case other.group == c.group && (other.keyShape != c.keyShape || c.keyShape == ""):
		case other.sharing.HasHeader() || c.sharing.HasHeader():
			return refuseSharing(topic, other, c)
		case other.group != c.group:
			return &checkpoint.Refusal{
				What: fmt.Sprintf("tables %s and %s both map to topic %s", other, c, topic),
				Risk: "rows of the two tables would be indistinguishable",
				Remedy: fmt.Sprintf("rename one of them, or exclude it under source.tables (%s)",
					quoting.Exclusion(c.String())),
			}
		default:
			key := "{" + strings.Join(c.key, ", ") + "}"
			if r.wire.Key == schema.String {
				key = "because format.key string omits the column's name"
			}
			return advise.With(&checkpoint.Refusal{
				What: fmt.Sprintf("tables %s and %s share topic %s, and their records have the same key, %s",
					other, c, topic, key),
				Risk: "a row of one table would overwrite or delete a row of the other",
			},
				fmt.Sprintf("give each table its own topic: use topics.table with %s, such as "+
					"{prefix}.{schema}.{table}", missingField(other, c)),
				"or set topics.shared",
				fmt.Sprintf("or exclude one under source.tables (%s)", quoting.Exclusion(c.String())))
		}
	}
	r.claimed.store(topic, c)
	return nil
}

// missingField returns the template field that would give the two tables different topics.
func missingField(a, b claim) string {
	if a.schema != b.schema {
		return "{schema}"
	}
	return "{table}"
}

// keyShape is equal for keys that can collide. It is empty for records without a key, which never collide.
func (r *Router) keyShape(columns []string) string {
	if r.wire.Key == schema.String && len(columns) == 1 {
		return "\x00" // such a key omits the column's name
	}
	return strings.Join(slices.Sorted(slices.Values(columns)), "\x00")
}

// claimGroup returns the parts of a table's name that topics.table uses. Tables that differ only in the other parts
// share a topic on purpose.
func (r *Router) claimGroup(c claim) (group [2]string) {
	topic := r.o.TableTopic("a", "a")
	if topic != r.o.TableTopic("b", "a") {
		group[0] = c.schema
	}
	if topic != r.o.TableTopic("a", "b") {
		group[1] = c.name
	}
	return group
}
