package e2e

import (
	"net/http"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/tables/sweep"
)

//test:extended
func TestASecondSenderIsRefusedBesideARunningRelease(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release080), func(t *testing.T, release string) {
		refusal := "connector one also sends"
		if release == release080 { // it records no topics
			refusal = "connector one may also send"
		}
		r := startRollout(t, release)
		waitStreaming(r.start(r.old, "one"))
		r.setUp("two", onlyEvents, "")
		r.order()
		r.run(4, "two", refusal)
		r.pg.WaitValue("0", "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'walrelay_two'")
		r.sh(4, "walrelay reset --yes -c one.yaml")
		r.setUp("two", onlyEvents, `, topic: "{prefix}.events"`)
		r.run(0, "two")
		r.order()
		r.waitMarked()
		r.wantEachOnce()
	})
}

// The release cannot read the upgraded checkpoint, but the routes are in PostgreSQL.
//
//test:extended
func TestTheLastReleaseIsRefusedAsASecondSenderBesideAnUpgradedConnector(t *testing.T) {
	t.Parallel()
	r := startRollout(t, harness.LastRelease)
	r.run(0, "one")
	r.setUp("two", onlyEvents, "")
	r.grantACLs("kafka-acls.sh --allow-principal User:two --operation Read --operation Describe --topic _walrelay.one")
	r.order()
	const runTwo = "walrelay run --until-caught-up -c two.yaml"
	r.shOld(4, runTwo, "connector one also sends")
	r.setUp("two", onlyEvents, `, topic: "{prefix}.events"`)
	r.shOld(0, runTwo)
	r.run(0, "one")
	r.wantEachOnce()
}

func TestAPairOfSendersOfRelease080ContinuesAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	eachRelease(t, []string{release080}, func(t *testing.T, release string) {
		r := startRollout(t, release)
		r.setUpWith("two", onlyEvents, "outbox: [{table: public.outbox}]")
		neighbour := r.start(r.old, "two")
		waitStreaming(neighbour)
		upgraded := r.start(harness.Binary(t), "one")
		r.order()
		r.waitMarked()
		// The release records no topics, and its checkpoint may not be read. A suspicion is only a warning.
		wantLine(t, upgraded.WaitLog(longTimeout, hasCode(problem.SecondSender)),
			harness.Message("connector two may also send"))
		r.waitReadiness(upgraded, http.StatusOK, "")

		neighbour.Term()
		neighbour.Wait(longTimeout)
		neighbour = r.start(harness.Binary(t), "two")
		waitStreaming(neighbour)
		r.waitReadiness(upgraded, http.StatusServiceUnavailable, "connector two also sends")
		neighbour.Term() // events wait while both run
		r.order()
		r.waitMarked()
	})
}

// newHalfUpgradedShards returns two shards that the last release has run, with three rows each. The first is upgraded.
func newHalfUpgradedShards(t *testing.T, config func(shard int) yamlMap) (upgraded, old *scenario, prefix string) {
	shards, prefix := newShards(t, 2, func() yamlMap { return yamlMap{"format": yamlMap{"envelope": false}} })
	for i, c := range shards {
		c.release = harness.LastRelease
		c.pg.Exec(tenantSchema("t1", 10*i))
		c.set(yamlMap{"defaults": 2}).set(config(i)).catchUp()
	}
	shards[0].upgrade()
	shards[0].catchUp()
	return shards[0], shards[1], prefix
}

func routedTo(topic string) yamlMap { return yamlMap{"topics": yamlMap{"routes": tenantRoute(topic)}} }

//test:extended
func TestShardsThatDeclareTheirTopicSharedAreUpgradedOneAtATime(t *testing.T) {
	t.Parallel()
	upgraded, old, prefix := newHalfUpgradedShards(t, func(int) yamlMap {
		return yamlMap{"topics": yamlMap{"routes": tenantRoute("{prefix}.$1"), "shared": "source-in-key"}}
	})
	for _, c := range []*scenario{upgraded, old} {
		c.pg.Exec("TRUNCATE t1.orders; INSERT INTO t1.orders VALUES (1, 'y')")
		c.catchUp()
	}
	upgraded.wantLiveKeys(prefix, "orders", "a.t1=1 b.t1=1")
	upgraded.expectOutput("verify", 0)
	old.expectOutput("verify", 0)
}

//test:extended
func TestOnlyTheUpgradedConnectorKeepsOutOfTheTopicOfItsNeighbour(t *testing.T) {
	t.Parallel()
	topics := []string{"{prefix}.a.$1", "{prefix}.b.$1"}
	upgraded, old, prefix := newHalfUpgradedShards(t, func(shard int) yamlMap { return routedTo(topics[shard]) })
	upgraded.set(routedTo(topics[1])).startRefused("connector " + old.name + " also writes to topic " + prefix + ".b.orders")
	upgraded.set(routedTo(topics[0])).catchUp()

	// The release skips a checkpoint that it cannot decode. So docs/upgrade.md lets this build check each edit.
	old.set(routedTo(topics[0])).expectOutput("check", 0)
	old.upgrade()
	old.expectOutput("check", 3, "connector "+upgraded.name+" also writes to topic "+prefix+".a.orders")
}

// This is why docs/upgrade.md upgrades such connectors together.
//
//test:extended
func TestOnlyTheUpgradedConnectorWithholdsATruncateFromATopicThatIsSharedUndeclared(t *testing.T) {
	t.Parallel()
	upgraded, old, prefix := newHalfUpgradedShards(t, func(int) yamlMap { return yamlMap{} })
	upgraded.expectOutput("check", 0, "connector "+old.name+" also writes to topic")
	upgraded.pg.Exec("TRUNCATE t1.orders")
	upgraded.catchUp()
	upgraded.proc.WaitLog(harness.DefaultTimeout, harness.Field("why", sweep.Anonymous))
	upgraded.wantLiveKeys(prefix, "t1.orders", "=6")

	old.pg.Exec("TRUNCATE t1.orders")
	old.catchUp()
	isTruncate := func(r *kgo.Record) bool { return len(r.Key) <= len("{}") }
	if !slices.ContainsFunc(old.kafka.Committed(t, prefix+".t1.orders"), isTruncate) {
		t.Error("the release has withheld its truncate, so the step in docs/upgrade.md is needless")
	}
}
