package replication

import (
	"strings"
	"syscall"
	"time"
)

// hasUserTimeout reports whether the kernel closes a connection whose packets are not
// acknowledged for tcpUserTimeout. Without it that takes up to a quarter of an hour, and
// keepalives do not help, since none are sent while data is unacknowledged.
const hasUserTimeout = true

// optionUserTimeout is TCP_USER_TIMEOUT, which package syscall does not have.
const optionUserTimeout = 0x12

// limitUnacknowledged is for a net.Dialer's Control.
func limitUnacknowledged(network string, c syscall.RawConn, timeout time.Duration) error {
	if !strings.HasPrefix(network, "tcp") {
		return nil
	}
	var serr error
	err := c.Control(func(fd uintptr) {
		serr = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, optionUserTimeout, int(timeout.Milliseconds()))
	})
	if err != nil {
		return err
	}
	return serr
}
