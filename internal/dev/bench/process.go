package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/base/connect"
	"github.com/walrelay/walrelay/internal/command/demo/pgserver"
)

// waitTimeout bounds each wait, so that a subject that delivers nothing fails the run.
const waitTimeout = 10 * time.Minute

// waitFor polls until condition is true or fails.
func waitFor(ctx context.Context, what string, condition func() (bool, error)) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	for {
		done, err := condition()
		if err == nil && done {
			return nil
		}
		if err = errors.Join(err, connect.Sleep(ctx, 25*time.Millisecond)); err != nil {
			return fmt.Errorf("wait for %s: %w", what, err)
		}
	}
}

// usage is what one process used. Fields that could not be measured are 0.
type usage struct {
	wall, cpu    time.Duration
	brokerCPU    time.Duration // what the broker used meanwhile
	peakBytes    int64
	instructions float64
}

func (u usage) per(rows int) values {
	n := float64(rows)
	v := values{rowsPerSecond: n / u.wall.Seconds()}
	for m, x := range (values{
		cpuPerMillion: u.cpu.Seconds() * 1e6 / n, peakMiB: float64(u.peakBytes) / (1 << 20),
		instructions: u.instructions / n, brokerCPU: u.brokerCPU.Seconds(),
	}) {
		if x > 0 {
			v[m] = x
		}
	}
	return v
}

func (u usage) against(floor usage, rows int) values {
	v := u.per(rows)
	v[timesFloor] = floor.wall.Seconds() / u.wall.Seconds()
	return v
}

// collectGarbage lets a measurement begin without the garbage of the last one in the JVMs.
func (b *bench) collectGarbage(ctx context.Context) error {
	if b.embedded {
		return nil
	}
	pids := []int{b.kafka.pid}
	for _, d := range b.peers {
		pids = append(pids, d.worker.PID())
	}
	for _, pid := range pids {
		if out, err := exec.CommandContext(ctx, "jcmd", strconv.Itoa(pid), "GC.run").CombinedOutput(); err != nil {
			return fmt.Errorf("run jcmd, which is part of the JDK: %w: %s", err, lastLines(out))
		}
	}
	return nil
}

// readerCommand returns a command whose usage is about to be measured.
func (b *bench) readerCommand(ctx context.Context, args []string) *exec.Cmd {
	if args = append(strings.Fields(b.wrap), args...); b.perf {
		args = append(perfStat(), args...)
	}
	// On Linux a child's peak starts at its parent's, because they share memory until exec. See proc_pid_clear_refs(5).
	debug.FreeOSMemory()
	_ = os.WriteFile("/proc/self/clear_refs", []byte("5"), 0) // without it, small peaks are too high
	return exec.CommandContext(ctx, args[0], args[1:]...)
}

// runTimed runs a command to its end.
func (b *bench) runTimed(ctx context.Context, args ...string) (usage, error) {
	cmd, began := b.readerCommand(ctx, args), time.Now()
	out, err := cmd.CombinedOutput()
	if err != nil {
		return usage{}, fmt.Errorf("%s: %w: %s", filepath.Base(args[0]), err, lastLines(out))
	}
	u := usageOf(cmd.ProcessState, out)
	u.wall = time.Since(began)
	return u, nil
}

// runObserved runs a command for as long as observe takes. It leaves the wall time to observe.
func (b *bench) runObserved(ctx context.Context, observe observer, args ...string) (usage, error) {
	cmd := b.readerCommand(ctx, args)
	d, err := startDaemon(cmd)
	if err != nil {
		return usage{}, err
	}
	err = d.whileRunning(ctx, func(ctx context.Context) error { return observe(ctx, d.PID()) })
	if err = errors.Join(err, d.interrupt()); err != nil {
		return usage{}, err
	}
	return usageOf(cmd.ProcessState, d.output.Bytes()), nil
}

func usageOf(state *os.ProcessState, out []byte) usage {
	u := usage{cpu: state.UserTime() + state.SystemTime(), instructions: parsePerf(out)}
	u.peakBytes = int64(state.SysUsage().(*syscall.Rusage).Maxrss)
	if runtime.GOOS != "darwin" {
		u.peakBytes <<= 10
	}
	return u
}

func lastLines(out []byte) []byte { return out[max(0, len(out)-3000):] }

// perfStat counts instructions in user space, which needs no privileges.
func perfStat() []string { return []string{"perf", "stat", "-x", ";", "-e", "instructions:u", "--"} }

// canCountInstructions is false without perf, and on most virtual machines.
func canCountInstructions(ctx context.Context) bool {
	out, err := exec.CommandContext(ctx, "perf", append(perfStat()[1:], "true")...).CombinedOutput()
	return err == nil && parsePerf(out) > 0
}

// parsePerf adds up the instructions in the output of perfStat. A hybrid CPU has one line per kind of core.
func parsePerf(out []byte) (sum float64) {
	for line := range strings.Lines(string(out)) {
		fields := strings.Split(line, ";")
		n, err := strconv.ParseFloat(fields[0], 64)
		if err == nil && len(fields) > 2 && strings.Contains(fields[2], "instructions") {
			sum += n
		}
	}
	return sum
}

// daemon is a process that runs until it is stopped.
type daemon struct {
	*pgserver.Child
	name   string
	output bytes.Buffer // may be read after the exit
}

