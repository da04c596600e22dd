package replication

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// quietSocket is a connection that the runtime's poller watches only while a call waits for it.
//
// The poller wakes a thread for each packet on an ordinary connection, even if nobody reads. SO_RCVLOWAT is no remedy:
// Unix-domain sockets ignore it, and it makes TCP acknowledge at once. So the poller gets an epoll instance for each
// direction instead, and the socket is added to it for each wait. See epoll(7) on nesting.
type quietSocket struct {
	local, remote net.Addr
	socket        rawFile // not in the poller
	in, out       rawFile // the epoll instances; they hold the deadlines
}

// rawFile is a descriptor that cannot be closed and reused in the middle of a system call.
type rawFile struct {
	file *os.File
	raw  syscall.RawConn
}

// open takes ownership of fd, which a system call returned with err.
func (f *rawFile) open(fd int, err error, polled bool) error {
	if err != nil {
		return err
	}
	// NewFile adds a descriptor to the poller only if it is non-blocking at that moment.
	if err := unix.SetNonblock(fd, polled); err != nil {
		return errors.Join(err, unix.Close(fd))
	}
	f.file = os.NewFile(uintptr(fd), "socket")
	f.raw, err = f.file.SyscallConn()
	return cmp.Or(err, unix.SetNonblock(fd, true))
}

// newQuietSocket replaces a socket with a quietSocket, which keeps its options. Other connections are unchanged.
func newQuietSocket(c net.Conn) (net.Conn, error) {
	original, ok := c.(syscall.Conn)
	if !ok {
		return c, nil
	}
	defer c.Close()
	raw, err := original.SyscallConn()
	if err != nil {
		return nil, err
	}
	s := &quietSocket{local: c.LocalAddr(), remote: c.RemoteAddr()}
	controlErr := raw.Control(func(fd uintptr) {
		dup, dupErr := unix.FcntlInt(fd, unix.F_DUPFD_CLOEXEC, 0)
		err = s.socket.open(dup, dupErr, false)
	})
	for _, f := range []*rawFile{&s.in, &s.out} {
		fd, createErr := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
		err = cmp.Or(controlErr, err, f.open(fd, createErr, true))
	}
	if err != nil {
		_ = s.Close() // fails for those that were not opened
		return nil, s.wrap("dial", err)
	}
	return s, nil
}

// retry repeats a non-blocking call on the socket until it does not return EAGAIN. In between it waits for event.
func (s *quietSocket) retry(epoll rawFile, event uint32, call func(fd int) error) error {
	var result error
	added := false
	waitErr := epoll.raw.Read(func(ep uintptr) (done bool) {
		done = true
		if err := s.socket.raw.Control(func(fd uintptr) {
			if result = call(int(fd)); errors.Is(result, unix.EAGAIN) {
				// The socket is still there after a spurious wake-up or a timeout.
				result = unix.EpollCtl(int(ep), unix.EPOLL_CTL_ADD, int(fd), &unix.EpollEvent{Events: event})
				added = result == nil || errors.Is(result, unix.EEXIST)
				done = !added
			} else if added {
				result = cmp.Or(result, unix.EpollCtl(int(ep), unix.EPOLL_CTL_DEL, int(fd), nil))
			}
		}); err != nil {
			result = net.ErrClosed
		}
		return done
	})
	if waitErr != nil && !errors.Is(waitErr, os.ErrDeadlineExceeded) {
		return fmt.Errorf("%w: %w", net.ErrClosed, waitErr)
	}
	return cmp.Or(waitErr, result)
}

func (s *quietSocket) Read(p []byte) (n int, err error) {
	err = s.retry(s.in, unix.EPOLLIN, func(fd int) (err error) {
		n, err = unix.Read(fd, p)
		return err
	})
	if err == nil && n == 0 && len(p) > 0 {
		return 0, io.EOF
	}
	return max(n, 0), s.wrap("read", err)
}

func (s *quietSocket) Write(p []byte) (written int, err error) {
	err = s.retry(s.out, unix.EPOLLOUT, func(fd int) error {
		for written < len(p) {
			n, err := unix.SendmsgN(fd, p[written:], nil, nil, unix.MSG_NOSIGNAL)
			if err != nil {
				return err
			}
			written += n
		}
		return nil
	})
	return written, s.wrap("write", err)
}

func (s *quietSocket) wrap(op string, err error) error {
	if err == nil {
		return nil
	}
	return &net.OpError{Op: op, Net: s.remote.Network(), Source: s.local, Addr: s.remote, Err: err}
}

// Close also ends the calls that wait.
func (s *quietSocket) Close() error {
	return s.wrap("close", cmp.Or(s.in.file.Close(), s.out.file.Close(), s.socket.file.Close()))
}

// LocalAddr implements net.Conn.
func (s *quietSocket) LocalAddr() net.Addr { return s.local }

// RemoteAddr implements net.Conn.
func (s *quietSocket) RemoteAddr() net.Addr { return s.remote }

// SetReadDeadline implements net.Conn.
func (s *quietSocket) SetReadDeadline(t time.Time) error {
	return s.wrap("set", s.in.file.SetReadDeadline(t))
}

// SetWriteDeadline implements net.Conn. An epoll instance is readable when its socket is writable.
func (s *quietSocket) SetWriteDeadline(t time.Time) error {
	return s.wrap("set", s.out.file.SetReadDeadline(t))
}

// SetDeadline implements net.Conn.
func (s *quietSocket) SetDeadline(t time.Time) error {
	return cmp.Or(s.SetReadDeadline(t), s.SetWriteDeadline(t))
}

// sleepBriefly is for less than the millisecond that the runtime's timers take.
func sleepBriefly(d time.Duration) {
	_ = unix.Nanosleep(new(unix.NsecToTimespec(int64(d))), nil) // a signal only ends it early
}
