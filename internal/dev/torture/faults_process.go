package main

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/base/testhook"
	"github.com/walrelay/walrelay/internal/dev/torture/oracle"
)

// patience limits the wait for a fault to take effect. One that takes longer is not counted.
const patience = 8 * time.Second

func processFaults() []fault {
	return []fault{
		{name: "kill", weight: 12, do: kill, early: true},
		{name: "kill-at-step", weight: 5, do: killAtStep, fits: streams},
		{name: "kill-after-backlog", weight: 8, do: killAfterBacklog, fits: makesPasses},
		{name: "terminate", weight: 3, do: terminate},
		{name: "freeze", weight: 6, do: freeze},
		{name: "freeze-and-takeover", weight: 3, do: takeover, fits: streams},
		{name: "reload", weight: 3, do: reload},
		{name: "wrong-file-reload", weight: 2, do: reloadWrongFile},
		{name: "wrong-file-start", weight: 2, do: startWithWrongFile, fits: streams},
		{name: "snapshot-request", weight: 4, do: requestSnapshot, fits: streams},
		{name: "snapshot-paused", weight: 1, do: pauseSnapshot, fits: streams},
		{name: "table-deselected", weight: 1, do: deselect, fits: some(replaceable)},
	}
}

// target returns the leader, or else any instance. It returns nil if the world has failed.
func (w *world) target() *instance {
	if leader, _, _ := w.leader(); leader != nil {
		return leader
	}
	if w.replenish(); len(w.fleet) == 0 {
		return nil
	}
	return w.fleet[0]
}

func kill(w *world, d dice) bool {
	in := w.target()
	struck := in != nil && w.kill(in)
	w.write(d.between(0, 3))
	return struck
}

// killAtStep has an instance kill itself between two effects of a delivery.
func killAtStep(w *world, d dice) bool {
	steps := testhook.Steps
	if w.outbox != nil && w.outbox.pending != "" {
		steps = testhook.AllSteps
	}
	w.killAll()
	w.write(2)
	if d.chance(50) && w.delivered != 0 { // so that the batch has snapshot rows
		requestSnapshot(w, d)
	}
	in := w.startUntilStep(testhook.Step(d.between(1, steps)), d.between(1, 3))
	w.poll(patience, func() bool { return !in.Running() })
	return !w.kill(in)
}

// makesPasses reports whether a small backlog is read through copies of the slot.
func makesPasses(p *plan) bool {
	catchUp, _ := p.section("source")["catch-up"].(section)
	return p.catchesUp && !p.fromStandby && catchUp["readers"] != 0
}

// killAfterBacklog has an instance kill itself between a catch-up pass and the next session.
func killAfterBacklog(w *world, d dice) bool {
	w.killAll()
	in := w.startUntilStep(pick(d, testhook.BacklogClosed, testhook.RestartMoved), 1)
	w.poll(patience, func() bool {
		// A pass begins only while the instance streams, and at a commit that enough flushed WAL follows.
		if in.status().Phase == "streaming" {
			w.sql("BEGIN; " + w.transfer(d) + "; COMMIT; " + padWAL(300))
		}
		return !in.Running()
	})
	return !w.kill(in)
}

// startUntilStep starts an instance that kills itself when it reaches step for the nth time.
func (w *world) startUntilStep(step testhook.Step, n int) *instance {
	w.mayExit = func(in *instance) bool { return in.ExitCode() == -1 }
	return w.start([]string{testhook.KillEnv + "=" + testhook.KillSpec(step, n)})
}

func terminate(w *world, _ dice) bool {
	in := w.target()
	if in == nil {
		return false
	}
	// The code is 1 if the batch cannot be delivered in time, as after an earlier fault.
	w.mayExit = func(other *instance) bool { return other == in && (in.ExitCode() == 0 || in.ExitCode() == 1) }
	w.must(in.Signal(syscall.SIGTERM))
	return w.await("the exit after SIGTERM", func() bool { return !in.Running() })
}

// pause stops an instance with SIGSTOP while f runs.
func (w *world) pause(in *instance, f func()) bool {
	in.paused = true
	w.must(in.Signal(syscall.SIGSTOP))
	f()
	w.must(in.Signal(syscall.SIGCONT))
	in.paused = false
	return in.Running()
}

func freeze(w *world, d dice) bool {
	in := w.target()
	return in != nil && w.pause(in, func() { w.linger(d, 1500*time.Millisecond) })
}

// takeover wakes the old leader after another one has delivered. It must not get its batch through.
func takeover(w *world, d dice) (struck bool) {
	old := w.target()
	if old == nil {
		return false
	}
	var rival *instance
	w.pause(old, func() {
		rival = w.start(nil, "--takeover")
		lsn := w.lsn("pg_current_wal_insert_lsn")
		w.write(2)
		struck = w.poll(patience, func() bool { return w.passed(lsn) })
	})
	w.linger(d, time.Second)
	w.kill(rival)
	return struck
}

