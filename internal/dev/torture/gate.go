package main

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/dev/faultconn"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// mishap is what a trap does to a request.
type mishap int

const (
	loseRequest mishap = iota // the broker never sees it, and the connection breaks
	loseAnswer                // the broker executes it, and the connection breaks
	delay                     // it arrives after a pause
	repeat                    // it arrives twice
	late                      // the connection breaks, and it arrives in the middle of a later transaction
)

// trap catches the next request of one kind.
type trap struct {
	key    kmsg.Key
	mishap mishap
	pause  time.Duration

	struck atomic.Bool
	// For late:
	release func()
	due     <-chan struct{}
	arrived chan struct{}
}

// gate stands between one connector and the brokers, and applies a trap to single requests. It puts its own addresses
// into the answers, so the brokers need not know about it.
type gate struct {
	proxies []*harness.Proxy // one per node, in front of the gate, for faults of the network
	front   map[string]string
	wg      sync.WaitGroup
	stop    func()

	requests, throttled atomic.Int64
	hold                atomic.Pointer[hold]

	mu     sync.Mutex
	armed  *trap
	parked *trap // a late request on its way
	// Since it was parked: the transactions that ended, and the Produce requests of the current one.
	ended, produced int
}

func newGate(addrs []string) (*gate, error) {
	ctx, stop := context.WithCancel(context.Background())
	g := &gate{front: map[string]string{}, stop: stop}
	for _, addr := range addrs {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			g.close()
			return nil, fmt.Errorf("listen for the gate: %w", err)
		}
		context.AfterFunc(ctx, func() { _ = listener.Close() }) // ends accept
		proxy, err := harness.NewProxy(listener.Addr().String())
		if err != nil {
			g.close()
			return nil, err
		}
		g.proxies, g.front[addr] = append(g.proxies, proxy), proxy.Addr()
		g.wg.Go(func() { g.accept(ctx, listener, addr) })
	}
	return g, nil
}

func (g *gate) addrs() (addrs []string) {
	for _, p := range g.proxies {
		addrs = append(addrs, p.Addr())
	}
	return addrs
}

func (g *gate) close() {
	g.stop()
	for _, p := range g.proxies {
		p.Close()
	}
	g.wg.Wait()
}

// arm sets a trap. The result removes it, and sends a late request on.
func (g *gate) arm(t *trap) (disarm func()) {
	due := make(chan struct{})
	t.due, t.release, t.arrived = due, sync.OnceFunc(func() { close(due) }), make(chan struct{})
	g.mu.Lock()
	defer g.mu.Unlock()
	g.armed = t
	return func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.armed, g.parked = nil, nil
		t.release()
	}
}

// hold keeps every EndTxn from the brokers, also those that the client repeats.
type hold struct {
	struck atomic.Bool
	// end sends them on, or loses them. Only its first call counts.
	end  func(lose bool)
	over chan struct{}
	lost bool
	txn  kadm.DescribedTransaction // whose EndTxn it holds
}

func (g *gate) holdEndTxns() *hold {
	h := &hold{over: make(chan struct{})}
	h.end = func(lose bool) {
		if g.hold.CompareAndSwap(h, nil) {
			h.lost = lose
			close(h.over)
		}
	}
	g.hold.Store(h)
	return h
}

// admit waits while a request is held, and reports whether it is then sent.
func (g *gate) admit(ctx context.Context, key kmsg.Key) bool {
	h := g.hold.Load()
	if h == nil || key != kmsg.EndTxn {
		return true
	}
	h.struck.Store(true)
	select {
	case <-h.over:
		return !h.lost
	case <-ctx.Done():
		return false
	}
}

// inspect returns the trap that catches a request, and a late request that must arrive before it.
func (g *gate) inspect(key kmsg.Key) (caught, first *trap) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if t := g.armed; t != nil && t.key == key {
		g.armed = nil
		if t.mishap == late {
			g.parked, g.ended, g.produced = t, 0, 0
		}
		return t, nil
	}
	switch key {
	case kmsg.EndTxn:
		g.ended, g.produced = g.ended+1, 0
	case kmsg.Produce:
		g.produced++
		// It does most harm between two Produce requests, but not every connector sends two.
		if g.ended > 0 && g.produced > 1 || g.ended > 6 {
			first, g.parked = g.parked, nil
		}
	}
	return nil, first
}

func (g *gate) accept(ctx context.Context, listener net.Listener, target string) {
	for {
		client, err := listener.Accept()
		if err != nil {
			return
		}
		g.wg.Go(func() {
			defer faultconn.Reset(client)
			server, err := new(net.Dialer).DialContext(ctx, "tcp", target)
			if err != nil {
				return
			}
			defer faultconn.Reset(server)
			defer context.AfterFunc(ctx, func() { faultconn.Reset(server) })()
			l := &link{gate: g, client: client, server: server, sent: make(chan request, 64), ended: make(chan struct{})}
			g.wg.Go(l.answers)
			l.requests(ctx)
		})
	}
}

