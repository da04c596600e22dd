package e2e

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
)

// eventShop is a connector with the least rights. Another team creates its topics, and "good" exists.
type eventShop struct {
	*harness.World
	t       *testing.T
	source  string // of the events: stream, backlog, messages or polling
	config  string
	running *harness.Proc
	admin   string
	release string // the commit that runs the instances and commands, or "" for this build
}

func eachEventSource(t *testing.T, sources string, test func(*eventShop)) {
	eachEventSourceOf(t, "", sources, test)
}

// eachEventSourceOf is eachEventSource for a connector that a release runs.
func eachEventSourceOf(t *testing.T, release, sources string, test func(*eventShop)) {
	for source := range strings.FieldsSeq(sources) {
		t.Run(source, func(t *testing.T) {
			t.Parallel()
			s := &eventShop{World: harness.Restricted(t), t: t, source: source, release: release}
			s.SQL(`CREATE TABLE outbox (id int PRIMARY KEY, aggregate_type text, event_type text DEFAULT 'made',
				payload text, published_at timestamptz)`)
			mode, entry := "tables: []", "table: public.outbox, after: mark"
			switch source {
			case "polling":
				mode = "mode: polling"
			case "messages":
				entry = "message-prefix: outbox"
			}
			s.config = s.Config(fmt.Sprintf("  %s\ntopics: {create: false, partitions: 1}\n"+
				"outbox: [{%s, topic: '{prefix}.{aggregate_type}'}]", mode, entry))
			s.SetUp(s.config)
			s.Kafka.CreateTopic(t, s.Name+".good", 1, "max.message.bytes", "2000")
			if source != "backlog" {
				s.command(0, "run --until-caught-up")
			}
			test(s)
		})
	}
}

func (s *eventShop) command(code int, line string, texts ...string) {
	s.t.Helper()
	p := harness.StartProgram(s.t, binaryOf(s.t, s.release), s.config, strings.Fields(line)...)
	if got := p.Wait(longTimeout); got != code {
		s.t.Fatalf("%s: exit code %d, want %d\n%s%s", line, got, code, p.Stdout(), p.Stderr())
	}
	s.contains(p.Stdout()+p.Stderr(), texts...)
}

func (s *eventShop) contains(output string, texts ...string) {
	s.t.Helper()
	for _, text := range texts {
		if !strings.Contains(output, text) {
			s.t.Fatalf("%q is missing in:\n%s", text, output)
		}
	}
}

// emit commits one event for each topic, with ids from first on. "large" is an event that is too large for "good".
func (s *eventShop) emit(first int, topics ...string) {
	for i, topic := range topics {
		size := 1
		if topic == "large" {
			topic, size = "good", 3000
		}
		sql := "INSERT INTO outbox (id, aggregate_type, payload) VALUES (%d, '%s', repeat('x', %d))"
		if s.source == "messages" {
			sql = `SELECT pg_logical_emit_message(true, 'outbox', json_build_object('event_id', '%d',
				'event_type', 'made', 'aggregate_type', '%s', 'payload', repeat('x', %d))::text)`
		}
		s.PG.Exec(fmt.Sprintf(sql, first+i, topic, size))
	}
}

func (s *eventShop) start() {
	s.running = harness.StartProgram(s.t, binaryOf(s.t, s.release), s.config)
	s.admin = s.running.Admin().Addr
}

func (s *eventShop) get(path string) string {
	s.t.Helper()
	_, body := s.running.Admin().Get(path)
	return body
}

// waitsAt returns once the status names an event, or none for "".
func (s *eventShop) waitsAt(id string) (event undelivered.WaitingEvent) {
	s.t.Helper()
	harness.WaitFor(s.t, fmt.Sprintf("the waiting event to be %q", id), longTimeout, func() (bool, error) {
		var status struct {
			Event undelivered.WaitingEvent `json:"waiting_event"`
		}
		err := json.Unmarshal([]byte(s.get("/status")), &status)
		event = status.Event
		switch {
		case id == "" || event.Token == "":
			return id == event.Token, err
		case undelivered.IsCopy(event.Reason): // its token names only the transaction, but the log has the id
			return slices.ContainsFunc(s.running.Lines(), func(l harness.Line) bool {
				return l.Field("token") == event.Token && l.Field("event") == id
			}), err
		}
		return event.Is(event.Outbox, id), err
	})
	return event
}

