//go:build upstream

package e2e

import (
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

// KAFKA-20734, without walrelay. WALRELAY_TEST_KAFKA_VERSION selects the release. A failure here is good news: name the
// release in docs/reference/services.md.
func TestUpstreamStillDropsTheMarkerOfAPartitionWithoutALeader(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	broker, err := kafkaserver.Start(ctx, kafkaserver.Options{SecondDisk: true})
	must(err)
	defer func() { must(broker.Close()) }()
	client, err := kgo.NewClient(kgo.SeedBrokers(broker.Brokers()...), kgo.TransactionalID("id"),
		kgo.TransactionTimeout(10*time.Minute), kgo.MetadataMinAge(100*time.Millisecond))
	must(err)
	defer client.Close()
	admin := kadm.NewClient(client)
	must(broker.Place(ctx, client, kafkaserver.FirstDisk, map[string][]int32{"__transaction_state": {0, 1, 2}}))
	must(broker.Place(ctx, client, kafkaserver.SecondDisk, map[string][]int32{"rows": {0}}))
	_, err = admin.CreateTopic(ctx, 1, 1, nil, "rows")
	must(err)

	must(client.BeginTransaction())
	must(client.ProduceSync(ctx, &kgo.Record{Topic: "rows"}).FirstErr())
	must(broker.FailDisks())
	harness.WaitFor(t, "the partition to lose its leader", time.Minute, func() (bool, error) {
		topics, err := admin.ListTopics(ctx, "rows")
		return topics["rows"].Partitions[0].Leader < 0, err
	})
	must(client.EndTransaction(ctx, kgo.TryCommit))
	harness.WaitFor(t, "the coordinator to complete the commit without a leader", time.Minute, func() (bool, error) {
		described, err := admin.DescribeTransactions(ctx, "id")
		return described["id"].State == "CompleteCommit", err
	})

	must(broker.Crash(ctx))
	var stable kadm.ListedOffsets
	harness.WaitFor(t, "the leader to return", time.Minute, func() (bool, error) {
		stable, err = admin.ListCommittedOffsets(ctx, "rows")
		return err == nil && len(stable["rows"]) == 1 && stable.Error() == nil, nil
	})
	ends, err := admin.ListEndOffsets(ctx, "rows")
	must(err)
	if stable, end := stable["rows"][0].Offset, ends["rows"][0].Offset; stable != 0 || end != 1 {
		t.Errorf("the partition is stable up to offset %d of %d; without the marker that is 0 of 1", stable, end)
	}
}
