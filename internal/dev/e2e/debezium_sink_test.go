//go:build debezium

package e2e

import (
	"fmt"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/debeziumserver"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// Debezium's JDBC sink empties the whole table on a truncate, and stops at a value that does not match its schema.
func TestDebeziumSinkFoldsToTheTable(t *testing.T) {
	t.Parallel()
	c := newScenarioOn(t, harness.Postgres(t), harness.Kafka(t, harness.FakeOption(debeziumserver.FakeOption())))
	c.disableLookups()
	c.streamOnly(repairAddsRecords)
	c.set(yamlMap{
		"source": yamlMap{"tables": []string{"public.t"}}, "topics": yamlMap{"partitions": 1},
		"format": yamlMap{"types": "debezium", "debezium": yamlMap{"schemas-enable": true, "truncates": "ordered"}},
	})
	c.pg.Exec("CREATE TABLE t (id serial PRIMARY KEY, a numeric, b numeric(5,2)); CREATE TABLE target (LIKE t INCLUDING ALL)")
	c.catchUp()
	c.pg.Exec(`INSERT INTO t VALUES (1), (2); TRUNCATE t; INSERT INTO t VALUES (3, 'Infinity', 'NaN'), (4, 1, 2), (5, 0, 0);
		DELETE FROM t WHERE id = 5; UPDATE t SET id = 6 WHERE id = 4`)
	c.catchUp()

	const version = "3.5.0.Final"
	w := debeziumserver.Start(t, debeziumserver.Options{
		Brokers: c.kafka.Brokers(), Version: version, Artifacts: []string{"io.debezium:debezium-connector-jdbc:" + version},
		Settings: map[string]string{
			"key.converter.schemas.enable": "true", "value.converter.schemas.enable": "true",
			"consumer.isolation.level": "read_committed",
		},
	})
	db := c.session().Config()
	w.Add("sink", map[string]string{
		"connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "topics": c.name + ".public.t",
		"connection.url":      fmt.Sprintf("jdbc:postgresql://%s:%d/%s", db.Host, db.Port, db.Database),
		"connection.username": db.User, "connection.password": db.Password, "collection.name.format": "target",
		"insert.mode": "upsert", "primary.key.mode": "record_key", "delete.enabled": "true", "truncate.enabled": "true",
	})
	w.Wait("the target to match", func() bool {
		const sql = "SELECT array_agg(concat_ws(':', id, a::int, b) ORDER BY id)::text FROM target"
		return w.Running("sink") && c.pg.Value(sql) == "{3,6:1:2.00}"
	})
}
