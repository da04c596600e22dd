package relay

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"
)

// sim is one world while it runs, inside a synctest bubble.
//
// The connector's goroutines are real. Each of their calls to a server waits as a step. The scheduler runs one step,
// and waits until all goroutines are blocked again. So no select ever has a choice, and only the seed decides.
type sim struct {
	with map[string]bool // the settings
	r    *rand.Rand      // only the scheduler's goroutine may use it

	options simOptions
	db      *simDatabase
	kafka   *simKafka
	process *simProcess
	*simSession
	simOracle

	aside map[string]bool // by simTable.id

	mu      sync.Mutex // for the fields below
	steps   []*simStep
	traced  bool
	trace   []string
	failure *simFailure
}

// simStep is something that may happen next.
type simStep struct {
	order int // goroutines may add steps concurrently; this sorts them
	run   func()
}

// The orders of steps. A job has the order of its session's last one, plus one.
const (
	orderMonitor = iota
	orderRequests
	orderDelivery
	orderReader
	orderJobs
)

// simFailure is a broken rule.
type simFailure struct{ rule, text string }

func newSim(with map[string]bool, traced bool) *sim {
	s := &sim{
		with: with, r: rand.New(rand.NewPCG(0, 0)), traced: traced, aside: map[string]bool{},
		db: newSimDatabase(with["keyless"], with[withDefaults]), simOracle: newSimOracle(),
	}
	s.kafka, s.options = newSimKafka(), s.newOptions()
	for _, t := range s.db.all() {
		s.chooseCompaction(t.id, t)
		s.chooseCompaction(t.id+"2", t)
	}
	return s
}

// later adds a step.
func (s *sim) later(order int, run func()) *simStep {
	s.mu.Lock()
	defer s.mu.Unlock()
	step := &simStep{order, run}
	at := len(s.steps)
	for at > 0 && s.steps[at-1].order > order {
		at--
	}
	s.steps = slices.Insert(s.steps, at, step)
	return step
}

type orderKey struct{}

// await blocks a goroutine of the connector until the scheduler chooses it. The scheduler's own calls pass at once.
func (s *sim) await(ctx context.Context) error {
	order, background := ctx.Value(orderKey{}).(int)
	if !background {
		return nil
	}
	chosen := make(chan struct{})
	step := s.later(order, func() { close(chosen) })
	select {
	case <-chosen:
	case <-ctx.Done():
		s.mu.Lock()
		defer s.mu.Unlock()
		s.steps = slices.DeleteFunc(s.steps, func(other *simStep) bool { return other == step })
	}
	return ctx.Err()
}

// work lets n things happen.
func (s *sim) work(n int) {
	for range n {
		s.step()
	}
}

// step lets the server send, or runs a waiting step, or begins a poll. Then a millisecond passes.
func (s *sim) step() {
	pause := time.Millisecond
	switch n, sends := s.r.IntN(100), s.stream.behind(); {
	case n < 30 && sends:
		s.stream.send(1 + s.r.IntN(3))
	case n < 92 && len(s.steps) > 0:
		i := s.r.IntN(len(s.steps))
		step := s.steps[i]
		s.steps = slices.Delete(s.steps, i, i+1)
		step.run()
	case n < 85 && sends:
		s.stream.send(1 + s.r.IntN(3))
	case n%2 == 0 && s.nextRequest < int64(len(s.kafka.requests)):
		s.loadRequests()
	case n%3 > 0 && !s.polling:
		s.poll()
	case len(s.steps) == 0:
		pause = 100 * time.Millisecond
	}
	s.pass(pause)
}

// pass lets time pass, and restarts a session that has ended.
func (s *sim) pass(d time.Duration) {
	s.synchronize()
	time.Sleep(d)
	synctest.Wait()
	if s.failure != nil {
		panic(s.failure)
	}
	if s.hasEnded() {
		s.handleEnd()
	}
}

// synchronize orders a goroutine that a timer has woken after what the scheduler did before it slept. synctest.Wait
// gives only the opposite order. Both sides call it; later does the same.
func (s *sim) synchronize() {
	s.mu.Lock()
	defer s.mu.Unlock()
}

// fail records a broken rule, on any goroutine. The world ends after the current step.
func (s *sim) fail(format string, args ...any) {
	s.logf("FAILED")
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure == nil {
		s.failure = &simFailure{format, fmt.Sprintf(format, args...)}
	}
}

// must ends the world at once if there is an error.
func (s *sim) must(err error) {
	if err != nil {
		s.fail("%v", err)
		panic(s.failure)
	}
}

// failOnPanic makes a panic of the connector a failure too, so that its world is shrunk.
func (s *sim) failOnPanic(r any) {
	if r != nil && r != any(s.failure) {
		s.fail("panic: %v\n%s", r, debug.Stack())
	}
}

func (s *sim) logf(format string, args ...any) {
	if !s.traced {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.failure == nil {
		s.trace = append(s.trace, time.Now().Format("04:05.000 ")+fmt.Sprintf(format, args...))
	}
}

// Write takes a line of the connector's log.
func (s *sim) Write(line []byte) (int, error) {
	if *traceLog {
		s.logf("    %s", bytes.TrimSpace(line))
	}
	s.noteUnconfirmed(line)
	return len(line), nil
}

// report returns the failure and the end of the trace.
func (s *sim) report() string {
	if s.failure == nil {
		return "the world has failed once, but not again: something does not follow the seed"
	}
	return s.failure.text + "\n" + strings.Join(s.trace[max(0, len(s.trace)-*traceLines):], "\n")
}
