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
)

// withProxy calls f with the address of a proxy that counts the bytes of the broker's responses.
func (k *broker) withProxy(f func(addr string) error) error {
	broker, err := netip.ParseAddrPort(k.addr)
	if err != nil {
		return err
	}
	l, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(broker.Addr(), 0)))
	if err != nil {
		return err
	}
	p := brokerProxy{addr: broker, proxy: l.Addr().(*net.TCPAddr).AddrPort(), sent: &k.proxied}
	var conns sync.WaitGroup
	defer conns.Wait()
	conns.Go(func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			conns.Go(func() { p.serve(client) })
		}
	})
	return errors.Join(f(l.Addr().String()), l.Close())
}

type brokerProxy struct {
	addr, proxy netip.AddrPort
	sent        *atomic.Int64
}

// serve ends when either side closes its connection. The client notices every error.
func (p brokerProxy) serve(client net.Conn) {
	defer client.Close()
	server, err := net.Dial("tcp", p.addr.String())
	if err != nil {
		return
	}
	var copiers sync.WaitGroup
	defer copiers.Wait()
	copiers.Go(func() {
		defer server.Close()
		_, _ = io.Copy(server, client)
	})
	for data, err := p.readResponse(server); err == nil; data, err = p.readResponse(server) {
		p.sent.Add(int64(len(data)))
		_, _ = client.Write(data) // after an error, the other direction ends too
	}
	_ = client.Close() // ends the copy of the requests
}

// readResponse replaces the broker's address with the proxy's, or the client would bypass it. In every response that
// names a broker, the port follows the host.
func (p brokerProxy) readResponse(server io.Reader) ([]byte, error) {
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
