package harness

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/walrelay/walrelay/internal/dev/faultconn"
)

// Direction is a direction of traffic through a Proxy.
type Direction int

// ToServer is what the client sends, ToClient what the server sends.
const (
	ToServer Direction = 1 << iota
	ToClient
	Both = ToServer | ToClient
)

// Proxy is a TCP proxy with faults, for any protocol. Its methods are safe for concurrent use.
type Proxy struct {
	listener net.Listener
	wg       sync.WaitGroup // the accepting goroutine and all that copy

	mu       sync.Mutex
	changed  *sync.Cond // on mu: held, swallowed or closed changed
	target   string
	held     Direction // not forwarded; the sender gets back-pressure
	swallow  Direction // read and thrown away; the sender notices nothing
	refusing bool
	closed   bool
	pairs    map[*pair]struct{}
	accepted int
	delayed  int // reads that were held or discarded
	bytes    [Both + 1]int64
	holdAt   [Both + 1]int64 // the value of bytes at which a direction is held; 0 for never
}

// pair is one proxied connection: the client's and the server's.
type pair struct {
	client, server net.Conn
	forgotten      Direction // read and thrown away, for as long as the connection lives
	greeting       []byte    // what the client sent first
}

func (p *pair) reset() {
	faultconn.Reset(p.client)
	faultconn.Reset(p.server)
}

// NewProxy listens on a free port of 127.0.0.1. The target may be empty and be set later. The caller must Close it.
func NewProxy(target string) (*Proxy, error) { return newProxyAt("127.0.0.1:0", target) }

func newProxyAt(addr, target string) (*Proxy, error) {
	l, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("listen for the proxy: %w", err)
	}
	p := &Proxy{listener: l, target: target, pairs: map[*pair]struct{}{}}
	p.changed = sync.NewCond(&p.mu)
	p.wg.Go(p.accept)
	return p, nil
}

// StartProxy is NewProxy for a test: it is closed at the test's end.
func StartProxy(t testing.TB, target string) *Proxy {
	t.Helper()
	p, err := NewProxy(target)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(p.Close)
	return p
}

// Addr is host:port to connect to instead of the target.
func (p *Proxy) Addr() string { return p.listener.Addr().String() }

// SetTarget changes where new connections go.
func (p *Proxy) SetTarget(target string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.target = target
}

// Target returns where new connections go. A test can use it with SetTarget to insert another proxy.
func (p *Proxy) Target() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.target
}

// Cut resets every connection, on both sides, and returns how many there were. New ones are accepted.
func (p *Proxy) Cut() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.cutLocked()
}

func (p *Proxy) cutLocked() int {
	n := len(p.pairs)
	for pair := range p.pairs {
		pair.reset()
		delete(p.pairs, pair)
	}
	p.changed.Broadcast() // wake held connections, so that they see the reset
	return n
}

// Refuse resets new connections at once. Existing ones are not affected; see Cut.
func (p *Proxy) Refuse() { p.setRefusing(true) }

// Accept undoes Refuse.
func (p *Proxy) Accept() { p.setRefusing(false) }

func (p *Proxy) setRefusing(on bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.refusing = on
}

// Hold stops forwarding in these directions on all current and future connections, like a stalled network or peer.
// No data is lost, and Release resumes forwarding.
func (p *Proxy) Hold(d Direction) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.held |= d
}

// HoldAfter calls Hold for one direction once n more bytes are forwarded. Up to 64 KiB more may pass.
func (p *Proxy) HoldAfter(d Direction, n int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.holdAt[d] = p.bytes[d] + n
}

// Blackhole discards all traffic in both directions while connections stay open, like a firewall that drops
// packets. Release resets the connections that lost bytes.
func (p *Proxy) Blackhole() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.swallow = Both
	p.held = 0
	p.changed.Broadcast()
}

// Forget discards all further traffic of the open connections in this direction, and returns their number. New
// connections work, as with a firewall that has lost its state.
func (p *Proxy) Forget(d Direction) int { return p.ForgetSome(d, "") }

// ForgetSome is Forget for the connections whose first message has this text.
func (p *Proxy) ForgetSome(d Direction, text string) (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for pair := range p.pairs {
		if bytes.Contains(pair.greeting, []byte(text)) {
			pair.forgotten |= d
			n++
		}
	}
	return n
}

