package verify

import (
	"context"
	"fmt"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/kafka"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
	"github.com/walrelay/walrelay/replication"
)

// EventSource is a Finder for a command that sends events beside the connector.
type EventSource struct {
	*undelivered.Finder
	Database replication.Database
	Client   *kafka.Client
	Close    func()

	run *run
}

// OpenEventSource connects to both sides. The caller must close the result.
func (o Options) OpenEventSource(ctx context.Context) (*EventSource, error) {
	o.Memory, o.Timeout = DefaultMemory, DefaultTimeout
	return (&run{o: o, slot: &slotWatch{}}).openEventSource(ctx)
}

func (v *run) openEventSource(ctx context.Context) (*EventSource, error) {
	db, k, closeRun, err := v.open(ctx)
	if err != nil {
		return nil, err
	}
	finder := &undelivered.Finder{Conn: v.conn, Router: v.Router, Topics: k.Topics, Publications: []string{""}}
	if v.o.Existing {
		finder.Publications = v.names
	}
	if finder.Letters, err = v.letters(ctx); err != nil {
		closeRun()
		return nil, err
	}
	finder.Checkpoint = *v.known
	return &EventSource{Finder: finder, Database: db, Client: k.Client, Close: closeRun, run: v}, nil
}

// AwaitDelivery waits until the connector has delivered every commit so far, and returns its checkpoint. A stopped
// connector passes if it has nothing to deliver. The Finder then knows the connector's latest producers.
func (s *EventSource) AwaitDelivery(ctx context.Context) (cp checkpoint.Checkpoint, err error) {
	v := s.run
	lsn, err := v.Members.WALEnd(ctx)
	if err != nil {
		return cp, fmt.Errorf("look up the end of the WAL: %w", err)
	}
	v.known = nil
	if cp, err = v.waitCaughtUp(ctx, lsn); err != nil {
		return cp, err
	}
	s.Letters, err = v.letters(ctx)
	return cp, err
}
