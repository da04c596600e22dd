package replication

import (
	"bufio"
	"net"
	"sync/atomic"
)

// bufferedConn reads a socket in large pieces. It is below TLS, which returns one record per call. A walsender writes
// one record per message, so above TLS the socket would look empty after every message.
//
// The flags are atomic because pgconn may read on a goroutine of its own.
type bufferedConn struct {
	net.Conn
	reader *bufio.Reader

	pending atomic.Bool // the buffer has unread bytes
	emptied atomic.Bool // the last read of the socket got all that had arrived; the receiver resets it
}

func newBufferedConn(c net.Conn) *bufferedConn {
	return &bufferedConn{Conn: c, reader: bufio.NewReaderSize(c, 2*slabSize)}
}

func (c *bufferedConn) Read(p []byte) (int, error) {
	fromSocket := c.reader.Buffered() == 0
	n, err := c.reader.Read(p)
	if fromSocket {
		c.emptied.Store(n+c.reader.Buffered() < c.reader.Size())
	}
	c.pending.Store(c.reader.Buffered() > 0)
	return n, err
}

// NetConn returns the connection below, as tls.Conn does.
func (c *bufferedConn) NetConn() net.Conn { return c.Conn }
