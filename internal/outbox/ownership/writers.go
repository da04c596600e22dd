package ownership

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/replication"
)

// Writer is a table whose records another connector sends to a topic.
type Writer struct {
	Connector    string // its name, or its checkpoint topic if that is unknown
	SameDatabase bool
	Table        string // empty if unknown, as for events and for a table that is no longer captured
	KeyForm      string // see checkpoint.Member
}

// Repeats reports whether w sends the very rows of a table of this database, as a predecessor of the connector does.
func (w Writer) Repeats(table string) bool {
	return w.SameDatabase && (w.Table == "" || w.Table == table)
}

// Checkpoints reads the checkpoints of the other connectors. *kafka.Store implements it.
type Checkpoints interface {
	EachOther(ctx context.Context, handle func(topic string, cp checkpoint.Checkpoint)) error
}

// FindWriters returns the writers of the topics for which wanted is true. It does not find a connector whose checkpoint
// topic has a custom name or may not be read.
func FindWriters(
	ctx context.Context, from Checkpoints, db replication.Database, wanted func(topic string) bool,
) (map[string][]Writer, error) {
	found := map[string][]Writer{}
	err := from.EachOther(ctx, func(name string, cp checkpoint.Checkpoint) {
		if cp.Replay != nil {
			return
		}
		w := Writer{Connector: name, SameDatabase: cp.Source.SystemID == db.SystemID && cp.Source.Database == db.Name}
		if cp.Bindings != nil {
			w.Connector = cmp.Or(cp.Bindings.Connector, name)
		}
		named := map[string]bool{}
		for table, m := range cp.Members {
			if topic := m.Topic.Name; topic != "" && wanted(topic) {
				member := w
				member.Table, member.KeyForm = table, m.KeyForm
				found[topic], named[topic] = append(found[topic], member), true
			}
		}
		for topic := range cp.Partitions {
			if !named[topic] && wanted(topic) {
				found[topic] = append(found[topic], w)
			}
		}
	})
	for _, writers := range found {
		slices.SortFunc(writers, func(a, b Writer) int {
			return cmp.Or(cmp.Compare(a.Connector, b.Connector), cmp.Compare(a.Table, b.Table))
		})
	}
	return found, err
}

// writersAge is how long OthersWrite reuses an answer. One TRUNCATE can name a thousand tables.
const writersAge = time.Second

// OthersWrite returns the function for router.Options.OthersWrite. It is safe for concurrent use.
func OthersWrite(
	ctx context.Context, from Checkpoints, db replication.Database,
) func(topic, table string) (bool, error) {
	var mu sync.Mutex
	var writers map[string][]Writer
	return func(topic, table string) (bool, error) {
		mu.Lock()
		defer mu.Unlock()
		if writers == nil {
			found, err := FindWriters(ctx, from, db, func(string) bool { return true })
			if err != nil {
				return false, err
			}
			writers = found
			time.AfterFunc(writersAge, func() { // this also frees them
				mu.Lock()
				defer mu.Unlock()
				writers = nil
			})
		}
		return slices.ContainsFunc(writers[topic], func(w Writer) bool { return !w.Repeats(table) }), nil
	}
}
