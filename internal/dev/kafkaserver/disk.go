package kafkaserver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// Disk is one of a node's two log directories. See Options.SecondDisk.
type Disk bool

// The disks. Only the second can fail.
const (
	FirstDisk  Disk = false
	SecondDisk Disk = true
)

func (n *node) dir(d Disk) string {
	if d == SecondDisk {
		return n.data + "2"
	}
	return n.data
}

func (n *node) failedDir() string { return n.data + ".failed" }

// Place chooses the disk on which every node will create these partitions. A node forgets that when it restarts. It may
// be called concurrently with other methods. The seed brokers of cl must be all nodes, in order.
func (c *Cluster) Place(ctx context.Context, cl *kgo.Client, d Disk, partitions map[string][]int32) error {
	for i, n := range c.nodes {
		dir := kmsg.AlterReplicaLogDirsRequestDir{Dir: n.dir(d)}
		for topic, list := range partitions {
			dir.Topics = append(dir.Topics, kmsg.AlterReplicaLogDirsRequestDirTopic{Topic: topic, Partitions: list})
		}
		req := kmsg.NewPtrAlterReplicaLogDirsRequest()
		req.Dirs = append(req.Dirs, dir)
		// The node answers that the partitions do not exist, and remembers the directory.
		if _, err := req.RequestWith(ctx, cl.SeedBrokers()[i]); err != nil {
			return fmt.Errorf("place partitions on Kafka's node %d: %w", n.id, err)
		}
	}
	return nil
}

// FailDisks takes the second disk from every node. The partitions on it soon have no leader, and the others continue.
func (c *Cluster) FailDisks() error {
	for _, n := range c.nodes {
		if err := os.Rename(n.dir(SecondDisk), n.failedDir()); err != nil {
			return fmt.Errorf("fail a disk: %w", err)
		}
	}
	return nil
}

// Crash kills all nodes, gives failed disks back whole, and waits until all nodes serve requests again.
func (c *Cluster) Crash(ctx context.Context) error {
	for i := range c.nodes {
		if err := c.Kill(i); err != nil {
			return err
		}
	}
	for _, n := range c.nodes {
		if _, err := os.Stat(n.failedDir()); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		// A node that creates a partition before it notices the failure creates the directory again.
		if err := errors.Join(os.RemoveAll(n.dir(SecondDisk)), os.Rename(n.failedDir(), n.dir(SecondDisk))); err != nil {
			return fmt.Errorf("give a disk back: %w", err)
		}
	}
	return c.launchAll(ctx)
}
