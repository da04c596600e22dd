//go:build !linux

package replication

import (
	"net"
	"time"
)

// newQuietSocket needs epoll, so it returns c unchanged.
func newQuietSocket(c net.Conn) (net.Conn, error) { return c, nil }

func sleepBriefly(d time.Duration) { time.Sleep(d) }