// has requires that a topic gets the events with these ids, and no others.
func (s *eventShop) has(topic, ids string) {
	s.t.Helper()
	s.Kafka.WaitCommitted(s.t, s.Name+"."+topic, len(strings.Fields(ids)))
	var got []string
	for _, r := range s.Kafka.Committed(s.t, s.Name+"."+topic) {
		got = append(got, string(r.Key))
	}
	if strings.Join(got, " ") != ids {
		s.t.Fatalf("topic %s has the events %v, want %s", topic, got, ids)
	}
}

func TestAnEventWaitsUntilItsRemedyIsApplied(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream backlog messages polling", func(s *eventShop) {
		applyRemedy := func() {
			status := harness.Start(s.t, s.config, "status", "--addr", s.admin)
			status.Wait(longTimeout)
			s.contains(status.Stdout(), "blocked by an event for ", "  kafka-")
			s.KafkaScript(regexp.MustCompile(`(?m)^ +(kafka-\w+\.sh .*)`).FindStringSubmatch(status.Stdout())[1])
		}
		s.emit(1, "good", "late", "good", "large", "late", "good")
		if s.source == "backlog" || s.source == "polling" {
			s.command(3, "check", `event "2" of public.outbox`, `event "4" of public.outbox`)
		}
		s.start()
		s.waitsAt("2")
		s.running.Kill()
		s.start()
		event := s.waitsAt("2")
		s.has("good", "1")
		s.contains(s.get("/metrics"), `walrelay_event_wal_limit_seconds{outbox=`)
		s.command(1, "status --addr "+s.admin, s.Name+".late", "--event "+event.Token)
		applyRemedy()
		s.waitsAt("4")
		s.has("good", "1 3")
		applyRemedy()
		s.waitsAt("")
		s.has("good", "1 3 4 6")
		s.has("late", "2 5")
		s.has("dead-letter", "")
	})
}

func TestOnlyTheSkippedEventsBecomeDeadLetters(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream backlog polling", func(s *eventShop) {
		s.emit(1, "not valid", "good", "not valid", "good", "nor this", "good")
		s.start()
		first := s.waitsAt("1")
		for _, path := range []string{"/status", "/page/state", "/metrics", "/readyz", "/healthz"} {
			if body := s.get(path); strings.Contains(body, "not valid") {
				s.t.Errorf("without a token, %s shows a value of the row: %s", path, body)
			}
		}
		s.command(2, "outbox skip --addr "+s.admin, "event (hidden)", "not confirmed")
		s.command(2, "outbox skip --event 1", "is no token")
		s.running.Term()
		if code := s.running.Wait(longTimeout); code != 0 {
			s.t.Fatalf("a stop during the wait has the exit code %d", code)
		}
		s.command(0, "outbox skip --yes --event "+first.Token)
		s.start()
		s.waitsAt("3")
		s.has("dead-letter", "1")
		skip := "outbox skip --yes --addr " + s.admin
		s.command(1, skip+" --event "+first.Token, "another event waits")
		s.command(0, skip+" --all", "event (hidden)")
		s.waitsAt("")
		s.has("good", "2 4 6")
		s.command(1, skip, "no event waits")
		s.emit(7, "not valid")
		s.waitsAt("7")
		s.has("dead-letter", "1 3 5")
	})
}

// Only a rejected batch shows that Write is missing, and the error does not name the event.
func TestAnEventWaitsForTheRightToWrite(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream polling", func(s *eventShop) {
		s.Kafka.CreateTopic(s.t, s.Name+".denied", 1)
		admin := kadm.NewClient(s.Kafka.Client(s.t))
		acl := kadm.NewACLs().Deny("User:" + s.Name).DenyHosts("*").ResourcePatternType(kadm.ACLPatternLiteral).
			Topics(s.Name + ".denied").Operations(kadm.OpWrite)
		if _, err := admin.CreateACLs(s.t.Context(), acl); err != nil {
			s.t.Fatal(err)
		}
		s.emit(1, "good", "denied", "denied")
		s.start()
		s.contains(s.waitsAt("2").Text, s.Name+".denied", "needs the ACLs")
		s.has("good", "1")
		if _, err := admin.DeleteACLs(s.t.Context(), acl); err != nil {
			s.t.Fatal(err)
		}
		s.waitsAt("")
		s.has("denied", "2 3")
		s.has("dead-letter", "")
	})
}
