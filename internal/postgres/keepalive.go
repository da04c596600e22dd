package postgres

import (
	"io"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

const (
	// keepaliveInterval is that of the catalog poll. Proxies usually allow 30 s or more.
	keepaliveInterval = 5 * time.Second

	// readyAndIdle is the message ReadyForQuery of a session without a transaction.
	readyAndIdle = "Z\x00\x00\x00\x05I"
	// flush is the message Flush. The server accepts it between any two messages, and does not answer it.
	flush = "H\x00\x00\x00\x04"
)

// KeepAlive makes the idle connections of c carry data, so that a proxy such as HAProxy does not close them. TCP's
// keepalive ends at the proxy's kernel. To connect again would not do: an open connection proves that the server has
// not restarted or failed over.
//
// It leaves alone a walsender, and a connection through a pooler, which would reserve a session for the message.
func KeepAlive(c *pgconn.Config) {
	if ForPooler(c) || c.RuntimeParams["replication"] != "" {
		return
	}
	// The net.Conn itself must not be wrapped: the driver finds the certificate for SCRAM's channel binding by its type.
	build := c.BuildFrontend
	c.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		kept := newKeptConn(r, w)
		return build(kept, kept)
	}
}

// keptConn sends Flush while its session is idle. It lies above TLS, and the driver writes only whole messages to it.
//
// It sends nothing during a transaction or a statement. Any message stops the server's timer for
// idle_in_transaction_session_timeout, and Flush does not restart it. A frozen process would then keep its locks.
type keptConn struct {
	r       io.Reader
	w       io.Writer
	writing sync.Mutex // keeps a statement from getting between the decision to send and the Flush

	mu    sync.Mutex
	tail  []byte // the last bytes that were read since the last write
	timer *time.Timer
}

func newKeptConn(r io.Reader, w io.Writer) *keptConn {
	c := &keptConn{r: r, w: w}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.timer = time.AfterFunc(keepaliveInterval, c.keepAlive)
	return c
}

func (c *keptConn) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tail = append(c.tail, lastBytes(p[:n])...)
	c.tail = append(c.tail[:0], lastBytes(c.tail)...)
	if string(c.tail) == readyAndIdle {
		c.timer.Reset(keepaliveInterval)
	}
	return n, err
}

func lastBytes(p []byte) []byte { return p[max(0, len(p)-len(readyAndIdle)):] }

func (c *keptConn) Write(p []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	c.endIdle()
	return c.w.Write(p)
}

func (c *keptConn) endIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.tail = c.tail[:0]
	c.timer.Stop()
}

func (c *keptConn) idle() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return string(c.tail) == readyAndIdle
}

// keepAlive stops after an error. The connection is closed or lost then, which the next statement reports.
func (c *keptConn) keepAlive() {
	c.writing.Lock()
	defer c.writing.Unlock()
	if !c.idle() {
		return
	}
	if _, err := c.w.Write([]byte(flush)); err == nil {
		c.timer.Reset(keepaliveInterval)
	}
}
