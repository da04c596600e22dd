package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
	"github.com/walrelay/walrelay/internal/dev/kafkaserver"
)

// kafkaMode as the only argument makes this program the embedded Kafka.
const kafkaMode = "-as-kafka"

// broker is one real or embedded Kafka broker, in its own process.
type broker struct {
	addr                 string
	pid                  int
	embedded             bool
	pause, resume, close func() error
	proxied              atomic.Int64 // bytes of responses through withProxy
}

func startBroker(ctx context.Context, embedded bool) (*broker, error) {
	if embedded {
		return startEmbedded()
	}
	c, err := kafkaserver.Start(ctx, kafkaserver.Options{HeapMiB: 1024, Production: true, Settings: map[string]string{
		// Otherwise deleting and compacting would disturb a later measurement.
		"log.segment.delete.delay.ms": "100", "log.cleaner.min.compaction.lag.ms": "86400000",
	}})
	if err != nil {
		return nil, fmt.Errorf("%w; -embedded runs without Java", err)
	}
	return &broker{
		addr: c.Brokers()[0], pid: c.PID(0), close: c.Close,
		pause: func() error { return c.Pause(0) }, resume: func() error { return c.Resume(0) },
	}, nil
}

func startEmbedded() (*broker, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	cmd := exec.Command(self, kafkaMode)
	cmd.Stderr = os.Stderr
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	p, err := pgserver.StartChild(cmd, pgserver.ChildUser{}, syscall.SIGKILL)
	if err != nil {
		return nil, err
	}
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		return nil, errors.Join(fmt.Errorf("read its address: %w", err), p.End(syscall.SIGKILL, time.Second))
	}
	return &broker{
		addr:     strings.TrimSpace(line),
		pid:      p.PID(),
		embedded: true,
		pause:    func() error { return p.Signal(syscall.SIGSTOP) },
		resume:   func() error { return p.Signal(syscall.SIGCONT) },
		close:    func() error { return p.End(syscall.SIGKILL, time.Second) },
	}, nil
}

// serveKafka prints the embedded Kafka's address, and serves until ctx ends.
func serveKafka(ctx context.Context, stdout io.Writer) error {
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1))
	if err != nil {
		return err
	}
	defer cluster.Close()
	if _, err := fmt.Fprintln(stdout, cluster.ListenAddrs()[0]); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// withClient calls f with a new client, which has no stale metadata.
func (k *broker) withClient(f func(*kgo.Client) error, opts ...kgo.Opt) error {
	client, err := kgo.NewClient(append(opts, kgo.SeedBrokers(k.addr), kgo.MetadataMinAge(50*time.Millisecond),
		kgo.FetchIsolationLevel(kgo.ReadCommitted()))...)
	if err != nil {
		return err
	}
	defer client.Close()
	return f(client)
}

// settle waits until a real broker has finished the work that follows the creation or deletion of topics. Otherwise a
// subject would pay for the one before it.
func (k *broker) settle(ctx context.Context) error {
	const step, limit = 250 * time.Millisecond, 30 * time.Second
	for began := time.Now(); !k.embedded && time.Since(began) < limit; {
		before := cpuOf(k.pid)
		syscall.Sync()
		if err := connect.Sleep(ctx, step); err != nil {
			return err
		}
		if cpuOf(k.pid)-before < step/5 {
			break
		}
	}
	return nil
}

// createTopics returns once the broker serves all their partitions, and has settled.
func (k *broker) createTopics(ctx context.Context, partitions int, topics ...string) error {
	return k.withClient(func(client *kgo.Client) error {
		for chunk := range slices.Chunk(topics, 500) {
			created, err := kadm.NewClient(client).CreateTopics(ctx, int32(partitions), 1, nil, chunk...)
			if err = errors.Join(err, created.Error()); err != nil {
				return fmt.Errorf("create topics: %w", err)
			}
			if err := k.waitForOffsets(ctx, 0, chunk...); err != nil {
				return err
			}
		}
		return k.settle(ctx)
	})
}

