package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// rollout is connector "one" as a release sets it up: the file of its init, its script with the guard, and its ACLs.
type rollout struct {
	senders
	old     string
	written int // the orders, and the events
}

func startRollout(t *testing.T, release string) *rollout {
	r := &rollout{senders: startSenders(t), old: harness.ReleaseBinary(t, release), written: 1}
	r.shOld(3, r.initCommand("--name one"))
	file := strings.NewReplacer("after: keep", "after: mark",
		"\nkafka:\n", "\nkafka:\n  sasl: {mechanism: plain, username: one, password: w}\n",
	).Replace(r.sh(0, "cat c.yaml", "defaults: 2"))
	r.write("one.yaml", file+"\nadmin: {listen: '127.0.0.1:0'}\n")
	r.pg.Exec(r.shOld(3, "walrelay check -c one.yaml --fix=sql --new-tables=function --guard"))
	r.grantACLs(r.shOld(3, "walrelay check -c one.yaml --fix=kafka"))
	r.shOld(0, "walrelay run --until-caught-up -c one.yaml")
	return r
}

// shOld is sh with the release's binary.
func (r *rollout) shOld(code int, script string, texts ...string) string {
	r.t.Helper()
	return r.shWith(r.old, code, script, texts...)
}

func (r *rollout) start(binary, name string) *harness.Proc {
	return harness.StartProgram(r.t, binary, nil, "run", "-c", filepath.Join(r.dir, name+".yaml"))
}

// order commits ten orders with their events.
func (r *rollout) order() {
	for range 10 {
		r.written++
		r.pg.Exec(fmt.Sprintf(`INSERT INTO orders VALUES (%[1]d, 'n%[1]d.');
			INSERT INTO outbox VALUES (%[1]d, 'order', '1', '["n%[1]d."]')`, r.written))
	}
}

func (r *rollout) waitMarked() {
	r.pg.WaitValue(fmt.Sprint(r.written), "SELECT count(published_at) FROM outbox")
}

// handOver starts a standby, and ends the leader between writes. It returns the new leader.
func (r *rollout) handOver(endLeader func(), binary string) *harness.Proc {
	next := r.start(binary, "one")
	next.WaitLog(longTimeout, exactMessage(logmsg.SlotStandby))
	r.order()
	endLeader()
	r.order()
	waitStreaming(next)
	r.order()
	r.waitMarked()
	return next
}

// wantEachOnce checks that no record is lost or repeated, and that the events are in order.
func (r *rollout) wantEachOnce() {
	r.t.Helper()
	var want []string
	for id := 2; id <= r.written; id++ {
		want = append(want, fmt.Sprintf("n%d.", id))
	}
	notes := func(topic string) []string {
		return regexp.MustCompile(`n\d+\.`).FindAllString(r.sh(0, "walrelay tail -c one.yaml -n 1000 -o json "+topic), -1)
	}
	if got := notes("outbox.event.order"); !slices.Equal(got, want) {
		r.t.Errorf("the events are %v, want %v", got, want)
	}
	slices.Sort(want)
	if got := slices.Sorted(slices.Values(notes("one.public.orders"))); !slices.Equal(got, want) {
		r.t.Errorf("the orders are %v, want %v", got, want)
	}
}

// monitoredNames returns an instance's metrics with their types, and the keys of its JSON.
func (r *rollout) monitoredNames(p *harness.Proc) []string {
	_, metrics := p.Admin().Get("/metrics")
	names := regexp.MustCompile(`TYPE walrelay_.*`).FindAllString(metrics, -1)
	for _, route := range []string{"/status", "/readyz"} {
		_, body := p.Admin().Get(route)
		var fields map[string]any
		r.must(json.Unmarshal([]byte(body), &fields))
		for key := range fields {
			names = append(names, route+" "+key)
		}
	}
	return names
}

