package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/cdctest"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

// topicFaults are what Kafka and other writers do to the connector's topics.
func topicFaults() []fault {
	return []fault{
		{name: "records-expired", weight: 45, do: expireRecords, fits: func(p *plan) bool {
			return some(replaceable)(p) && !p.compacts()
		}},
		{name: "second-connector", weight: 2, do: secondConnector, fits: func(p *plan) bool {
			return some(isTenant)(p) && p.get("source.skip", "") == ""
		}},
	}
}

func (p *plan) compacts() bool { return strings.Contains(p.get("topics.config", ""), "compact") }

func isTenant(t *table) bool { return strings.HasPrefix(t.name, "tenant") }

// consume reads the world's topics like a consumer that has never been behind: it also has the records that it read
// before Kafka removed them.
func (w *world) consume(log *cdctest.Log) {
	for _, r := range log.Records {
		w.consumed[r.Where()] = r
	}
	log.Records = slices.Collect(maps.Values(w.consumed))
	slices.SortFunc(log.Records, func(a, b cdctest.Record) int { return strings.Compare(a.Where(), b.Where()) })
}

// consumeNow returns the records that Kafka still has, after keeping them for the oracle.
func (w *world) consumeNow() []cdctest.Record {
	log := w.read(w.ownTopics())
	present := log.Records
	w.consume(log)
	return present
}

// consumeToEnds keeps the records for the oracle, and returns the offsets after those of some topics.
func (w *world) consumeToEnds(topics ...string) (ends kadm.Offsets) {
	for _, r := range w.consumeNow() {
		if end, _ := ends.Lookup(r.Topic, r.Partition); slices.Contains(topics, r.Topic) && r.Offset >= end.At {
			ends.Delete(r.Topic, r.Partition)
			ends.AddOffset(r.Topic, r.Partition, r.Offset+1, -1)
		}
	}
	return ends
}

// expire reports whether it has removed the records before some offsets. The brokers may be in another world's fault.
func (w *world) expire(ends kadm.Offsets) bool {
	deleted, err := w.kafka.admin.DeleteRecords(w.ctx, ends)
	return err == nil && deleted.Error() == nil && len(ends) > 0
}

// expireRecords removes a table's records from its topic, as retention does. Later sweeps cannot see their keys.
func expireRecords(w *world, d dice) bool {
	t := w.victim(d, replaceable)
	w.catchUp()
	ends := w.consumeToEnds(t.Topics[0])
	t.expired = true
	w.allow(t, oracle.ExpiredRecords) // for a repair that is under way
	if !w.expire(ends) {
		return false
	}
	if d.chance(50) && w.publication != "ALL TABLES" {
		w.unpublish(d, t)
	}
	return true
}

// compact runs the log cleaner on the checkpoint topic, and on the others if they are compacted.
func compact(w *world, _ dice) bool {
	if !w.catchUp() {
		return false
	}
	w.killAll() // so that the cleaner removes nothing that the oracle has not read
	w.consumeNow()
	before := w.startOffsets()
	w.kafka.fake.Compact()
	// Unlike Kafka's cleaner, kfake's moves the start of a log to its first remaining record. That looks like retention.
	w.startOffsets().Each(func(o kadm.ListedOffset) {
		was, _ := before.Lookup(o.Topic, o.Partition)
		for _, t := range w.tables {
			t.startMoved = t.startMoved || (o.Offset > was.Offset && slices.Contains(t.Topics, o.Topic))
		}
	})
	return true
}

// startOffsets retries, because an earlier fault may have left errors for the brokers to answer with.
func (w *world) startOffsets() (starts kadm.ListedOffsets) {
	w.await("the start offsets", func() bool {
		var err error
		starts, err = w.kafka.admin.ListStartOffsets(w.ctx)
		return err == nil && starts.Error() == nil
	})
	return starts
}

// secondConnector fills the tenants' topic from another database. A sweep follows, which must leave those rows alone.
func secondConnector(w *world, d dice) bool {
	if !w.catchUp() {
		return false
	}
	n := w.unique()
	name := fmt.Sprint(w.name, "shard", n)
	w.sql("CREATE DATABASE " + name)
	shard := &session{db: w.db, user: pgserver.Superuser, database: name}
	defer shard.close()
	other := &table{name: fmt.Sprintf("tenant%d_items", 100+n), shape: keyed}
	create, _, _ := strings.Cut(other.create(), "CREATE TRIGGER")
	_, err := shard.run(w.ctx, "CREATE SCHEMA app; CREATE SCHEMA oracle; CREATE SEQUENCE oracle.stamps;"+create+
		other.expand(fmt.Sprintf("INSERT INTO @ (id) SELECT -(%d * 10 + g) FROM generate_series(1, 5) g", n)))
	w.must(err)

	topics := section{"prefix": w.get("topics.prefix", w.name)}
	for _, key := range []string{"routes", "shared", "source", "source-field", "partitions", "config"} {
		if value := w.section("topics")[key]; value != nil {
			topics[key] = value
		}
	}
	kafka := maps.Clone(w.section("kafka"))
	delete(kafka, "transactional-id")
	delete(kafka, "checkpoint-topic")
	format := maps.Clone(w.section("format"))
	if debezium, ok := format["debezium"].(section); ok { // it has no topic for transactions
		format["debezium"] = maps.Clone(debezium)
		delete(format["debezium"].(section), "transaction-metadata")
	}
	text, err := json.Marshal(section{
		"name": name, "kafka": kafka, "topics": topics, "format": format, "admin": section{"listen": "127.0.0.1:0"},
		"replay": section{"retain-wal": "0"},
		"source": section{"dsn": dsnOf(pgserver.Superuser, w.db.addr(), name), "tables": []string{"app.*"}},
	})
	w.must(err)
	file := filepath.Join(w.dir, name+".yaml")
	w.must(os.WriteFile(file, text, 0o600))
	w.grantPrintedACLs(file)
	code, _ := w.command("run", "--until-caught-up", "-c", file)
	w.await("the other connector's slot to be dropped", func() bool {
		_, err := shard.run(w.ctx, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = '"+name+"'")
		return err == nil
	})

	t := w.victim(d, isTenant)
	if d.chance(50) {
		w.migrate(t, forget("t", "#")+"TRUNCATE #;%s", t.insert(d, 0, 5))
	} else {
		w.replace(t)
	}
	return code == 0
}

// withoutOtherConnectors removes the records of second connectors from the log. The connector under test must have
// written none with one of their keys.
func (w *world) withoutOtherConnectors(log *cdctest.Log) {
	theirs := map[string]bool{}
	log.Records = slices.DeleteFunc(log.Records, func(r cdctest.Record) bool {
		other := strings.HasPrefix(r.Headers["source-table"], w.name+"shard")
		if other {
			theirs[r.Topic+" "+string(r.Key)] = true
		}
		return other
	})
	for _, r := range log.Records {
		if theirs[r.Topic+" "+string(r.Key)] {
			w.fail("emptied", "%s has the key %q of another connector's row", r.Where(), r.Key)
		}
	}
}
