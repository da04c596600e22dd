// Package pastwal reads the WAL that a connector's slots retain, without moving them. A replay and a move of the
// checkpoint find their positions with a [Reader]. A stream that is far behind reads its backlog with a [CatchUp].
package pastwal

import (
	"context"
	"crypto/rand"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/lookup"
	"github.com/walrelay/walrelay/snapshot"
)

// MaxCommitRecord exceeds the size of any commit record: 16 MiB hold four million subtransactions. The server skips
// a record if streaming starts inside it. So streams start this much earlier, and transactions before the range are
// dropped.
const MaxCommitRecord = 16 << 20

// SlotUnique returns the random part of a temporary slot's name.
func SlotUnique() string { return strings.ToLower(rand.Text()[:8]) }

// Reader reads copies of one slot. Set Spec and Live, and call Connect. The caller closes Conn.
type Reader struct {
	Spec *connector.Spec
	Live checkpoint.Checkpoint // the connector's
	// Chosen holds the tables that the command is about, for its advice. It is empty for all.
	Chosen []string

	Conn   *replication.Conn
	Lookup *lookup.Lookup
	DB     replication.Database

	// Source is the slot that is copied to read the WAL, and Oldest is its position.
	Source       string
	Oldest       checkpoint.LSN
	Publications []string       // publications to stream
	floor        checkpoint.LSN // their highest horizon; streams must not start before it
}

// Connect opens the catalog connection and identifies the server.
func (s *Reader) Connect(ctx context.Context) (err error) {
	if s.Conn, err = s.Spec.Connect(ctx); err != nil {
		return err
	}
	s.Lookup = lookup.New(context.WithoutCancel(ctx), s.Conn)
	cfg, err := s.Config()
	if err != nil {
		return err
	}
	s.DB, err = replication.ReadSource(ctx, s.Conn, cfg)
	return err
}

// Config configures a replication connection. It must reach the same server as s.Conn, on which all checks are made.
func (s *Reader) Config() (*pgconn.Config, error) {
	cfg, err := s.Spec.WalsenderConfig()
	if err != nil {
		return nil, err
	}
	replication.PinServer(cfg, s.Conn)
	return cfg, nil
}

// Open starts an additional stream at or shortly before lsn.
func (s *Reader) Open(ctx context.Context, lsn checkpoint.LSN) (*replication.Stream, error) {
	cfg, err := s.Config()
	if err != nil {
		return nil, err
	}
	o := s.StreamOptions(lsn)
	o.Slot = replication.ReplaySlot(s.Spec.Slot, SlotUnique())
	stream, confirmed, err := replication.OpenCopy(ctx, cfg, s.Source, o)
	if err != nil {
		return nil, err
	}
	// If the source is the anchor slot itself, the connector may have advanced it.
	if confirmed > lsn {
		stream.Abort()
		s.Oldest = confirmed
		return nil, s.RefuseOld(lsn, time.Time{})
	}
	return stream, nil
}

// StreamOptions configures a stream that sends everything that ends after lsn.
func (s *Reader) StreamOptions(lsn checkpoint.LSN) replication.StreamOptions {
	return replication.StreamOptions{
		Publications: s.Publications, From: max(s.Oldest, s.floor, lsn-min(lsn, MaxCommitRecord)),
		Near: s.DB.TransactionEnd, Keys: s.Lookup.PrimaryKey, Leaves: s.Lookup.LeafColumns, Buffer: s.Spec.Buffer,
		LeadingPrefix: s.Spec.Router.ContextPrefix,
	}
}

// SelectPublications selects the publications that exist for every change from lsn on. A newer publication would
// end the stream (PostgreSQL 14 to 17) or silently lose changes (18).
func (s *Reader) SelectPublications(lsn checkpoint.LSN) {
	s.Publications, s.floor = nil, 0
	for _, p := range s.Live.Publications {
		if p.Horizon > 0 && p.Horizon <= lsn {
			s.Publications = append(s.Publications, p.Name)
			s.floor = max(s.floor, p.Horizon)
		}
	}
}

// Published returns the names of the tables in the connector's publications.
func (s *Reader) Published(ctx context.Context) (map[string]bool, error) {
	tables, err := snapshot.Tables(ctx, s.Conn, s.Spec.PublicationNames())
	names := map[string]bool{}
	for _, t := range tables {
		names[t.String()] = true
	}
	return names, err
}

// Acquire starts streaming from the connector's own slot, which is the lease.
func (s *Reader) Acquire(ctx context.Context) (*replication.Stream, error) {
	cfg, err := s.Config()
	if err != nil {
		return nil, err
	}
	stream, err := replication.Open(ctx, cfg)
	if err != nil {
		return nil, err
	}
	err = stream.Start(ctx, replication.StreamOptions{
		Slot: s.Spec.Slot, Publications: s.Publications, Near: s.DB.TransactionEnd, Buffer: s.Spec.Buffer,
	})
	if err != nil {
		stream.Abort()
		return nil, err
	}
	return stream, nil
}
