package e2e

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// gateAction is a pgGate's action on one statement.
type gateAction int

const (
	gatePass      gateAction = iota
	gateHold                 // the server does not see it before release
	gateHoldReply            // the server executes it; its answer waits for release
)

// pgGate sits between a connector and PostgreSQL, and recognizes statements and replication connections. A test can
// hold a reader's query, its result, or only the stream.
type pgGate struct {
	listener net.Listener
	target   string
	wg       sync.WaitGroup

	mu         sync.Mutex
	changed    *sync.Cond
	rule       func(sql string, n int) gateAction
	matched    int // statements that the rule did not let pass
	held       int
	gate       int // counts releases; what is held waits for the next
	streamHeld bool
	statements []string // all that were seen
	sought     []byte   // see countAnswers
	found      int
	traffic    traffic
	conns      map[*gateConn]struct{}
	closed     bool
}

// traffic counts what has passed a gate. The round trips do not include those of a login.
type traffic struct{ connections, roundTrips int }

// gateConn is one connection through a gate.
type gateConn struct {
	client, server net.Conn
	replication    bool
	replyHeld      bool
	statements     []string
}

func newPGGate(t *testing.T, target string) *pgGate {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	g := &pgGate{listener: l, target: target, conns: map[*gateConn]struct{}{}}
	g.changed = sync.NewCond(&g.mu)
	g.wg.Go(g.accept)
	t.Cleanup(g.close)
	return g
}

func (g *pgGate) addr() string { return g.listener.Addr().String() }

// on installs the rule; n counts the statements that it did not let pass, from 0.
func (g *pgGate) on(rule func(sql string, n int) gateAction) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.rule, g.matched = rule, 0
}

// release forwards what is held and removes the rule.
func (g *pgGate) release() { g.releaseTo(nil) }

// releaseTo forwards what is held and installs the next rule atomically.
func (g *pgGate) releaseTo(rule func(sql string, n int) gateAction) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.rule, g.matched = rule, 0
	g.gate++
	g.held = 0
	for c := range g.conns {
		c.replyHeld = false
	}
	g.changed.Broadcast()
}

// holdStream stops what the server sends on replication connections; releaseStream lets
// it flow.
func (g *pgGate) holdStream() { g.setStream(true) }

func (g *pgGate) releaseStream() { g.setStream(false) }

func (g *pgGate) setStream(held bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.streamHeld = held
	g.changed.Broadcast()
}

// heldNow is how many statements, or their answers, are being held.
func (g *pgGate) heldNow() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.held
}

// waitHeld waits until something is held.
func (g *pgGate) waitHeld(t *testing.T) {
	t.Helper()
	defer func() {
		if t.Failed() {
			all := g.seen(func(string) bool { return true })
			t.Logf("the statements that came by last:\n%s", strings.Join(all[max(0, len(all)-20):], "\n"))
		}
	}()
	harness.WaitFor(t, "a statement to be held", harness.DefaultTimeout, func() (bool, error) { return g.heldNow() > 0, nil })
}

// seen returns the matching statements seen so far.
func (g *pgGate) seen(match func(sql string) bool) []string {
	g.mu.Lock()
	defer g.mu.Unlock()
	var out []string
	for _, s := range g.statements {
		if match(s) {
			out = append(out, s)
		}
	}
	return out
}

// countBeside counts a statement on the open connections that have also sent the statement other.
func (g *pgGate) countBeside(sql, other string) (n int) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.conns {
		for _, s := range c.statements {
			if s == sql && slices.Contains(c.statements, other) {
				n++
			}
		}
	}
	return n
}

func (g *pgGate) counted() traffic {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.traffic
}

// cut ends every connection.
func (g *pgGate) cut() {
	g.mu.Lock()
	defer g.mu.Unlock()
	for c := range g.conns {
		c.reset()
	}
}

func (g *pgGate) close() {
	g.cut()
	g.mu.Lock()
	g.closed = true
	g.changed.Broadcast()
	g.mu.Unlock()
	_ = g.listener.Close()
	g.wg.Wait()
}

func (c *gateConn) reset() {
	_ = c.client.Close()
	_ = c.server.Close()
}

func (g *pgGate) accept() {
	for {
		client, err := g.listener.Accept()
		if err != nil {
			return
		}
		server, err := net.Dial("tcp", g.target)
		if err != nil { // the server is down
			_ = client.Close()
			continue
		}
		c := &gateConn{client: client, server: server}
		g.mu.Lock()
		if g.closed {
			g.mu.Unlock()
			c.reset()
			return
		}
		g.conns[c] = struct{}{}
		g.mu.Unlock()
		g.wg.Go(func() {
			_ = g.requests(c) // closing either side closes both
			g.end(c)
		})
		g.wg.Go(func() {
			_ = g.answers(c)
			g.end(c)
		})
	}
}

