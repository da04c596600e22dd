package e2e

import (
	"testing"

	"github.com/walrelay/walrelay/internal/command/find"
)

//test:extended
func TestFindCallsAnEventDeliveredOnlyIfItsIDIsNotAmbiguous(t *testing.T) {
	t.Parallel()
	c := newFindScenario(t, `CREATE TABLE a (id int PRIMARY KEY, aggregate_type text, event_type text, payload text);
		CREATE TABLE b (LIKE a INCLUDING ALL); CREATE TABLE alone (LIKE a INCLUDING ALL);
		CREATE TABLE tenants (LIKE a, tenant int, PRIMARY KEY (tenant, id))`,
		yamlMap{"outbox": []yamlMap{
			{"table": "public.a", "topic": "{prefix}.both"}, {"table": "public.b", "topic": "{prefix}.both"},
			{"table": "public.alone", "topic": "{prefix}.ev.{aggregate_type}"},
			{"table": "public.tenants", "topic": "{prefix}.tenants"},
		}, "source": yamlMap{"tables": []string{}}})
	c.pg.Exec("CREATE TABLE others (LIKE a INCLUDING ALL)")
	other := newScenarioOn(t, c.pg, c.kafka).set(yamlMap{
		"source": yamlMap{"tables": []string{}},
		"outbox": []yamlMap{{"table": "public.others", "topic": c.name + ".ev.{aggregate_type}"}},
	})
	other.name += "_other"
	other.config["name"] = other.name
	other.catchUp()
	c.start()
	c.pg.Exec(`INSERT INTO a VALUES (1, 'x', 'made', 'a'); INSERT INTO alone VALUES (1, 'own', 'made', 'own'), (2, 'both', 'made', '');
		INSERT INTO others VALUES (3, 'both', 'made', ''), (4, 'theirs', 'made', 'classified');
		INSERT INTO tenants VALUES (1, 'x', 'made', 'one', 1), (1, 'x', 'made', 'two', 2)`)
	other.catchUp()
	c.waitDelivered()
	c.find(find.Delivered, "a --event 1")
	c.find(find.Unknown, "b --event 1").says("ambiguous", "public.a")
	c.find(find.Unknown, "tenants --event 1").says("ambiguous", "several rows")

	c.pg.Exec("DELETE FROM alone; DELETE FROM tenants")
	c.find(find.Delivered, "alone --event 1")
	c.find(find.Unknown, "alone --event 3").says("ambiguous", other.name)
	c.find(find.Unknown, "alone --event 4").hides("classified")
	c.find(find.Unknown, "tenants --event 1").says("ambiguous", "no unique index")
}
