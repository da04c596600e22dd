package pgserver

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"syscall"
	"time"
)

// This file starts processes that do not outlive their parent.
//
// The tests and the demo use it for servers, which hold ports, memory and directories; a test binary that times out
// runs no cleanup. On Linux, the child gets a signal as soon as its parent exits, for whatever reason.

// waitDelay limits how long Wait copies output after the process has exited. Grandchildren that inherited the pipe
// may keep it open indefinitely.
const waitDelay = 2 * time.Second

// ChildUser is the user that a child runs as. The zero value means the parent's user.
type ChildUser struct {
	UID, GID uint32
	Set      bool
}

// Child is a started child. Its methods are safe for concurrent use.
type Child struct {
	cmd  *exec.Cmd
	done chan struct{}
	err  error // result of Wait; read only after done is closed
}

// StartChild starts cmd in a process group of its own, so that a ^C at the terminal reaches the parent alone, which
// then stops its children in the right order. When the parent dies, the child gets onParentDeath (Linux only).
// If cmd has a SysProcAttr, that decides about the process group instead.
//
// The caller sets everything else in cmd beforehand; cmd belongs to Child afterwards. A goroutine waits for the
// process, so that it never stays a zombie; it ends with the process.
func StartChild(cmd *exec.Cmd, as ChildUser, onParentDeath syscall.Signal) (*Child, error) {
	attr := cmp.Or(cmd.SysProcAttr, &syscall.SysProcAttr{Setpgid: true})
	if as.Set {
		attr.Credential = &syscall.Credential{Uid: as.UID, Gid: as.GID}
	}
	setParentDeathSignal(attr, onParentDeath)
	cmd.SysProcAttr = attr
	cmd.WaitDelay = cmp.Or(cmd.WaitDelay, waitDelay)
	p := &Child{cmd: cmd, done: make(chan struct{})}
	started := make(chan error, 1)
	go func() {
		// The kernel ties the parent-death signal to the thread that forked, not to the process. So that thread must
		// live as long as the child: it is locked to this goroutine, which waits right here.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		if err := cmd.Start(); err != nil {
			started <- err
			return
		}
		started <- nil
		p.err = cmd.Wait()
		close(p.done)
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start %s: %w", cmd.Path, err)
	}
	return p, nil
}

// PID is the process id. It may have been reused once Done is closed.
func (p *Child) PID() int { return p.cmd.Process.Pid }

// Done is closed when the process has ended and been waited for.
func (p *Child) Done() <-chan struct{} { return p.done }

// Running reports whether the process is still running.
func (p *Child) Running() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}

// Signal sends sig. It is not an error if the process has already exited.
func (p *Child) Signal(sig syscall.Signal) error {
	if !p.Running() {
		return nil
	}
	// os.Process guards against a pid that was waited for in the meantime.
	err := p.cmd.Process.Signal(sig)
	if err == nil || errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	return fmt.Errorf("send %s to process %d: %w", sig, p.PID(), err)
}

// ExitCode waits for the process to exit and returns its exit code, or -1 if a signal killed it (see Err).
func (p *Child) ExitCode() int {
	<-p.done
	return p.cmd.ProcessState.ExitCode()
}

// Err waits for the process to exit and returns the result of exec.Cmd.Wait.
func (p *Child) Err() error {
	<-p.done
	return p.err
}

// WaitTimeout waits up to d and reports whether the process has exited.
func (p *Child) WaitTimeout(d time.Duration) bool {
	select {
	case <-p.done:
		return true
	case <-time.After(d):
		return false
	}
}

// End sends sig, and SIGKILL after grace. It returns once the process has exited.
func (p *Child) End(sig syscall.Signal, grace time.Duration) error {
	if err := p.Signal(sig); err != nil {
		return err
	}
	if p.WaitTimeout(grace) {
		return nil
	}
	if err := p.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-p.done
	return nil
}
