package replication

import (
	"crypto/rand"
	"net"
	"testing"

	"golang.org/x/net/nettest"
)

func TestAQuietSocketIsANetConn(t *testing.T) {
	t.Run("unix", func(t *testing.T) { testQuietSocket(t, "unix", "@walrelay-"+rand.Text()) })
	t.Run("tcp", func(t *testing.T) { testQuietSocket(t, "tcp", "127.0.0.1:0") })
}

func testQuietSocket(t *testing.T, network, address string) {
	nettest.TestConn(t, func() (client, server net.Conn, stop func(), err error) {
		l, err := net.Listen(network, address)
		if err != nil {
			return nil, nil, nil, err
		}
		defer l.Close()
		if client, err = net.Dial(network, l.Addr().String()); err == nil {
			client, err = newQuietSocket(client)
		}
		if err == nil {
			server, err = l.Accept()
		}
		if err == nil {
			server, err = newQuietSocket(server)
		}
		return client.(*quietSocket), server, func() { client.Close(); server.Close() }, err
	})
}
