package find

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/extras"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/command/tail"
	"github.com/walrelay/walrelay/internal/kafka/fold"
	"github.com/walrelay/walrelay/internal/outbox/absent"
	"github.com/walrelay/walrelay/internal/outbox/ownership"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// Without a row, only the id connects a record with the event. Services, tenants and aggregates may all count from 1.

// ambiguous returns the outcome for an id that may stand for several events.
func ambiguous(why string) outcome {
	return outcome{Unknown, "the id is ambiguous, because " + why,
		"look for the event by its key and value with: " + problem.Run("walrelay tail -c FILE TOPIC")}
}

// whyAmbiguous returns why a record with the id may be of another event, or "".
func (t *eventTarget) whyAmbiguous(ctx context.Context, r *kgo.Record) (string, error) {
	if absent.IsUUID([]byte(t.id)) {
		return "", nil
	}
	if repeats, err := t.mayRepeatIDs(ctx); err != nil || repeats {
		return "no unique index or default keeps the ids of " + t.outbox + " distinct", err
	}
	if fold.Header(r, extras.SharingHeader) != nil { // it names this outbox; see isForeign
		return "", nil
	}
	if entry := t.otherEntry(r.Topic); entry != "" {
		return fmt.Sprintf("other events of the entry %s may use topic %s too", entry, r.Topic), nil
	}
	if t.o.Polling && !t.namesOwnTopics() {
		return "other services may use topic " + r.Topic + ", and polling does not record its own topics", nil
	}
	if t.writers == nil {
		all := func(string) bool { return true }
		var err error
		if t.writers, err = ownership.FindWriters(ctx, t.kafka.Store, replication.Database{}, all); err != nil {
			return "", err
		}
	}
	if writers := t.writers[r.Topic]; len(writers) > 0 {
		return fmt.Sprintf("connector %s uses topic %s too", writers[0].Connector, r.Topic), nil
	}
	return "", nil
}

// namesOwnTopics reports whether the topics that fit the outbox's entry are meant for this connector.
func (t *eventTarget) namesOwnTopics() bool {
	pattern := t.topicGlob()
	return !strings.Contains(pattern, "*") || strings.HasPrefix(pattern, t.o.Router.Prefix+".")
}

// otherEntry returns an entry by which another outbox may send to a topic, or "".
func (t *eventTarget) otherEntry(topic string) string {
	for _, entry := range slices.Sorted(maps.Keys(t.o.EventTopics)) {
		pattern := t.o.EventTopics[entry]
		separatesTables := glob.IsPattern(entry) && strings.Contains(pattern, "{")
		hasTopicPerTable := separatesTables && pattern == t.topicGlob()
		if entry == t.outbox || hasTopicPerTable {
			continue
		}
		anyTable := strings.NewReplacer("{schema}", "*", "{table}", "*").Replace(pattern)
		if len(tail.Matching([]string{topic}, anyTable, "", "")) > 0 {
			return entry
		}
	}
	return ""
}

// mayRepeatIDs reports whether the application writes the ids into a column that accepts the same one twice.
func (t *eventTarget) mayRepeatIDs(ctx context.Context) (repeats bool, err error) {
	if t.rel == nil || t.form.IDColumn() == "" {
		return false, nil
	}
	err = postgres.Do(ctx, t.conn, func() error {
		return t.conn.QueryRow(ctx, `
SELECT NOT a.atthasdef AND a.attidentity = '' AND NOT EXISTS (
         SELECT FROM pg_catalog.pg_index i
          WHERE i.indrelid = a.attrelid AND `+catalogsql.UniqueIndex+` AND i.indnkeyatts = 1 AND i.indkey[0] = a.attnum)
  FROM pg_catalog.pg_attribute a WHERE a.attrelid = $1 AND a.attname = $2`, t.rel.OID, t.form.IDColumn()).Scan(&repeats)
	})
	if err != nil {
		return false, fmt.Errorf("look up the id column of %s: %w", t.outbox, err)
	}
	return repeats, nil
}