// link is one connection through the gate. A broker answers its requests in order.
type link struct {
	gate           *gate
	client, server net.Conn
	sent           chan request
	ended          chan struct{} // closed when no more answers are read
}

type request struct {
	key     kmsg.Key
	version int16
	trap    *trap // if not nil, the answer is not passed on
}

func (l *link) requests(ctx context.Context) {
	for {
		frame, err := readFrame(l.client)
		if err != nil || len(frame) < 14 {
			return
		}
		r := request{key: kmsg.Key(binary.BigEndian.Uint16(frame[4:])), version: int16(binary.BigEndian.Uint16(frame[6:]))}
		l.gate.requests.Add(1)
		if !l.gate.admit(ctx, r.key) {
			return
		}
		t, first := l.gate.inspect(r.key)
		if first != nil {
			first.release()
			select {
			case <-first.arrived:
			case <-ctx.Done():
			}
		}
		if t != nil && !l.spring(ctx, t, r, frame) || !l.send(r, frame) {
			return
		}
	}
}

// spring applies a trap. It reports whether the request is then sent as usual.
func (l *link) spring(ctx context.Context, t *trap, r request, frame []byte) bool {
	r.trap = t
	switch t.mishap {
	case loseRequest:
		t.struck.Store(true)
		return false
	case delay:
		defer t.struck.Store(true)
		return connect.Sleep(ctx, t.pause) == nil
	case repeat:
		return l.send(r, frame)
	case late:
		defer close(t.arrived)
		faultconn.Reset(l.client)
		select {
		case <-t.due:
		case <-ctx.Done():
		}
	}
	if l.send(r, frame) {
		<-l.ended
	}
	return false
}

func (l *link) send(r request, frame []byte) bool {
	select {
	case l.sent <- r:
	case <-l.ended:
		return false
	}
	_, err := l.server.Write(frame)
	return err == nil
}

func (l *link) answers() {
	defer close(l.ended)
	defer faultconn.Reset(l.client)
	for {
		frame, err := readFrame(l.server)
		if err != nil {
			return
		}
		r := <-l.sent
		if r.trap == nil {
			_, _ = l.client.Write(l.gate.rewrite(r, frame)) // if the client is gone, requests ends the link
			continue
		}
		r.trap.struck.Store(true)
		if r.trap.mishap != repeat {
			return
		}
	}
}

// rewrite replaces the brokers' addresses in an answer.
func (g *gate) rewrite(r request, frame []byte) []byte {
	if r.key != kmsg.Metadata && r.key != kmsg.FindCoordinator && r.key != kmsg.Produce {
		return frame
	}
	answer := r.key.Response()
	answer.SetVersion(r.version)
	header := 8 // size and correlation id
	if answer.IsFlexible() {
		header++ // no tags
	}
	if len(frame) < header || answer.ReadFrom(frame[header:]) != nil {
		return frame // the client will complain
	}
	switch a := answer.(type) {
	case *kmsg.MetadataResponse:
		for i := range a.Brokers {
			g.redirect(&a.Brokers[i].Host, &a.Brokers[i].Port)
		}
	case *kmsg.FindCoordinatorResponse:
		g.redirect(&a.Host, &a.Port)
		for i := range a.Coordinators {
			g.redirect(&a.Coordinators[i].Host, &a.Coordinators[i].Port)
		}
	case *kmsg.ProduceResponse:
		if a.ThrottleMillis > 0 {
			g.throttled.Add(1)
		}
		for i := range a.Brokers {
			g.redirect(&a.Brokers[i].Host, &a.Brokers[i].Port)
		}
	}
	out := answer.AppendTo(frame[:header:header])
	binary.BigEndian.PutUint32(out, uint32(len(out)-4))
	return out
}

func (g *gate) redirect(host *string, port *int32) {
	front, err := net.ResolveTCPAddr("tcp", g.front[net.JoinHostPort(*host, strconv.Itoa(int(*port)))])
	if err == nil && front.Port != 0 {
		*host, *port = front.IP.String(), int32(front.Port)
	}
}

// readFrame reads a request or an answer, with its size.
func readFrame(c net.Conn) ([]byte, error) {
	var size [4]byte
	if _, err := io.ReadFull(c, size[:]); err != nil {
		return nil, err
	}
	frame := append(size[:], make([]byte, binary.BigEndian.Uint32(size[:]))...)
	_, err := io.ReadFull(c, frame[4:])
	return frame, err
}