// Release ends Hold and Blackhole.
func (p *Proxy) Release() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.swallow != 0 {
		p.cutLocked()
	}
	p.held, p.swallow = 0, 0
	p.changed.Broadcast()
}

// Accepted is the number of connections that were let through so far.
func (p *Proxy) Accepted() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.accepted
}

// Connections returns the number of open connections.
func (p *Proxy) Connections() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.pairs)
}

// Disturbed returns how many reads were held or discarded so far. It proves that a fault has met traffic.
func (p *Proxy) Disturbed() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.delayed
}

// Bytes is how many bytes were forwarded in one direction so far.
func (p *Proxy) Bytes(d Direction) int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.bytes[d]
}

// Close resets all connections and waits for the proxy's goroutines. It may be called twice.
func (p *Proxy) Close() {
	p.mu.Lock()
	p.closed = true
	p.cutLocked()
	p.mu.Unlock()
	_ = p.listener.Close() // fails only if already closed
	p.wg.Wait()
}

func (p *Proxy) accept() {
	for {
		client, err := p.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // affects only this connection
			continue
		}
		p.wg.Go(func() { p.serve(client) })
	}
}

// serve connects a client to the target and copies both ways until either side is done.
func (p *Proxy) serve(client net.Conn) {
	p.mu.Lock()
	target, refuse := p.target, p.refusing || p.closed
	p.mu.Unlock()
	if refuse {
		faultconn.Reset(client)
		return
	}
	server, err := net.DialTimeout("tcp", target, 10*time.Second)
	if err != nil { // pass the failure on to the client
		faultconn.Reset(client)
		return
	}
	conns := &pair{client: client, server: server}
	p.mu.Lock()
	if p.closed || p.refusing {
		p.mu.Unlock()
		conns.reset()
		return
	}
	p.pairs[conns] = struct{}{}
	p.accepted++
	p.mu.Unlock()

	var both sync.WaitGroup
	both.Go(func() { p.copy(conns, server, client, ToServer) })
	both.Go(func() { p.copy(conns, client, server, ToClient) })
	both.Wait()
	p.mu.Lock()
	delete(p.pairs, conns)
	p.mu.Unlock()
	_ = client.Close() // closed by Cut, perhaps
	_ = server.Close()
}

// copy forwards one direction. It passes on EOF; any other error resets both connections.
func (p *Proxy) copy(conns *pair, dst, src net.Conn, d Direction) {
	buf := make([]byte, 64<<10)
	for {
		n, err := src.Read(buf)
		if n > 0 && !p.forward(conns, dst, buf[:n], d) {
			conns.reset()
			return
		}
		if err == nil {
			continue
		}
		half, ok := dst.(*net.TCPConn)
		if !ok || !errors.Is(err, io.EOF) || !p.waitToForwardEOF(conns, d) || half.CloseWrite() != nil {
			conns.reset()
		}
		return
	}
}

// forward waits while its direction is held, then writes or discards the bytes. It returns false if the connection
// has ended.
func (p *Proxy) forward(conns *pair, dst net.Conn, b []byte, d Direction) bool {
	p.mu.Lock()
	if d == ToServer && conns.greeting == nil {
		conns.greeting = bytes.Clone(b)
	}
	if (p.held|p.swallow|conns.forgotten)&d != 0 {
		p.delayed++
	}
	for p.held&d != 0 && p.alive(conns) {
		p.changed.Wait()
	}
	alive, swallow := p.alive(conns), (p.swallow|conns.forgotten)&d != 0
	if alive && !swallow {
		p.bytes[d] += int64(len(b))
		if at := p.holdAt[d]; at > 0 && p.bytes[d] >= at {
			p.held, p.holdAt[d] = p.held|d, 0
		}
	}
	p.mu.Unlock()
	if !alive || swallow {
		return alive
	}
	_, err := dst.Write(b)
	return err == nil
}

// waitToForwardEOF waits until EOF may be forwarded. A stalled network does not deliver EOF either.
func (p *Proxy) waitToForwardEOF(conns *pair, d Direction) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	for (p.held|p.swallow|conns.forgotten)&d != 0 && p.alive(conns) {
		p.changed.Wait()
	}
	return p.alive(conns)
}

// alive is called with mu held.
func (p *Proxy) alive(conns *pair) bool {
	_, ok := p.pairs[conns]
	return ok
}
