package e2e

import "testing"

func TestPartitionByChangesOnlyWithANewOrDeletedTopic(t *testing.T) {
	t.Parallel()
	c := newScenario(t).set(yamlMap{"snapshot": yamlMap{"mode": "initial"}, "topics": yamlMap{"partitions": 6}})
	override := func(o yamlMap) { c.set(yamlMap{"topics": yamlMap{"overrides": yamlMap{"public.t": o}}}) }
	wantTogether := func(topic string) {
		t.Helper()
		records := inTopic(c.log(), topic)
		for _, r := range records {
			if r.Partition != records[0].Partition {
				t.Fatalf("%s has the rows of one tenant in several partitions", topic)
			}
		}
		if len(records) != 20 {
			t.Fatalf("%s has %d records", topic, len(records))
		}
	}
	c.pg.Exec(`CREATE TABLE t (tenant int, region int, id int, PRIMARY KEY (tenant, region, id));
		INSERT INTO t SELECT 7, 1, generate_series(1, 20)`)
	c.catchUp()

	override(yamlMap{"partition-by": []string{"tenant"}})
	c.startRefused("with no partition-by, but the configuration now has partition-by: [tenant]")
	override(yamlMap{"topic": "{prefix}.tenants"})
	c.catchUp()
	wantTogether(".tenants")

	override(yamlMap{"partition-by": []string{"region"}})
	c.startRefused("with partition-by: [tenant], but")
	override(yamlMap{"partition-by": []string{"tenant"}})
	c.catchUp()

	override(yamlMap{"partition-by": []string{"region"}})
	c.deleteTopic(c.name + ".tenants")
	c.catchUp()
	c.catchUp()
	wantTogether(".tenants")
}
