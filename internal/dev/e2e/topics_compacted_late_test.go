package e2e

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// compactedTopic returns what Kafka's cleaner leaves of a topic: the last value of each key that is not deleted.
func (c *scenario) compactedTopic(topic string) map[string]string {
	last := map[string]string{}
	for _, r := range c.kafka.Committed(c.t, topic) {
		last[string(r.Key)] = string(r.Value)
		if r.Key == nil || r.Value == nil {
			delete(last, string(r.Key))
		}
	}
	return last
}

func (c *scenario) expireAll(topic string) {
	c.t.Helper()
	admin := kadm.NewClient(c.kafka.Client(c.t))
	ends, err := admin.ListEndOffsets(c.t.Context(), topic)
	failOn(c.t, err)
	deleted, err := admin.DeleteRecords(c.t.Context(), ends.Offsets())
	failOn(c.t, err)
	failOn(c.t, deleted.Error())
}

// catchUpWith returns scenario.catchUp for a release.
func catchUpWith(release string) func(*scenario) {
	return func(c *scenario) {
		c.t.Helper()
		c.release = release
		c.catchUp()
		c.upgrade()
	}
}

// newAgedTopics returns a stopped connector that has run without compaction, and whose file now asks for it. Retention
// has emptied the topic of aged. That of emptied has a truncate without a key.
func newAgedTopics(t *testing.T, run func(*scenario)) *scenario {
	c := newOldRecords(t, `CREATE TABLE aged (id int PRIMARY KEY); INSERT INTO aged VALUES (1), (2), (3); ANALYZE aged;
		CREATE TABLE emptied (id int PRIMARY KEY); INSERT INTO emptied VALUES (1), (2), (3)`)
	c.disableCompaction()
	run(c)
	c.pg.Exec("TRUNCATE emptied; INSERT INTO emptied VALUES (3), (4); ANALYZE emptied")
	run(c)
	c.expireAll(c.name + ".public.aged")
	delete(c.config["topics"].(yamlMap), "compact-after")
	return c
}

func (c *scenario) compactAgedTopics() {
	c.alterTopic(c.name+".public.aged", "cleanup.policy", "compact")
	c.alterTopic(c.name+".public.emptied", "cleanup.policy", "compact")
}

func (c *scenario) waitFilled(table string) {
	c.t.Helper()
	harness.WaitFor(c.t, "the repair of "+table, harness.DefaultTimeout, func() (bool, error) {
		return content.CleanupOf(c.checkpoint().Members[table]).State == content.Filled, nil
	})
}

func TestATopicThatBecomesCompactedEndsEqual(t *testing.T) {
	t.Parallel()
	stopped := func(c *scenario) {
		c.compactAgedTopics()
		c.startWithKillAt(1)
		c.waitKilled()
		c.start()
	}
	type way struct{ before, move func(*scenario) }
	ways := map[string]way{
		"stopped": {(*scenario).catchUp, stopped},
		"running": {(*scenario).catchUp, func(c *scenario) {
			c.start()
			c.expectOutput("verify --table aged", 4, "compact the topic, and walrelay sends")
			c.compactAgedTopics()
		}},
		"approved": {(*scenario).catchUp, func(c *scenario) {
			c.set(yamlMap{"snapshot": yamlMap{"reread-limit": 1}}).compactAgedTopics()
			c.start()
			harness.WaitFor(c.t, "two waits", harness.DefaultTimeout, func() (bool, error) {
				members := c.checkpoint().Members
				return tablestate.NeedsApproval(members["public.aged"]) && tablestate.NeedsApproval(members["public.emptied"]), nil
			})
			c.expectOutput("snapshot --table aged --table emptied --approve", 0)
		}},
	}
	for _, release := range tested(release080, harness.LastRelease) {
		ways["upgraded from "+release] = way{catchUpWith(release), stopped}
	}
	for name, way := range ways {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newAgedTopics(t, way.before)
			way.move(c)
			for table, want := range map[string]string{
				"public.aged": `{"id":1}{"id":2}{"id":3}`, "public.emptied": `{"id":3}{"id":4}`,
			} {
				c.waitFilled(table)
				if got := strings.Join(slices.Sorted(maps.Keys(c.compactedTopic(c.name+"."+table))), ""); got != want {
					t.Errorf("compaction leaves %s of %s, want %s", got, table, want)
				}
			}
			c.expectOutput("verify", 0)
			c.stop()
			c.catchUpWithoutWork()

			// A later repair does not take the old retention for a reason to doubt.
			c.set(yamlMap{"snapshot": yamlMap{"reread-limit": 0}})
			c.pg.Exec("ALTER TABLE aged ALTER id TYPE bigint USING id + 10")
			c.catchUp()
			c.expectOutput("verify", 0)
			if marks := c.checkpoint().Members["public.aged"].Marks; marks != nil {
				t.Errorf("warnings stay: %v", marks)
			}
		})
	}
}

//test:extended
func TestCompactingATopicKeepsTheWarningAboutHiddenDeletes(t *testing.T) {
	t.Parallel()
	c := newAgedTopics(t, (*scenario).catchUp)
	c.pg.Exec("ALTER PUBLICATION " + c.slot() + " DROP TABLE aged; DELETE FROM aged WHERE id = 1")
	c.catchUp()
	c.compactAgedTopics()
	c.start()
	c.waitFilled("public.aged")
	c.expectOutput("verify --table aged", 4, "cannot find all keys to delete")
	c.expectOutput("dismiss keys-expired --table aged --yes", 0)
	c.stop()
	c.catchUp()
	c.expectOutput("verify --table aged", 0)
}

func TestAnUpgradeRepairsOnlyTheCompactedTopicsThatRetentionHasShortened(t *testing.T) {
	t.Parallel()
	eachRelease(t, []string{release080}, func(t *testing.T, release string) {
		c := newAgedTopics(t, catchUpWith(release))
		c.pg.Exec(threeRows)
		c.compactAgedTopics()
		catchUpWith(release)(c)
		c.catchUp()
		c.expectRecordsWith("public.t", `"op":"r"`, 3)
		c.expectRecordsWith("public.aged", `"op":"r"`, 3)
		c.expectOutput("verify", 0)
	})
}
