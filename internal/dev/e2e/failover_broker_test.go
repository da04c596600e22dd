//go:build failover

package e2e

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

const (
	lossNodes, lossTables = 3, 6
	lossRows              = 12 // in each transaction, so that it reaches all leaders
	// lossLimit is how much longer than the baseline a round may take: one request's timeout, and one back-off.
	lossLimit = 15 * time.Second
	// lossBaseline is 0.6.0, the last release that did not prove its markers.
	lossBaseline = "ffab0f3f"
)

// lossConnector is a connector whose tables are written in turn.
type lossConnector struct {
	*fixture
	proc *harness.Proc
	rows [lossTables]int
}

func startLossConnector(t *testing.T, k *harness.Cluster, binary, suffix string) *lossConnector {
	c := &lossConnector{fixture: newFixtureOn(t, harness.Postgres(t), k)}
	c.streamOnly(readAddsRecords)
	c.name += suffix
	c.set("name", c.name)
	c.set("topics.partitions", lossNodes)
	c.set("topics.replication-factor", lossNodes)
	for table := range lossTables {
		c.pg.Exec(fmt.Sprintf("CREATE TABLE t%d (id int PRIMARY KEY)", table))
	}
	c.proc = harness.StartProgram(t, binary, c.config, "run")
	waitStreaming(c.proc)
	return c
}

// write commits to a table, and returns once the slot has passed that commit.
func (c *lossConnector) write(table int) {
	lsn := c.lsn(fmt.Sprintf(`WITH i AS (INSERT INTO t%d SELECT generate_series(%d, %d)
		RETURNING pg_current_wal_insert_lsn() AS lsn) SELECT max(lsn) FROM i`, table, c.rows[table]+1, c.rows[table]+lossRows))
	c.rows[table] += lossRows
	harness.WaitFor(c.t, "the rows to be delivered", longTimeout, func() (bool, error) {
		<-time.After(sampleInterval)
		return c.confirmed() > lsn, nil
	})
}

// lossDelays are the longest waits for one transaction, and for one in each table.
type lossDelays struct{ one, round time.Duration }

// measure writes until end is called, and then once more to each table.
func (c *lossConnector) measure() (end func() lossDelays) {
	ctx, cancel := context.WithCancel(c.t.Context())
	var longest lossDelays
	done := make(chan struct{})
	go func() {
		defer close(done)
		for last := false; !last; {
			last = ctx.Err() != nil
			round := time.Now()
			for table := range lossTables {
				began := time.Now()
				c.write(table)
				longest.one = max(longest.one, time.Since(began))
			}
			longest.round = max(longest.round, time.Since(round))
		}
	}()
	end = func() lossDelays {
		cancel()
		<-done
		return longest
	}
	c.t.Cleanup(func() { end() })
	return end
}

// waitBalanced waits until all replicas are in sync, and each broker leads its share again.
func waitBalanced(t *testing.T, k *harness.Cluster) {
	admin := kadm.NewClient(k.Client(t, kgo.MetadataMinAge(sampleInterval)))
	defer admin.Close()
	harness.WaitFor(t, "the preferred leaders, with all replicas in sync", 3*longTimeout, func() (bool, error) {
		<-time.After(sampleInterval)
		topics, err := admin.ListTopicsWithInternal(t.Context())
		balanced := true
		topics.EachPartition(func(p kadm.PartitionDetail) {
			balanced = balanced && len(p.ISR) == lossNodes && p.Leader == p.Replicas[0]
		})
		return balanced, err
	})
}

func TestLostBrokerDrill(t *testing.T) {
	t.Parallel()
	k := harness.Kafka(t, harness.Nodes(lossNodes), harness.BrokerSetting("leader.imbalance.check.interval.seconds", "2"))
	current := startLossConnector(t, k, harness.Binary(t), "new")
	old, err := harness.BuildRelease(lossBaseline)
	failOn(t, err)
	baseline := startLossConnector(t, k, old, "old")
	drill := func(name string, fault func()) {
		waitBalanced(t, k)
		end, endBaseline := current.measure(), baseline.measure()
		fault()
		got, before := end(), endBaseline()
		if t.Failed() {
			t.FailNow()
		}
		t.Logf("%s %-12s one transaction %4.1f s (0.6.0: %4.1f s), all tables %4.1f s (%4.1f s)",
			time.Now().Format(time.TimeOnly), name,
			got.one.Seconds(), before.one.Seconds(), got.round.Seconds(), before.round.Seconds())
		if got.round > before.round+lossLimit {
			t.Fatalf("%s: one transaction in each table took over %s longer than with 0.6.0", name, lossLimit)
		}
	}
	drill("no fault", func() {})
	drill("frozen", func() { k.Pause(2) })
	k.Resume(2)
	drill("new address", func() { k.Move(2); waitBalanced(t, k) })
	for node := range lossNodes {
		drill(fmt.Sprint("restart ", node), func() { k.Restart(node); waitBalanced(t, k) })
	}
	for table, rows := range current.rows {
		current.wantIDs(fmt.Sprint("t", table), idRange(1, rows))
	}
	current.stop(current.proc)
	t.Logf("the connector's log:\n%s", current.proc.Stderr())
}
