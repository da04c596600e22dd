package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func record(topic string, partition int32, commit int, seq any, value string) *kgo.Record {
	position := fmt.Sprintf("%016X-%010v", commit, seq)
	if seq == "snapshot" {
		position = fmt.Sprintf("%016X-snapshot", commit)
	}
	return &kgo.Record{
		Topic: topic, Partition: partition, Value: []byte(value),
		Headers: []kgo.RecordHeader{{Key: "position", Value: []byte(position)}},
	}
}

func end(partition int32, commit, seq int, counts string) *kgo.Record {
	return record("tx", partition, commit, seq, fmt.Sprintf(`{"commit_lsn":"0/%X","topics":{%s}}`, commit, counts))
}

// open returns a Reader of the topics a and b, which hold these records.
func open(t *testing.T, records ...*kgo.Record) (context.Context, *Reader) {
	ctx, cancel := context.WithTimeout(t.Context(), 3*harness.DefaultTimeout)
	t.Cleanup(cancel)
	cluster, err := kfake.NewCluster(kfake.NumBrokers(2), kfake.SeedTopics(2, "a", "b", "tx"))
	must(t, err)
	t.Cleanup(cluster.Close)
	client, err := kgo.NewClient(kgo.SeedBrokers(cluster.ListenAddrs()...), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	must(t, err)
	defer client.Close()
	must(t, client.ProduceSync(ctx, records...).FirstErr())
	reader, err := NewReader(ctx, cluster.ListenAddrs(), "tx", []string{"a", "b"}, Offsets{})
	must(t, err)
	t.Cleanup(reader.Close)
	return ctx, reader
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestTransactionsComeWholeAndInCommitOrder(t *testing.T) {
	ctx, reader := open(t,
		record("b", 1, 1, 0, "debit"), record("a", 0, 1, 2, "credit"), end(1, 1, 3, `"a":1,"b":1`),
		record("b", 0, 1, "snapshot", "read"),
		end(0, 2, 1, `"other":1`),
		record("a", 1, 3, 0, "key"), record("a", 0, 3, 0, "key"), end(1, 3, 1, `"a":1`),
	)
	var got []string
	for range 4 {
		txn, err := reader.Read(ctx, func(r *kgo.Record) error { got = append(got, string(r.Value)); return nil })
		must(t, err)
		if txn != nil {
			got = append(got, txn.CommitLSN)
		}
	}
	if want := []string{"debit", "credit", "0/1", "read", "0/2", "key", "key", "0/3"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestAnIncompleteTransactionIsAnError(t *testing.T) {
	for want, records := range map[string][]*kgo.Record{
		"has 1 changes for topic b, but the topic has 0": {record("a", 0, 1, 0, ""), end(0, 1, 2, `"a":1,"b":1`)},
		"has no record for the changes":                  {record("a", 0, 1, 0, ""), end(0, 2, 1, `"other":1`)},
	} {
		ctx, reader := open(t, records...)
		if _, err := reader.Read(ctx, func(*kgo.Record) error { return nil }); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// The second transaction waits in its partition while the first one is read.
func TestLargeTransactionsAreNotHeldInMemory(t *testing.T) {
	const changes = 200
	value := strings.Repeat("x", fetchBytes/10)
	var records []*kgo.Record
	for commit := 1; commit <= 2; commit++ {
		for seq := range changes {
			records = append(records, record("a", int32(commit-1), commit, seq, value))
		}
		records = append(records, end(0, commit, changes, fmt.Sprint(`"a":`, changes)))
	}
	ctx, reader := open(t, records...)
	for range 2 {
		_, err := reader.Read(ctx, func(*kgo.Record) error {
			for id, p := range reader.records.partitions {
				if p.bytes > 3*fetchBytes {
					return fmt.Errorf("%d bytes wait in %v", p.bytes, id)
				}
			}
			return nil
		})
		must(t, err)
	}
}

func TestALaterRunFollowsAlthoughItsPositionsAreLower(t *testing.T) {
	ctx, reader := open(t)
	brokers := reader.records.client.OptValue(kgo.SeedBrokers).([]string)
	commits := []int{9, 1}
	for i, commit := range commits {
		run, err := kgo.NewClient(kgo.SeedBrokers(brokers...), kgo.TransactionalID("shop"),
			kgo.RecordPartitioner(kgo.ManualPartitioner()))
		must(t, err)
		t.Cleanup(run.Close)
		must(t, run.BeginTransaction())
		must(t, run.ProduceSync(ctx, record("a", int32(i), commit, 0, ""), end(0, commit, 1, `"a":1`)).FirstErr())
		must(t, run.EndTransaction(ctx, kgo.TryCommit))
	}
	for _, commit := range commits {
		txn, err := reader.Read(ctx, func(*kgo.Record) error { return nil })
		if must(t, err); txn.CommitLSN != fmt.Sprint("0/", commit) {
			t.Errorf("got %s, want 0/%d", txn.CommitLSN, commit)
		}
	}
}
