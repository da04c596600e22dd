package pgserver_test

import (
	"fmt"
	"net"
	"slices"
	"testing"

	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

func TestReservedPortsAreOnlyForTheirServer(t *testing.T) {
	var p pgserver.Ports
	defer p.Close()
	reserved, err := p.Reserve(100)
	if err != nil {
		t.Fatal(err)
	}
	listen := func(port int) int {
		l, err := net.Listen("tcp", fmt.Sprint("127.0.0.1:", port))
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		return l.Addr().(*net.TCPAddr).Port
	}
	for _, port := range reserved {
		listen(port) // the server starts and stops
	}
	for range 3000 { // without the reservation, dozens of these would be among them
		if port := listen(0); slices.Contains(reserved, port) {
			t.Fatalf("port %d was given away", port)
		}
	}
}
