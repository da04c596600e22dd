package main

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// withDistance calls f with the address of a proxy that delays each of the broker's responses. That adds to the round
// trip, but limits neither the bandwidth nor TCP's window.
func (k *broker) withDistance(delay time.Duration, f func(addr string) error) error {
	broker, err := netip.ParseAddrPort(k.addr)
	if err != nil {
		return err
	}
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(broker.Addr(), 0)))
	if err != nil {
		return err
	}
	p := distantBroker{addr: broker, proxy: l.Addr().(*net.TCPAddr).AddrPort(), delay: delay, sent: &k.proxied}
	var conns sync.WaitGroup
	defer conns.Wait()
	conns.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			conns.Go(func() { p.serve(client) })
		}
	})
	return errors.Join(f(l.Addr().String()), l.Close())
}

type distantBroker struct {
	addr, proxy netip.AddrPort
	delay       time.Duration
	sent        *atomic.Int64
}

// serve ends when either side closes its connection. The client notices every error.
func (p distantBroker) serve(client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", p.addr.String())
	if err != nil {
		return
	}
	type response struct {
		data []byte
		due  time.Time
	}
	responses := make(chan response, 1024)
	var copiers sync.WaitGroup
	defer copiers.Wait()
	copiers.Go(func() {
		defer server.Close()
		_, _ = io.Copy(server, client)
	})
	copiers.Go(func() {
		defer close(responses)
		for data, err := p.readResponse(server); err == nil; data, err = p.readResponse(server) {
			p.sent.Add(int64(len(data)))
			responses <- response{data, time.Now().Add(p.delay)}
		}
	})
	for r := range responses {
		time.Sleep(time.Until(r.due))
		_, _ = client.Write(r.data) // after an error, the other direction ends too
	}
	_ = client.Close() // ends the copy of the requests
}

// readResponse replaces the broker's address with the proxy's, or the client would bypass it. In every response that
// names a broker, the port follows the host.
func (p distantBroker) readResponse(server io.Reader) ([]byte, error) {
	size := make([]byte, 4)
	if _, err := io.ReadFull(server, size); err != nil {
		return nil, err
	}
	body := make([]byte, binary.BigEndian.Uint32(size))
	_, err := io.ReadFull(server, body)
	withPort := func(port uint16) []byte {
		return binary.BigEndian.AppendUint32([]byte(p.addr.Addr().String()), uint32(port))
	}
	return append(size, bytes.ReplaceAll(body, withPort(p.addr.Port()), withPort(p.proxy.Port()))...), err
}
