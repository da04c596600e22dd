package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
)

// newReleasedScenario creates a scenario that a release runs, until its upgrade.
func newReleasedScenario(t *testing.T, release string) *scenario {
	c := newScenario(t)
	c.release = release
	c.set(yamlMap{"defaults": 2})
	return c
}

// upgrade lets this build run the later instances and commands.
func (c *scenario) upgrade() { c.release = "" }

// wantStored requires that dismiss lists exactly these warnings, each as its id and its table.
func (c *scenario) wantStored(want ...string) {
	c.t.Helper()
	code, out, stderr := c.command("dismiss", "-o", "json")
	var listed struct{ Warnings []tablestate.Stored }
	if err := json.Unmarshal([]byte(out), &listed); code != 0 || err != nil {
		c.t.Fatalf("dismiss: exit code %d, error %v:\n%s%s", code, err, out, stderr)
	}
	var got []string
	for _, w := range listed.Warnings {
		got = append(got, strings.TrimSpace(string(w.ID)+" "+w.Table))
	}
	if slices.Sort(got); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		c.t.Fatalf("the stored warnings are %q, want %q:\n%s", got, want, out)
	}
}

// leaveWarnings causes warnings about two tables and an outbox, and one that belongs to no table. It returns them.
func (c *scenario) leaveWarnings() []string {
	c.pg.Exec(`CREATE TABLE docs (id int PRIMARY KEY, v int, body text); ALTER TABLE docs ALTER body SET STORAGE EXTERNAL;
		INSERT INTO docs VALUES (1, 0, repeat('x', 4000));
		CREATE TABLE large (id int PRIMARY KEY, n int); INSERT INTO large SELECT g, g FROM generate_series(1, 20) g;
		CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_id text DEFAULT 'a', aggregate_seq bigserial,
			payload jsonb DEFAULT '{}', created_at timestamptz DEFAULT now(), published_at timestamptz)`)
	c.set(yamlMap{
		"source":   yamlMap{"skip": []string{"delete"}},
		"snapshot": yamlMap{"mode": "initial", "reread-limit": 10},
		"format":   yamlMap{"types": "debezium"}, // which has no truncate record
		"outbox": []yamlMap{
			{"table": "public.outbox", "topic": c.name + ".events", "after": "mark", "marked-inserts": "skip"},
			{"message-prefix": "outbox", "topic": c.name + ".messages"},
		},
	})
	c.catchUp()
	c.pg.Exec("INSERT INTO outbox DEFAULT VALUES")
	c.catchUp()
	c.waitSlotReleased()
	c.pg.CleanupSlots()
	c.pg.Exec("INSERT INTO outbox DEFAULT VALUES; DELETE FROM outbox WHERE id = 2; INSERT INTO outbox DEFAULT VALUES")
	c.expectOutput("recover --yes", 0)
	c.catchUp()
	c.pg.Exec(`UPDATE docs SET v = 1; DELETE FROM docs; INSERT INTO outbox (published_at) VALUES (now())`)
	c.catchUp()
	c.pg.Exec("TRUNCATE docs; ALTER TABLE large ALTER n TYPE bigint USING n * 2; ANALYZE large")
	c.catchUp()
	left := []string{
		"marked-inserts-skipped public.outbox", "recovery-loss", "recovery-loss public.outbox",
		"repair-pending public.large", "rows-not-whole public.docs", "truncate-not-sent public.docs",
	}
	c.wantStored(left...)
	return left
}

//test:extended
func TestADismissalCanEndOnlyTheLossesThatBelongToNoTable(t *testing.T) {
	t.Parallel()
	c := newScenario(t)
	all := c.leaveWarnings()
	c.start()
	c.expectCommand(0, "logical messages", "dismiss", "recovery-loss", "--table", "", "--yes")
	c.stop()
	c.catchUp()
	c.wantStored(slices.DeleteFunc(all, func(w string) bool { return w == "recovery-loss" })...)
}

// A stopped connector applies a request at its next start, which may come after the upgrade.
//
//test:extended
func TestTheWarningsOfAReleaseStayAndItsDismissalsAreApplied(t *testing.T) {
	t.Parallel()
	eachRelease(t, []string{release0110}, dismissAcrossUpgrade)
}

