package survey

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// TopicContent returns what the last survey has found to go to a topic. Any goroutine may call it.
func (s *Surveyor) TopicContent(topic string) kafka.Content {
	if contents := s.topics.contents.Load(); contents != nil {
		return (*contents)[topic]
	}
	return kafka.NoKnownRows
}

// findContents updates TopicContent, if anything depends on it. tables has no outboxes.
func (s *Surveyor) findContents(ctx context.Context, v *Result, tables []replication.Table) (err error) {
	if !s.o.Router.WholeRows && !v.in.AllReasons {
		return nil
	}
	unsure := tablesWith(tables, func(t replication.Table) bool {
		return !t.Updatable || t.Identity == replication.IdentityFull || v.in.Identified[t.OID]
	})
	var keys map[uint32][]string
	if len(unsure) > 0 {
		if keys, err = s.recordKeys(ctx, v, unsure); err != nil {
			return err
		}
	}
	contents := s.contentsOf(tables, func(oid uint32) bool {
		_, asked := unsure[oid]
		return !asked || len(keys[oid]) > 0
	})
	s.topics.contents.Store(&contents)
	return nil
}

func (s *Surveyor) contentsOf(tables []replication.Table, hasKey func(oid uint32) bool) map[string]kafka.Content {
	o := &s.o.Router
	contents := map[string]kafka.Content{}
	for _, topic := range append(o.Notices.Topics(), o.DeadLetterTopic, o.MessageTopic) {
		contents[topic] = kafka.MixedRows
	}
	for _, outbox := range o.Outbox {
		if topic, whole := outbox.TopicStart(o.Prefix); whole {
			contents[topic] = kafka.MixedRows
		}
	}
	for _, t := range tables {
		topic, own := s.TableTopic(t.Schema, t.Name), kafka.KeylessRows
		if hasKey(t.OID) {
			own = kafka.KeyedRows
		}
		switch others := contents[topic]; {
		case others == kafka.NoKnownRows:
			contents[topic] = own
		case others != own, !o.Sharing.Of(t.Schema, t.Name).Shared: // one table's truncate would replace another's
			contents[topic] = kafka.MixedRows
		}
	}
	return contents
}

// OmitsLargeValues returns the tables that can have large values, and whose updates then omit the unchanged ones.
func OmitsLargeValues(ctx context.Context, conn *replication.Conn) (map[uint32]bool, error) {
	var oids []uint32
	err := postgres.QueryRow(ctx, conn, `
SELECT array_agg(a.oid) FROM pg_catalog.pg_class c,
       LATERAL (SELECT c.oid UNION SELECT pg_catalog.pg_partition_ancestors(c.oid)::oid) a (oid)
 WHERE c.relkind = 'r' AND c.reltoastrelid <> 0 AND c.relreplident <> 'f'`).Scan(&oids)
	if err != nil {
		return nil, fmt.Errorf("find the tables that can have large values: %w", err)
	}
	found := make(map[uint32]bool, len(oids))
	for _, oid := range oids {
		found[oid] = true
	}
	return found, nil
}
