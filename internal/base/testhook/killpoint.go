package testhook

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
)

// This file lets a test kill the process at a numbered step of a delivery.
//
// An external SIGKILL arrives at a random moment. The critical windows, such as between the broker's commit and our
// handling of it, last microseconds and are rarely hit. So the code marks them, and the process kills itself the
// n-th time it reaches one.
//
// Unless a step is armed, which never happens in production, KillAt costs one atomic load and a branch.

// KillEnv is the environment variable whose value main passes to ArmKill.
const KillEnv = "WALRELAY_TEST_KILL_AT"

// Step is a moment in the delivery of one batch.
type Step int

// The steps, in delivery order. There is one between any two externally visible effects, so together they cover
// every state that a restart can find.
const (
	BatchFilled     Step = iota + 1 // the batch is complete, no Kafka transaction is open
	Begun                           // the transaction was begun, nothing is produced
	FirstProduced                   // the first record was handed to the client
	RecordsAcked                    // every record is acknowledged, the checkpoint is not
	CheckpointAcked                 // the checkpoint record is acknowledged, EndTxn was not sent
	Committed                       // EndTxn returned, but this is not recorded yet
	Confirmed                       // the LSN was confirmed to PostgreSQL

	// Steps of marking or deleting outbox rows, which runs concurrently with the next delivery.
	Marking // the rows are known to be delivered, the statement was not sent
	Marked  // the statement is committed, but this is not recorded yet

	// Steps between a backlog and the next session.
	BacklogClosed // the stream is closed, the slot's restart_lsn is before the backlog
	RestartMoved  // restart_lsn has moved, the slot is free

	// Steps of a recovery, before the delivery of its checkpoint.
	SlotsDropped // the unusable slots are gone, the publications may be missing
	SlotCreated  // the new slot exists
)

// The delivery steps are 1 to Steps. The marking steps follow, up to AllSteps.
const (
	Steps    = int(Confirmed)
	AllSteps = int(Marked)
	lastStep = int(SlotCreated)
)

// String returns the step's name.
func (s Step) String() string {
	names := [...]string{"batch filled", "begun", "first record produced", "records acknowledged",
		"checkpoint acknowledged", "committed", "confirmed", "marking", "marked", "backlog closed", "restart moved",
		"slots dropped", "slot created"}
	if s < 1 || int(s) > len(names) {
		return "step " + strconv.Itoa(int(s))
	}
	return names[s-1]
}

// KillSpec returns the value of KillEnv that kills the process the n-th time it reaches s, counting from 1.
func KillSpec(s Step, n int) string { return fmt.Sprintf("%d:%d", int(s), n) }

// point is an armed step. left counts down to the kill.
type point struct {
	step Step
	left atomic.Int64
	kill func()
}

// armed is nil except in tests. It is global on purpose: the whole process is killed, and a parameter would add a
// test concern to the signatures of relay and producer.
var armed atomic.Pointer[point]

// ArmKill reads a spec "<step>:<n>" and makes the process end itself by SIGKILL when it
// passes that step for the n-th time; deferred calls do not run, nothing is
// flushed. An empty spec arms nothing. Call it once, from main, before the relay starts.
func ArmKill(spec string) error {
	p, err := parse(spec)
	if err != nil || p == nil {
		return err
	}
	p.kill = killSelf
	armed.Store(p)
	return nil
}

// KillAt marks that the process passes step.
func KillAt(step Step) {
	if p := armed.Load(); p != nil {
		p.pass(step)
	}
}

// KillArmed reports whether step is armed. Callers use it to separate effects that normally happen together.
func KillArmed(step Step) bool {
	p := armed.Load()
	return p != nil && p.step == step
}

func (p *point) pass(step Step) {
	if step == p.step && p.left.Add(-1) == 0 {
		p.kill()
	}
}

func parse(spec string) (*point, error) {
	if spec == "" {
		return nil, nil
	}
	head, tail, ok := strings.Cut(spec, ":")
	step, errStep := strconv.Atoi(head)
	n, errN := strconv.ParseInt(tail, 10, 64)
	if !ok || errStep != nil || errN != nil || step < 1 || step > lastStep || n < 1 {
		return nil,
			fmt.Errorf("parse %s %q: want <step>:<n> with a step from 1 to %d and n from 1, for example 5:3", KillEnv, spec,
				lastStep)
	}
	p := &point{step: Step(step)}
	p.left.Store(n)
	return p, nil
}

// killSelf does not return: the signal cannot be caught, and the empty select keeps
// this goroutine from taking another step until it arrives.
func killSelf() {
	_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	select {}
}