func dismissAcrossUpgrade(t *testing.T, release string) {
	for name, way := range map[string]struct {
		commands []string
		left     []string // nil for all
	}{
		"no request": {},
		"by table": {
			[]string{"snapshot --dismiss --table public.docs --table public.outbox", "recover --dismiss"},
			[]string{"repair-pending public.large"},
		},
		"by id": {
			[]string{"dismiss recovery-loss --yes", "dismiss rows-not-whole --yes", "dismiss repair-pending --yes"},
			[]string{"marked-inserts-skipped public.outbox", "truncate-not-sent public.docs"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := newReleasedScenario(t, release)
			all := c.leaveWarnings()
			if way.left == nil {
				saveSample(t, c.kafka, c.checkpointTopic(), release, "warnings")
				way.left = all
			}
			for _, command := range way.commands {
				c.expectOutput(command, 0)
			}
			c.upgrade()
			c.wantStored(all...)
			c.catchUp()
			c.wantStored(way.left...)
		})
	}
}

//test:extended
func TestAnIncidentOfAReleaseStaysUntilItsDismissalIsApplied(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release0110), keepIncidentAcrossUpgrade)
}

func keepIncidentAcrossUpgrade(t *testing.T, release string) {
	for _, state := range []string{"stored", "dismissal pending", "dismissed"} {
		t.Run(state, func(t *testing.T) {
			t.Parallel()
			c := lostKafkaIn(newReleasedScenario(t, release), "mark", nil)
			c.deleteTopic(c.events)
			c.deliver(1)
			c.expectOutput("dismiss", 0, "event-topic-deleted")
			want := "event-topic-deleted"
			if state != "stored" {
				c.expectOutput("dismiss event-topic-deleted --yes", 0)
				want = "no warning is stored"
			}
			if state == "dismissed" {
				c.catchUp()
			}
			c.upgrade()
			c.deliver(1)
			c.wantEvents(3, 4)
			c.wantAllMarked()
			c.expectOutput("dismiss", 0, want)
		})
	}
}

// The command needs a streaming connector, so this one is frozen while the request is written.
//
//test:extended
func TestEventsThatAReleaseWasAskedToGiveUpAreGivenUpAfterTheUpgrade(t *testing.T) {
	t.Parallel()
	eachRelease(t, []string{release0110}, func(t *testing.T, release string) {
		eachEventSourceOf(t, release, "stream", func(s *eventShop) {
			s.useDeadLetters()
			s.emit(1, "late", "good")
			s.start()
			s.shows("dead letters: 1", true)
			s.PG.WaitValue("1", "SELECT count(*) FROM outbox WHERE published_at IS NULL")
			s.running.Pause()
			asking := harness.StartProgram(s.t, binaryOf(s.t, release), s.config, "outbox", "dismiss", "--yes")
			harness.WaitFor(s.t, "the request", longTimeout, func() (bool, error) {
				records := s.Kafka.Consume(s.t, "_walrelay."+s.Name, kgo.ReadUncommitted())
				return slices.ContainsFunc(records, func(r *kgo.Record) bool {
					return strings.Contains(string(r.Value), `"dismiss-events"`)
				}), nil
			})
			asking.Kill()
			s.running.Kill()
			s.PG.WaitValue("1", "SELECT count(*) FROM outbox WHERE published_at IS NULL")

			s.release = ""
			s.start()
			s.PG.WaitValue("0", "SELECT count(*) FROM outbox WHERE published_at IS NULL")
			s.shows("undelivered", false)
			s.command(0, "dismiss", "no warning is stored")
		})
	})
}

//test:extended
func TestTheReceiptsOfAReleasePreventARepeat(t *testing.T) {
	t.Parallel()
	eachRelease(t, releasesSince(release0100), func(t *testing.T, release string) {
		eachEventSourceOf(t, release, "messages", func(s *eventShop) {
			s.useDeadLetters()
			s.emit(1, "first", "second", "third")
			s.command(0, "run --until-caught-up")
			// The topics come one by one. Retention removes each event, so only its receipt prevents a repeat.
			topics := []string{"first", "second", "third"}
			for i, topic := range topics {
				s.Kafka.CreateTopic(s.t, s.Name+"."+topic, 1)
				s.start()
				waitStreaming(s.running)
				harness.StartProgram(s.t, binaryOf(s.t, s.release), s.config, "verify", "--repair").Wait(longTimeout)
				s.has(topic, fmt.Sprint(i+1))
				s.running.Term()
				s.running.Wait(longTimeout)
				s.expire(topic)
				for _, earlier := range topics[:i] {
					s.has(earlier, "")
				}
				s.release = ""
			}
			s.command(0, "verify")
		})
	})
}