func (g *pgGate) end(c *gateConn) {
	c.reset()
	g.mu.Lock()
	delete(g.conns, c)
	g.changed.Broadcast()
	g.mu.Unlock()
}

// requests forwards what the client sends, message by message.
func (g *pgGate) requests(c *gateConn) error {
	for {
		body, raw, err := readMessage(c.client, false)
		if err != nil {
			return err
		}
		const ssl, gss = 80877103, 80877104 // encryption requests precede the startup message
		code := binary.BigEndian.Uint32(body)
		if code != ssl && code != gss {
			g.mu.Lock()
			c.replication = bytes.Contains(body, []byte("replication\x00"))
			g.traffic.connections++
			g.mu.Unlock()
		}
		if _, err := c.server.Write(raw); err != nil {
			return err
		}
		if code != ssl && code != gss {
			break
		}
	}
	// The rule sees a prepared statement once for each run: the first time when it is parsed, and later when it is bound.
	prepared, unbound := map[string]string{}, map[string]bool{}
	for client := bufio.NewReaderSize(c.client, 1<<16); ; {
		body, raw, err := readMessage(client, true)
		if err != nil {
			return err
		}
		if asks := raw[0] == 'Q' || raw[0] == 'S'; asks && client.Buffered() == 0 { // the end of what was sent together
			g.mu.Lock()
			g.traffic.roundTrips++
			g.mu.Unlock()
		}
		switch raw[0] {
		case 'Q':
			g.applyRule(c, string(bytes.TrimRight(body, "\x00")))
		case 'P': // name, query, types
			fields := strings.SplitN(string(body), "\x00", 3)
			prepared[fields[0]], unbound[fields[0]] = fields[1], true
			g.applyRule(c, fields[1])
		case 'B': // portal, name, arguments
			name := strings.SplitN(string(body), "\x00", 3)[1]
			if !unbound[name] {
				g.applyRule(c, prepared[name])
			}
			delete(unbound, name)
		}
		if _, err := c.server.Write(raw); err != nil {
			return err
		}
	}
}

// readMessage reads one client message: the type (except at startup), a four-byte length and the body.
func readMessage(r io.Reader, typed bool) (body, raw []byte, err error) {
	head := make([]byte, 4)
	if typed {
		head = make([]byte, 5)
	}
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, nil, err
	}
	n := int(binary.BigEndian.Uint32(head[len(head)-4:])) - 4
	if n < 0 || n > 1<<26 {
		return nil, nil, fmt.Errorf("a message of %d bytes", n)
	}
	raw = append(head, make([]byte, n)...)
	body = raw[len(head):]
	_, err = io.ReadFull(r, body)
	return body, raw, err
}

// applyRule holds the statement or its result if the rule requires it.
func (g *pgGate) applyRule(c *gateConn, sql string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.statements, c.statements = append(g.statements, sql), append(c.statements, sql)
	if g.rule == nil {
		return
	}
	act := g.rule(sql, g.matched)
	if act == gatePass {
		return
	}
	g.matched++
	g.held++
	if act == gateHoldReply {
		c.replyHeld = true
		return
	}
	for at := g.gate; at == g.gate && g.alive(c); {
		g.changed.Wait()
	}
}

func (g *pgGate) alive(c *gateConn) bool {
	_, ok := g.conns[c]
	return ok && !g.closed
}

// countAnswers returns a function that reports how often the server has sent text since this call.
func (g *pgGate) countAnswers(text string) func() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.sought, g.found = []byte(text), 0
	return func() int {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.found
	}
}

// answers forwards what the server sends.
func (g *pgGate) answers(c *gateConn) error {
	buf := make([]byte, 64<<10)
	for {
		n, err := c.server.Read(buf)
		if n > 0 {
			g.mu.Lock()
			if g.sought != nil {
				g.found += bytes.Count(buf[:n], g.sought)
			}
			for g.alive(c) && (c.replyHeld || c.replication && g.streamHeld) {
				g.changed.Wait()
			}
			g.mu.Unlock()
			if _, err := c.client.Write(buf[:n]); err != nil {
				return err
			}
		}
		if err != nil {
			return err
		}
	}
}

// gateOnce holds one statement, the first that matches.
func gateOnce(act gateAction, match func(sql string) bool) func(string, int) gateAction {
	return func(sql string, n int) gateAction {
		if n > 0 || !match(sql) {
			return gatePass
		}
		return act
	}
}

// gateAfterChunks lets n chunks of a table be read, and then holds every statement that matches.
func gateAfterChunks(table string, n int, match func(sql string) bool) func(string, int) gateAction {
	return func(sql string, _ int) gateAction {
		if n <= 0 && match(sql) {
			return gateHold
		}
		if rowsOf(table)(sql) {
			n--
		}
		return gatePass
	}
}