// cloneTopics creates the topics of a connector's tables under another prefix, with the same partitions.
func (k *broker) cloneTopics(ctx context.Context, from, to string) error {
	ends, err := k.ends(ctx, tableTopics(from))
	byCount := map[int][]string{}
	for topic, partitions := range ends {
		if rest, ok := strings.CutPrefix(topic, from); ok {
			byCount[len(partitions)] = append(byCount[len(partitions)], to+rest)
		}
	}
	for partitions, topics := range byCount {
		err = errors.Join(err, k.createTopics(ctx, partitions, topics...))
	}
	return err
}

// deleteTopics deletes all but those of Kafka and Kafka Connect.
func (k *broker) deleteTopics(ctx context.Context) error {
	return k.withClient(func(client *kgo.Client) error {
		admin := kadm.NewClient(client)
		topics, err := admin.ListTopics(ctx)
		if err != nil {
			return fmt.Errorf("list topics: %w", err)
		}
		names := slices.DeleteFunc(topics.Names(), func(name string) bool { return strings.HasPrefix(name, workerTopics) })
		for chunk := range slices.Chunk(names, 500) {
			deleted, err := admin.DeleteTopics(ctx, chunk...)
			// The broker may still list topics that the controller has deleted for the last job.
			maps.DeleteFunc(deleted, func(_ string, r kadm.DeleteTopicResponse) bool {
				return errors.Is(r.Err, kerr.UnknownTopicOrPartition)
			})
			if err = errors.Join(err, deleted.Error()); err != nil {
				return fmt.Errorf("delete topics: %w", err)
			}
		}
		return nil
	})
}

// offsets adds up the last stable offsets of topics. They include transaction markers.
func offsets(ctx context.Context, client *kgo.Client, topics ...string) (sum int, err error) {
	ends, err := kadm.NewClient(client).ListCommittedOffsets(ctx, topics...)
	ends.Each(func(o kadm.ListedOffset) { sum += int(o.Offset) })
	return sum, errors.Join(err, ends.Error())
}

// waitForOffsets waits until the topics exist and have n offsets. Unlike a consumer, it takes hardly any CPU time.
func (k *broker) waitForOffsets(ctx context.Context, n int, topics ...string) error {
	return k.withClient(func(client *kgo.Client) (lastErr error) {
		err := waitFor(ctx, fmt.Sprintf("%d records in %s", n, topics[0]), func() (bool, error) {
			var sum int
			sum, lastErr = offsets(ctx, client, topics...)
			if lastErr == nil && sum >= n {
				return true, nil
			}
			// The offsets of many topics cost the broker enough to slow the subject down.
			return false, connect.Sleep(ctx, time.Duration(len(topics))*time.Millisecond)
		})
		return errors.Join(err, lastErr)
	})
}

// checkCount consumes the topics, so that no subject can be fast by losing records.
func (k *broker) checkCount(ctx context.Context, want int, topics ...string) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	return k.withClient(func(client *kgo.Client) error {
		left, err := offsets(ctx, client, topics...)
		got, next := 0, map[string]int64{}
		for left > 0 && err == nil {
			fetches := client.PollFetches(ctx)
			err = fetches.Err()
			fetches.EachPartition(func(p kgo.FetchTopicPartition) {
				id := fmt.Sprint(p.Topic, "/", p.Partition)
				end := next[id]
				for _, r := range p.Records {
					if end = r.Offset + 1; !r.Attrs.IsControl() {
						got++
					}
				}
				left, next[id] = left-int(end-next[id]), end
			})
		}
		if err == nil && got != want {
			err = fmt.Errorf("the topics have %d records, want %d", got, want)
		}
		return err
	}, kgo.ConsumeTopics(topics...), kgo.KeepControlRecords(), kgo.FetchMaxWait(100*time.Millisecond))
}

// stall suspends the broker for d, once topic has a record.
func (k *broker) stall(ctx context.Context, topic string, d time.Duration) error {
	if err := k.waitForOffsets(ctx, 1, topic); err != nil {
		return err
	}
	return errors.Join(k.pause(), connect.Sleep(ctx, d), k.resume())
}
