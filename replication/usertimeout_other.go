//go:build !linux

package replication

import (
	"syscall"
	"time"
)

const hasUserTimeout = false

func limitUnacknowledged(string, syscall.RawConn, time.Duration) error { return nil }