func startDaemon(cmd *exec.Cmd) (d *daemon, err error) {
	d = &daemon{name: filepath.Base(cmd.Path)}
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &d.output, &d.output, time.Second
	d.Child, err = pgserver.StartChild(cmd, pgserver.ChildUser{}, syscall.SIGKILL)
	return d, err
}

// whileRunning calls f with a context that ends if the process exits, which is an error.
func (d *daemon) whileRunning(ctx context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	result := make(chan error, 1)
	go func() { result <- f(ctx) }()
	select {
	case err := <-result:
		return err
	case <-d.Done():
		cancel()
		<-result // it can only report the cancellation
		return fmt.Errorf("%s exited early with code %d: %s", d.name, d.ExitCode(), lastLines(d.output.Bytes()))
	}
}

func (d *daemon) stop() error { return d.End(syscall.SIGTERM, 30*time.Second) }

// interrupt stops the process's whole group, as Ctrl-C does. A wrapper such as perf would not pass a signal on.
func (d *daemon) interrupt() (err error) {
	if d.Running() {
		err = syscall.Kill(-d.PID(), syscall.SIGINT)
		d.WaitTimeout(30 * time.Second)
	}
	return errors.Join(err, d.stop())
}

// observer measures a running connector.
type observer func(ctx context.Context, pid int) error

// runDaemon runs cmd for as long as observe takes.
func runDaemon(ctx context.Context, cmd *exec.Cmd, observe observer) error {
	d, err := startDaemon(cmd)
	if err != nil {
		return err
	}
	return errors.Join(d.whileRunning(ctx, func(ctx context.Context) error { return observe(ctx, d.PID()) }), d.stop())
}

// cpuOf returns the user and system time of a process, or 0 without /proc.
func cpuOf(pid int) time.Duration { return cpuIn(fmt.Sprintf("/proc/%d", pid)) }

// watchCPU returns a function that reports a process's CPU time since this call. It omits the compiler threads of a
// JVM, which are idle in one that has run for hours.
func watchCPU(pid int) func() time.Duration {
	compilersBefore, before := compilerCPU(pid), cpuOf(pid)
	return func() time.Duration {
		used := cpuOf(pid) - before
		for thread, cpu := range compilerCPU(pid) {
			used -= cpu - compilersBefore[thread]
		}
		return max(used, 0)
	}
}

// compilerCPU returns the time of each compiler thread. A JVM starts and ends them as needed.
func compilerCPU(pid int) map[string]time.Duration {
	times := map[string]time.Duration{}
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", pid)) // only a malformed pattern fails
	for _, dir := range threads {
		if strings.Contains(procField(dir+"/status", "Name"), "CompilerThre") { // the kernel cuts "C2 CompilerThread0"
			times[dir] = cpuIn(dir)
		}
	}
	return times
}

// cpuIn is cpuOf for the directory of a process or a thread.
func cpuIn(dir string) time.Duration { return timesIn(dir, ownTimes) }

// The positions of the times in /proc/PID/stat, counted from the field after the name.
const ownTimes, exitedChildrenTimes = 11, 13

// timesIn adds up the user and the system time at a position.
func timesIn(dir string, at int) time.Duration {
	text, err := os.ReadFile(dir + "/stat")
	if err != nil {
		return 0
	}
	// The name can contain anything. The times are in hundredths of a second.
	fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
	var user, system time.Duration
	if _, err := fmt.Sscan(strings.Join(fields[min(at, len(fields)):], " "), &user, &system); err != nil {
		return 0
	}
	return (user + system) * time.Second / 100
}

// watchCores returns a function that adds to v how many cores were busy since this call, and how many the hypervisor
// withheld, on average. Without /proc it adds nothing.
func watchCores() func(v values) values {
	busyBefore, stolenBefore := machineCPU()
	began := time.Now()
	return func(v values) values {
		if busy, stolen := machineCPU(); busy > busyBefore {
			v[busyCores] = (busy - busyBefore).Seconds() / time.Since(began).Seconds()
			v[stolenCores] = (stolen - stolenBefore).Seconds() / time.Since(began).Seconds()
		}
		return v
	}
}

// machineCPU returns the CPU time of all processes and interrupts, and the steal time. Both are 0 without /proc.
func machineCPU() (busy, stolen time.Duration) {
	text, err := os.ReadFile("/proc/stat")
	if err != nil {
		return 0, 0
	}
	var user, nice, system, idle, iowait, irq, softirq, steal time.Duration
	if _, err := fmt.Sscanf(string(text), "cpu %d %d %d %d %d %d %d %d",
		&user, &nice, &system, &idle, &iowait, &irq, &softirq, &steal); err != nil {
		return 0, 0
	}
	const tick = time.Second / 100
	return (user + nice + system + irq + softirq) * tick, steal * tick
}

// peakOf returns the largest resident size of a process in bytes, or 0 without /proc.
func peakOf(pid int) int64 { return procBytes(fmt.Sprintf("/proc/%d/status", pid), "VmHWM") }

func procBytes(path, name string) (kib int64) {
	if _, err := fmt.Sscan(procField(path, name), &kib); err != nil {
		return 0
	}
	return kib << 10
}

// procField returns the value of the first line "name: value", or "".
func procField(path, name string) string {
	text, err := os.ReadFile(path)
	if err != nil {
		return ""
	}
	for line := range strings.Lines(string(text)) {
		if key, value, _ := strings.Cut(line, ":"); strings.TrimSpace(key) == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

func freeAddress() (string, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", fmt.Errorf("find a free port: %w", err)
	}
	return l.Addr().String(), l.Close()
}
