package e2e

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

// releasedBank is a bank as a release sets it up: the files of its init, and only the rights that its check prints.
type releasedBank struct {
	*bank
	old, current string // the binaries
}

func newReleasedBank(t *testing.T, release string) *releasedBank {
	return &releasedBank{newBank(t), harness.ReleaseBinary(t, release), harness.Binary(t)}
}

// startReleasedBank lets a release deliver two payments for each account, with one connector for each job.
func startReleasedBank(t *testing.T, release string, edits []string, jobs ...string) *releasedBank {
	b := newReleasedBank(t, release)
	for _, job := range jobs {
		b.setUp(job, bankFiles[job], edits)
	}
	b.pay(2)
	for _, job := range jobs {
		b.catchUpWith(b.old, bankFiles[job])
	}
	return b
}

// setUp takes a connector from init through its first run.
func (b *releasedBank) setUp(job, file string, edits []string) {
	b.t.Helper()
	b.prepare(job, file, edits)
	b.catchUpWith(b.old, file)
}

// prepare writes a connector's file, and runs the scripts of check.
func (b *releasedBank) prepare(job, file string, edits []string) {
	b.t.Helper()
	text := b.initFile(b.old, job, file, edits)
	for edit := range slices.Chunk(edits, 2) {
		if !strings.Contains(text, edit[1]) {
			b.t.Fatalf("the file of init lacks %q:\n%s", edit[0], text)
		}
	}
	b.KafkaScript(b.shWith(b.old, 3, "walrelay check --fix=kafka -c "+file))
	b.SQL(b.shWith(b.old, 3, "walrelay check --fix=sql -c "+file))
}

func (b *releasedBank) catchUpWith(binary, file string) {
	b.t.Helper()
	b.shWith(binary, 0, "walrelay run --until-caught-up -c "+file)
}

func (b *releasedBank) accountsTopic() string { return b.Name + "-tables.public.accounts" }

// payments returns the numbers of each account's payments so far, such as "1 2 3".
func (b *releasedBank) payments() string {
	return b.PG.Value("SELECT string_agg(i::text, ' ' ORDER BY i) FROM accounts, generate_series(1, n) i WHERE id = 1")
}

// histories returns the values of n that the topic has for each account, in order. A delete is "deleted".
func (b *releasedBank) histories() map[string][]string {
	b.t.Helper()
	histories := map[string][]string{}
	for _, r := range b.Kafka.Committed(b.t, b.accountsTopic()) {
		if r.Value == nil {
			continue // the tombstone after a delete
		}
		var key struct{ ID int }
		var value struct{ After *struct{ N int } }
		b.must(json.Unmarshal(r.Key, &key))
		b.must(json.Unmarshal(r.Value, &value))
		id, n := strconv.Itoa(key.ID), "deleted"
		if value.After != nil {
			n = strconv.Itoa(value.After.N)
		}
		histories[id] = append(histories[id], n)
	}
	return histories
}

// wantAccounts requires that the last record of each account is its row.
func (b *releasedBank) wantAccounts() {
	b.t.Helper()
	got, want := map[string]string{}, map[string]string{}
	for id, history := range b.histories() {
		if last := history[len(history)-1]; last != "deleted" {
			got[id] = last
		}
	}
	for _, row := range b.PG.Query("SELECT id, n FROM accounts") {
		want[row[0]] = row[1]
	}
	if !maps.Equal(got, want) {
		b.t.Fatalf("the topic has the accounts %v, want %v", got, want)
	}
}

// payUntil keeps paying until an instance has logged a message.
func (b *releasedBank) payUntil(p *harness.Proc, message string) {
	b.t.Helper()
	harness.WaitFor(b.t, fmt.Sprintf("the log to say %q", message), longTimeout, func() (bool, error) {
		b.pay(1)
		return slices.ContainsFunc(p.Lines(), func(l harness.Line) bool { return l.Message() == message }), nil
	})
}

func TestBothConnectorsOfAReleaseAreUpgradedOneAtATime(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release090), upgradeBothConnectors)
}

func upgradeBothConnectors(t *testing.T, release string) {
	b := startReleasedBank(t, release, nil, "events", "tables")
	b.PG.Exec("ALTER ROLE " + b.Role + " CONNECTION LIMIT -1") // the limit is for one instance
	files := []string{"shop-events.yaml", "shop.yaml"}
	leaders := map[string]*harness.Proc{}
	for _, file := range files {
		leaders[file] = harness.StartProgram(t, b.old, b.read(file))
		b.payUntil(leaders[file], logmsg.Streaming)
	}
	for _, file := range files {
		next := harness.Start(t, b.read(file))
		b.payUntil(next, logmsg.SlotStandby)
		leaders[file].Term()
		b.payUntil(next, logmsg.Streaming)
		if code := leaders[file].Wait(longTimeout); code != 0 {
			t.Errorf("the release exits with %d", code)
		}
		leaders[file] = next
	}
	b.pay(1)
	b.sh(0, "walrelay check"+bothFiles)
	payments := b.payments()
	b.wantEvents(payments)
	b.Kafka.WaitCommitted(t, b.accountsTopic(), 100+bankAccounts*len(strings.Fields(payments)))

	// A stop and another run send whatever the upgrade has caused.
	for _, leader := range leaders {
		leader.Term()
		leader.Wait(longTimeout)
	}
	b.catchUp()
	b.wantEvents(payments)
	b.wantAccounts()
	for id, history := range b.histories() {
		if got := strings.Join(history, " "); got != "0" && got != "0 "+payments {
			t.Errorf("account %s has the records %s, want its first read and each payment once", id, got)
		}
	}
	for _, file := range files {
		b.warns(file, "")
	}
}