func (u *newUser) waitReadiness(p *harness.Proc, code int, text string) {
	u.t.Helper()
	harness.WaitFor(u.t, fmt.Sprintf("/readyz to return %d %s", code, text), longTimeout, func() (bool, error) {
		got, body := p.Admin().Get("/readyz")
		return got == code && strings.Contains(body, text), nil
	})
}

// wantOnlyFirst requires that the topics have only the first orders and events, and that no later row is marked.
func (r *rollout) wantOnlyFirst(written int) {
	r.t.Helper()
	earlier := *r
	earlier.written = written
	earlier.wantEachOnce()
	if marked := r.pg.Value("SELECT count(published_at) FROM outbox"); marked != fmt.Sprint(written) {
		r.t.Errorf("%s rows are marked, want %d", marked, written)
	}
}

// finish stops the leader, and checks the topics.
func (r *rollout) finish(leader *harness.Proc) {
	r.t.Helper()
	leader.Term()
	leader.Wait(longTimeout)
	r.run(0, "one") // ends any read that an upgrade has caused
	r.sh(0, "walrelay verify -c one.yaml", "public.orders: equal")
	r.wantEachOnce()
}

// waitRefusesCheckpoint waits until an instance of the release has met the checkpoint of this build, and is not ready.
func (u *newUser) waitRefusesCheckpoint(p *harness.Proc) {
	u.t.Helper()
	wantLine(u.t, p.WaitLog(longTimeout, harness.Field("reason", "kafka")), harness.Text("run the release that wrote it"))
	u.waitReadiness(p, http.StatusServiceUnavailable, "phase retrying")
}

func TestARollingUpgradeRepeatsNothing(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release080), func(t *testing.T, release string) { rollOut(t, startRollout(t, release)) })
}

func rollOut(t *testing.T, r *rollout) {
	leader := r.start(r.old, "one")
	r.order()
	r.waitMarked()
	promised := r.monitoredNames(leader)
	r.sh(0, "walrelay check -c one.yaml; walrelay status --addr "+leader.Admin().URL())

	leader = r.handOver(leader.Term, harness.Binary(t))
	r.waitReadiness(leader, http.StatusOK, "")
	harness.WaitFor(t, "the release's metrics and keys", longTimeout, func() (bool, error) {
		names := r.monitoredNames(leader)
		promised = slices.DeleteFunc(promised, func(name string) bool { return slices.Contains(names, name) })
		t.Logf("missing: %q", promised)
		return len(promised) == 0, nil
	})
	r.pg.Exec(r.sh(0, "walrelay check -c one.yaml --fix=sql --guard || [ $? = 3 ]"))
	r.finish(r.handOver(leader.Kill, harness.Binary(t)))
}

func TestStatusShowsTheWarningsOfTheLastRelease(t *testing.T) {
	t.Parallel()
	c := newReleasedScenario(t, harness.LastRelease)
	c.leaveWarnings()
	c.set(yamlMap{"admin": yamlMap{"listen": "127.0.0.1:0"}}).start()
	c.upgrade()
	addr := c.proc.Admin().URL()
	harness.WaitFor(t, "the warnings", longTimeout, func() (bool, error) {
		_, out, _ := c.command("status", "--addr", addr)
		return strings.Contains(out, "dismiss") && strings.Contains(out, "public.docs"), nil
	})
}

func TestAReleaseDoesNotStartAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release080), func(t *testing.T, release string) {
		r := startRollout(t, release)
		r.order()
		r.run(0, "one")
		delivered := r.written
		r.order()

		r.waitRefusesCheckpoint(r.start(r.old, "one"))
		r.wantOnlyFirst(delivered)

		leader := r.start(harness.Binary(t), "one") // the release keeps trying
		r.waitMarked()
		r.finish(leader)
	})
}

