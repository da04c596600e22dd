package pgserver

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"syscall"
)

// Ports keeps the ports of a server while it starts or is stopped. Otherwise the kernel could give them to the next
// program that asks for any port. The zero value is ready for use.
//
// Each port is bound to a socket that does not listen. Linux lets a server with SO_REUSEADDR bind it too. Other systems
// do not, so there the ports are only free at the time of Reserve.
type Ports struct{ sockets []*os.File }

// Reserve returns n different free ports on 127.0.0.1.
func (p *Ports) Reserve(n int) ([]int, error) {
	ports := make([]int, n)
	for i := range ports {
		var err error
		if ports[i], err = p.bind(); err != nil {
			return nil, fmt.Errorf("find a free port: %w", err)
		}
	}
	if runtime.GOOS != "linux" {
		return ports, p.Close()
	}
	return ports, nil
}

func (p *Ports) bind() (int, error) {
	syscall.ForkLock.RLock() // no child may inherit the socket
	fd, err := syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM, 0)
	if err == nil {
		syscall.CloseOnExec(fd)
	}
	syscall.ForkLock.RUnlock()
	if err != nil {
		return 0, err
	}
	p.sockets = append(p.sockets, os.NewFile(uintptr(fd), "reserved port"))
	if err := syscall.SetsockoptInt(fd, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		return 0, err
	}
	if err := syscall.Bind(fd, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		return 0, err
	}
	bound, err := syscall.Getsockname(fd)
	if err != nil {
		return 0, err
	}
	return bound.(*syscall.SockaddrInet4).Port, nil
}

// Close releases all ports. It may be called twice.
func (p *Ports) Close() (err error) {
	for _, socket := range p.sockets {
		err = errors.Join(err, socket.Close())
	}
	p.sockets = nil
	return err
}
