package check

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lineage"
)

// checkFormats warns if this file would add records to a topic that has another format, or other keys. The connector
// makes the same comparison at its start, but then no repair can separate the two.
func (d *database) checkFormats(ctx context.Context) error {
	cp := d.facts.Checkpoint
	var tables []replication.Table
	var oids []uint32
	var topics []string
	for _, t := range d.preview.Tables {
		m := cp.Members[t.String()]
		if m.Content != "" && m.Topic.Name == d.preview.TableTopic(t.Schema, t.Name) && cp.Partitions[m.Topic.Name] > 0 {
			tables, oids, topics = append(tables, t), append(oids, t.OID), append(topics, m.Topic.Name)
		}
	}
	if tables == nil {
		return nil
	}
	layouts, err := content.ReadLayouts(ctx, d.conn, oids)
	if err != nil {
		return err
	}
	ids, err := kafka.NewTopics(d.kafka).CurrentIDs(ctx, topics)
	if err != nil {
		return fmt.Errorf("compare the formats of topics: %w", err)
	}
	tracker, settings := lineage.New(d.o.Lineage(), cp), content.SettingsOf(d.o.Router)
	for _, t := range tables {
		m := cp.Members[t.String()]
		stored, err := content.Parse(m.Content)
		if err != nil {
			return err
		}
		_, changes := stored.Next(content.Table{
			OID: t.OID, Layout: layouts[t.OID], Key: slices.Concat(m.Key, m.Implied), Settings: settings,
			Hidden: d.preview.Columns.WithInherited(t.OID, t.String(), tracker.Ancestors(t.OID)),
		}, false)
		if !kafka.MayBeGone(m.Topic.ID, ids[m.Topic.Name]) { // a deleted topic has no records to mix with
			d.reportFormat(m.Topic.Name, changes)
		}
	}
	return nil
}

func (d *database) reportFormat(topic string, changes content.Changes) {
	for _, why := range []stale.Subject{stale.WhyFormat, stale.WhyKeySettings} {
		if _, changed := changes[why]; changed {
			f := d.add("formats-would-mix", Warning, "this file would mix formats in topic %s: %s", topic, why)
			f.subject = topic
			f.Remedy = "before the next start, undo the change, or choose new topics with topics.table or topics.overrides"
		}
	}
}