//test:extended
func TestAStandbyOfAReleaseDoesNotTakeOverAfterAnUpgrade(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release080), func(t *testing.T, release string) {
		r := startRollout(t, release)
		leader := r.start(r.old, "one")
		waitStreaming(leader)
		standby := r.start(r.old, "one")
		standby.WaitLog(longTimeout, exactMessage(logmsg.SlotStandby))
		standby.Pause() // so it loses the race for the slot, and learns of the upgrade only when the slot is free
		leader = r.handOver(leader.Term, harness.Binary(t))
		leader.Kill()
		r.pg.WaitValue("f", "SELECT active FROM pg_replication_slots WHERE slot_name = 'walrelay_one'")
		delivered := r.written
		r.order()

		standby.Resume()
		r.waitRefusesCheckpoint(standby)
		r.wantOnlyFirst(delivered)

		leader = r.start(harness.Binary(t), "one") // the release keeps trying
		r.waitMarked()
		r.finish(r.handOver(leader.Term, harness.Binary(t)))
		if slices.ContainsFunc(standby.Lines(), func(l harness.Line) bool { return l.Message() == logmsg.Streaming }) {
			t.Error("the release has streamed")
		}
	})
}

// A connector that polls stores no position, so nothing refuses the release.
func TestTheLastReleasePollsBesideAndAfterThisBuild(t *testing.T) {
	t.Parallel()
	layout := healthyLayouts(harness.LastRelease)["polling"]
	a := newReleasedApp(t, harness.LastRelease, layout)
	a.setUp(layout.job, appFile, layout.edits)
	a.PG.Exec("ALTER ROLE " + a.Role + " CONNECTION LIMIT -1") // the limit is for one instance
	old, upgraded := harness.StartProgram(t, a.old, a.read(appFile)), harness.Start(t, a.read(appFile))
	for _, p := range []*harness.Proc{old, upgraded} {
		p.WaitLog(longTimeout, exactMessage(logmsg.PollingStarted))
	}
	for _, p := range []*harness.Proc{old, upgraded} {
		a.emit(10)
		a.PG.WaitValue("0", "SELECT count(*) FROM outbox WHERE published_at IS NULL")
		p.Term()
		p.Wait(longTimeout)
	}
	a.emit(10)
	a.catchUpWith(a.old, appFile)
	for i, payload := range a.waitEvents() {
		if payload != fmt.Sprint(i+1) {
			t.Fatalf("event %d has the payload %s", i+1, payload)
		}
	}
}

// removedOnPurpose lists what the changelog's upgrade steps replace.
var removedOnPurpose = []string{
	"snapshot --dismiss", "recover --dismiss", "outbox dismiss", "checkpoint set --accept-source", "replay --in-place",
}

func TestEachCommandAndFlagOfTheLastReleaseRemains(t *testing.T) {
	t.Parallel()
	old := harness.ReleaseBinary(t, harness.LastRelease)
	// offered returns the subcommands and flags that a shell would complete. A required flag comes with either prefix.
	offered := func(binary string, command []string) (names []string) {
		for _, prefix := range []string{"", "-"} {
			out, err := exec.Command(binary, slices.Concat([]string{"__complete"}, command, []string{prefix})...).Output()
			if err != nil {
				t.Fatal(err)
			}
			for line := range strings.Lines(string(out)) {
				if name, _, described := strings.Cut(line, "\t"); described {
					names = append(names, name)
				}
			}
		}
		return names
	}
	compared := 0
	for queue := [][]string{nil}; len(queue) > 0; queue = queue[1:] {
		current := offered(harness.Binary(t), queue[0])
		for _, name := range offered(old, queue[0]) {
			form := append(slices.Clone(queue[0]), name)
			if slices.Contains(removedOnPurpose, strings.Join(form, " ")) {
				continue
			}
			compared++
			if !slices.Contains(current, name) {
				t.Errorf("walrelay %v lacks %s", queue[0], name)
			}
			if name != "help" && !strings.HasPrefix(name, "-") {
				queue = append(queue, form)
			}
		}
	}
	if compared < 200 {
		t.Errorf("the release offers only %d commands and flags", compared)
	}
}