// hangUp sends SIGHUP to every instance, and reports whether all of them logged this result.
func (w *world) hangUp(result string) bool {
	all := w.ready() != nil
	for _, in := range slices.Clone(w.fleet) {
		answers := func() int { return in.logged(logmsg.Reloaded) + in.logged(logmsg.ReloadRejected) }
		before, wanted := answers(), in.logged(result)
		w.must(in.Signal(syscall.SIGHUP))
		w.await("the result of SIGHUP", func() bool { return answers() > before || !in.Running() })
		all = all && in.logged(result) > wanted
	}
	return all
}

func reload(w *world, d dice) bool {
	w.drawPacing(d)
	w.writeConfig()
	return w.hangUp(logmsg.Reloaded)
}

// spoilConfig writes a file with a mistake.
func (w *world) spoilConfig(d dice) {
	switch {
	case d.chance(25):
		w.replaceConfig([]byte("name: [\n"))
	case d.chance(25) || w.polling:
		w.set("source.tabels", []string{"app.*"})
		w.writeConfig()
		w.set("source.tabels", nil)
	default:
		columns := w.section("source", "columns")
		columns["app.accounts"] = section{"exclude": []string{"emial"}}
		w.writeConfig()
		delete(columns, "app.accounts")
	}
}

func reloadWrongFile(w *world, d dice) bool {
	if w.get("on-fenced", "") == "exit" { // an instance that is started meanwhile reads the file
		w.mayExit = refused
	}
	w.spoilConfig(d)
	rejected := w.hangUp(logmsg.ReloadRejected)
	w.writeConfig()
	return w.hangUp(logmsg.Reloaded) && rejected // until then, no instance is ready
}

func refused(in *instance) bool { return in.ExitCode() == 2 || in.ExitCode() == 4 }

// startWithWrongFile must lose nothing, whether or not the start is refused.
func startWithWrongFile(w *world, d dice) bool {
	w.killAll()
	w.write(3)
	if d.chance(50) {
		w.spoilConfig(d)
	} else { // a valid file, which would end the capture of every table
		tables := w.section("source")["tables"]
		w.set("source.tables", []string{"ap.*", "!app.salaries"})
		w.writeConfig()
		w.set("source.tables", tables)
	}
	defer w.writeConfig()
	w.mayExit = refused
	in := w.start(nil)
	lsn := w.lsn("pg_current_wal_insert_lsn")
	w.sql(w.transfer(d))
	w.await("a refusal", func() bool { return !in.Running() || w.passed(lsn) })
	w.kill(in)
	return true
}

// requestSnapshot does not wait for the read, so the next fault meets it.
func requestSnapshot(w *world, d dice) bool {
	t := pick(d, w.tables...)
	if w.signals && d.chance(70) {
		w.allow(t, oracle.RequestedRead)
		w.sql(fmt.Sprintf(`INSERT INTO app.signals VALUES (nextval('oracle.stamps'), 'execute-snapshot',
			json_build_object('data-collections', ARRAY['app."%s"']))`, t.name))
		return true
	}
	switch {
	case t.Whole || d.chance(40):
	case d.chance(50):
		return w.requestRead(t, "--where", "id % 2 = 0")
	case t.Skipped == "":
		return w.requestRead(t, "--replace")
	}
	return w.requestRead(t)
}

// requestRead reports whether the command succeeded. One that fails may have written its request, too.
func (w *world) requestRead(t *table, flags ...string) bool {
	if slices.Contains(flags, "--replace") {
		w.allow(t, oracle.Replace)
	} else {
		w.allow(t, oracle.RequestedRead)
	}
	code, text := w.command(append([]string{"snapshot", "--table", t.Name}, flags...)...)
	if code != 0 {
		w.note("%s", strings.TrimSpace(text))
	}
	return code == 0
}

// pauseSnapshot pauses a read that waits for a transaction, and resumes it after a kill.
func pauseSnapshot(w *world, d dice) (struck bool) {
	t := pick(d, w.tables[1:]...)
	w.during(t.insert(d, 0, 3), func() {
		if w.requestRead(t) {
			code, _ := w.command("snapshot", "--pause", "--table", t.Name)
			struck = code == 0
		}
	})
	if struck {
		kill(w, d)
		w.catchUp()
		// It is refused if the read was over before the connector saw the pause.
		w.await("the read to be resumed", func() bool {
			code, _ := w.command("snapshot", "--resume", "--table", t.Name)
			return code == 0 || code == 4
		})
	}
	return struck
}

// deselect excludes a table for a while.
func deselect(w *world, d dice) bool {
	t, selected := w.victim(d, replaceable), w.section("source")["tables"].([]string)
	w.gap(t)
	w.set("source.tables", append(slices.Clone(selected), "!"+t.Name))
	w.writeConfig()
	struck := w.hangUp(logmsg.Reloaded)
	w.write(4)
	w.catchUp()
	w.set("source.tables", selected)
	w.writeConfig()
	if !w.hangUp(logmsg.Reloaded) {
		w.killAll()
	}
	// Without snapshots, the user has chosen to begin again from here.
	if w.adopt(t); t.Unread {
		w.replace(t)
	}
	return struck
}
