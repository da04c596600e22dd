package verify

import (
	"context"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/capture"
	"github.com/walrelay/walrelay/internal/tables/membership"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// Servers is all that the comparison of an ordinary table gets from PostgreSQL and Kafka.
type Servers struct {
	Database    Database
	Members     membership.Catalog
	NewReaders  func(context.Context) Readers
	Peek        func(context.Context) (cp checkpoint.Checkpoint, found bool, err error)
	Topics      sweep.Topics
	TopicConfig func(ctx context.Context, topic string) (map[string]string, error)
	// TopicIDs is kafka.Topics.CurrentIDs. Only outboxes need it.
	TopicIDs func(ctx context.Context, topics []string) (map[string]string, error)
	Tables   []snapshot.Table // the captured ones
	Router   *router.Router
}

// Database answers the queries of a pass.
type Database interface {
	Ping(context.Context) error
	Visible(context.Context) (snapshot.MVCC, error)
	// Running returns the end of the WAL, and the transactions that were running just after it was read.
	Running(context.Context) (checkpoint.LSN, []uint32, error)
}

// Readers reads rows. *snapshot.Readers implements it.
type Readers interface {
	capture.Readers
	Close()
}

type database struct{ *replication.Conn }

// Visible implements Database.
func (d database) Visible(ctx context.Context) (snapshot.MVCC, error) {
	return snapshot.Current(ctx, d.Conn)
}
