package router

import (
	"crypto/rand"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/router/schema"
)

// A table can lose its key after its topic was created with compaction. Kafka rejects null keys there, and the
// connector has no right to alter a topic. So each record gets a key that no other has, and compaction keeps them all.
// The key is random, because the rows of a snapshot share their position, also across restarts.

const standInField = "__walrelay_record"

var standInKeyType = schema.Struct("walrelay.StandInKey", schema.Fields(standInField+":string")...)

// checkStandInKeys returns a refusal unless a table without a key can write to its compacted topic.
func (r *Router) checkStandInKeys(p *tablePlan) error {
	var cause error
	if r.o.WholeRows {
		if !r.wire.Connect || !r.wire.Key.Registered() {
			return nil
		}
		cause = extras.ErrNoStandInKey
	}
	return &checkpoint.Refusal{
		What: fmt.Sprintf("table %s has no key, and its topic %s is compacted (cleanup.policy), "+
			"so Kafka requires a key", p.label, p.topicName),
		Risk: "its changes cannot be delivered",
		Remedy: fmt.Sprintf("configure a key under source.keys, or set cleanup.policy=delete on %s, "+
			"or exclude the table with %s under source.tables", p.topicName, quoting.Exclusion(p.label)),
		Err: cause,
	}
}

// putStandInKey gives rec its key and the header that says so. The headers of rec must be the last ones of b.
func (r *Router) putStandInKey(p *tablePlan, b *Batch, rec *Record) (err error) {
	putKeylessHeader(b, rec)
	layout := `{%q:%q}`
	if r.keysEmbedSchemas() {
		layout = `{"schema":null,"payload":{%q:%q}}`
	}
	at := len(b.arena)
	b.arena = fmt.Appendf(b.arena, layout, standInField, rand.Text())
	rec.key, err = r.wire.convertFixed(b, at, r.fixedSubjectTopic(p), keySide, standInKeyType)
	return err
}

func putKeylessHeader(b *Batch, rec *Record) {
	b.headers = append(b.headers, header{name: extras.HeaderKeyless, value: b.put([]byte("true"))})
	rec.headers.n++
}

// keysEmbedSchemas reports whether keys have the two members that JsonConverter then requires.
func (r *Router) keysEmbedSchemas() bool {
	return r.o.Debezium != nil && r.o.Debezium.Schemas && r.wire.Registry == nil
}

// fixedSubjectTopic returns the topic in the subject of a schema that is not the table's. It is empty if the topic's
// own subjects cannot hold a second record type.
func (r *Router) fixedSubjectTopic(p *tablePlan) string {
	if r.wire.Subject == "topic-record" {
		return p.topicName
	}
	return ""
}
