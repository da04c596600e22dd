package relay

import (
	"context"
	"fmt"
	"sync"

	"github.com/walrelay/walrelay/replication"
)

// primary opens connections for reading tables when the stream comes from a standby.
//
// A crash of the primary can undo commits that MVCC snapshots have seen, and reuse their xids. It does not end the
// stream. So one witness connection stays open: while it is alive, there was no crash. If it is lost, everything
// read from the primary is invalid and the session ends.
type primary struct {
	open replication.Connector
	lost chan<- error // buffered

	mu      sync.Mutex
	witness *replication.Conn
}

func newPrimary(open replication.Connector, lost chan<- error) *primary {
	return &primary{open: open, lost: lost}
}

// connect is a replication.Connector.
func (p *primary) connect(ctx context.Context, opts ...replication.ConnOption) (*replication.Conn, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.witness == nil {
		witness, err := p.open(ctx)
		if err != nil {
			return nil, err
		}
		p.witness = witness
	}
	conn, err := p.open(ctx, opts...)
	if err != nil {
		return nil, err
	}
	// Ping after connecting. That proves that the server has not restarted between earlier reads and the new
	// connection.
	if err := p.ping(ctx); err != nil {
		_ = conn.Close(ctx) // the session ends
		return nil, err
	}
	return conn, nil
}

// isKnown reports whether a new connection reaches the server of the witness, if there is one.
func (p *primary) isKnown(conn *replication.Conn) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.witness == nil || replication.SameServer(p.witness, conn)
}

// alive pings the witness, if there is one.
func (p *primary) alive(ctx context.Context) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.witness == nil {
		return nil
	}
	return p.ping(ctx)
}

func (p *primary) ping(ctx context.Context) error {
	err := p.witness.Ping(ctx)
	if err == nil || ctx.Err() != nil && !p.witness.IsClosed() {
		return err
	}
	err = fmt.Errorf("lost the connection to the primary that tables are read from: %w", err)
	select {
	case p.lost <- err:
	default: // already notified
	}
	return err
}

// close closes the witness. No call of connect may be running.
func (p *primary) close(ctx context.Context) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.witness != nil {
		_ = p.witness.Close(ctx) // no work depends on it
	}
}
