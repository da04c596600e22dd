package testhook

import (
	"errors"
	"fmt"
	"os"
	"syscall"
)

// This file lets a test hold back the catalog polls of a running connector, so that it need not race them.
//
// Both sides lock one file. A poll has a shared lock while it runs, and the test takes an exclusive one. The poll at
// the start of a session is never held.

// PollHoldEnv is the environment variable that names the PollHold.
const PollHoldEnv = "WALRELAY_TEST_POLL_HOLD"

// PollHold is the path of the lock. It is empty in production, and then holds nothing.
type PollHold string

// Begin reports whether a poll may run now. If so, the caller must call end after the poll.
func (f PollHold) Begin() (end func(), ok bool, err error) {
	if f == "" {
		return func() {}, true, nil
	}
	end, err = f.lock(syscall.LOCK_SH | syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return nil, false, nil
	}
	return end, err == nil, err
}

// Hold waits for the running poll, and prevents further ones until release is called.
func (f PollHold) Hold() (release func(), err error) { return f.lock(syscall.LOCK_EX) }

func (f PollHold) lock(how int) (unlock func(), err error) {
	file, err := os.OpenFile(string(f), os.O_CREATE|os.O_RDONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open the file of %s: %w", PollHoldEnv, err)
	}
	if err := syscall.Flock(int(file.Fd()), how); err != nil {
		return nil, errors.Join(fmt.Errorf("lock the file of %s: %w", PollHoldEnv, err), file.Close())
	}
	return func() { file.Close() }, nil // nothing was written, and the lock ends even if Close fails
}
