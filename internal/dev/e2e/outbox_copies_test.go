package e2e

import (
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/outbox/undelivered"
)

// answers waits until a row waits as a possible copy, and answers with these flags.
func (s *eventShop) answers(id, reason, flags string) {
	s.t.Helper()
	event := s.waitsAt(id)
	if event.Reason != reason {
		s.t.Fatalf("event %s waits for the reason %s, want %s", id, event.Reason, reason)
	}
	s.command(0, "outbox skip --yes --addr "+s.admin+" --event "+event.Token+" "+flags, "may be a copy")
}

// answerCopies waits until a row of the connector p may be a copy, and gives the answer.
func answerCopies(t *testing.T, p *harness.Proc, flags ...string) {
	t.Helper()
	line := p.WaitLog(longTimeout, harness.Field("code", "event-waits"))
	wantLine(t, line, harness.Text("may be a copy"))
	token := regexp.MustCompile(`--event (\w+-\w+)`).FindStringSubmatch(line.Raw)[1]
	args := append([]string{"outbox", "skip", "--yes", "-c", p.ConfigFile, "--event", token}, flags...)
	if out, err := exec.CommandContext(t.Context(), harness.Binary(t), args...).CombinedOutput(); err != nil {
		t.Fatalf("outbox skip: %v\n%s", err, out)
	}
}

// guarded changes the file, installs the guard, and starts the connector.
func (s *eventShop) guarded(oldNew ...string) {
	s.t.Helper()
	s.config = strings.NewReplacer(oldNew...).Replace(s.config)
	s.SetUp(s.config)
	fix := harness.Start(s.t, s.config, "check", "--fix=sql")
	fix.Wait(longTimeout)
	s.PG.Exec(fix.Stdout()) // only a superuser may create event triggers
	s.command(0, "run --until-caught-up")
	s.start()
}

func TestMarkedCopiesWaitAndOneAnswerLeavesThemOut(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		s.guarded("topics: {", "dead-letter: {events: on-error}\ntopics: {")
		from := s.PG.Value("SELECT pg_current_wal_lsn()::text")
		s.emit(1, "good")
		s.emitMarked(2, "now()")
		s.emit(3, "good")
		s.emitMarked(4, "now()")
		s.waitsAt("2")
		s.running.Kill()
		s.start()
		s.command(1, "status --addr "+s.admin, "--event "+s.waitsAt("2").Token+" --send", "marked-inserts: skip")
		s.has("good", "1")
		s.answers("2", undelivered.CopyMarked, "--all")
		s.has("good", "1 3")

		s.emitMarked(5, "now()")
		s.answers("5", undelivered.CopyMarked, "--send")
		s.has("good", "1 3 5")
		s.waitsAt("")
		s.command(0, "verify --repair --table public.outbox")
		s.Kafka.CreateTopic(s.t, s.Name+".again.good", 1)
		s.command(0, "replay --dry-run --topic-prefix "+s.Name+".again --from-lsn "+from, "would deliver 3 records")
		s.has("good", "1 3 5")
	})
}

//test:extended
func TestAReplayLeavesOutWhatAnEarlierFileHasSkipped(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		from, file := s.PG.Value("SELECT pg_current_wal_lsn()::text"), s.config
		s.config = strings.Replace(file, "after: mark", "after: mark, marked-inserts: skip", 1)
		s.emitMarked(1, "now()")
		s.emit(2, "good")
		s.command(0, "run --until-caught-up")
		s.config = file
		s.Kafka.CreateTopic(s.t, s.Name+".again.good", 1)
		s.command(0, "replay --dry-run --topic-prefix "+s.Name+".again --from-lsn "+from, "would deliver 1 records")
	})
}

//test:extended
func TestANewTenantWithTheNameOfARenamedOneDoesNotWait(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		const signUp = "CREATE SCHEMA t_a; CREATE TABLE t_a.outbox (LIKE public.outbox INCLUDING ALL)"
		s.SQL(signUp)
		s.guarded("table: public.outbox, after: mark", "table: 't_*.outbox', snapshot: all")
		s.PG.Exec("INSERT INTO t_a.outbox VALUES (1, 'good')")
		s.has("good", "1")
		s.PG.Exec("ALTER SCHEMA t_a RENAME TO t_b;" + signUp)
		s.PG.Exec("INSERT INTO t_a.outbox VALUES (2, 'good')")
		s.has("good", "1 2")
	})
}

func TestAMarkedRowThatIsNoEventDoesNotWait(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		s.guarded("after: mark", "after: mark, where: {event_type: made}")
		s.PG.Exec("INSERT INTO outbox VALUES (1, 'good', 'other', 'x', now())")
		s.emit(2, "good")
		s.has("good", "2")
	})
}

//test:extended
func TestTheFirstInsertIntoAReplacementWaitsIfItMayBeACopy(t *testing.T) {
	t.Parallel()
	const (
		swap    = "ALTER TABLE outbox RENAME TO outbox_old; CREATE TABLE outbox (LIKE outbox_old INCLUDING ALL);"
		copyAll = "INSERT INTO outbox SELECT * FROM outbox_old ORDER BY id;"
		copyOld = "INSERT INTO outbox (id, aggregate_type, created_at) VALUES (1, 'good', now()), (2, 'good', now() - interval '1 hour')"
		drop    = "DROP TABLE outbox_old;"
	)
	for name, c := range map[string]struct {
		after        string
		transactions []string
		waits        bool
	}{
		"the former table has rows":   {"keep", []string{swap, copyAll}, true},
		"one of the rows is old":      {"mark", []string{swap + drop, copyOld}, true},
		"the former table is empty":   {"keep", []string{"DELETE FROM outbox;" + swap}, false},
		"the former table is gone":    {"keep", []string{swap + drop}, false},
		"marks show what is a copy":   {"mark", []string{swap}, false},
		"the migration is taken back": {"keep", []string{swap, "DROP TABLE outbox; ALTER TABLE outbox_old RENAME TO outbox"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachEventSource(t, "backlog", func(s *eventShop) {
				s.SQL("ALTER TABLE outbox ADD created_at timestamptz NOT NULL DEFAULT now()")
				s.guarded("after: mark", "snapshot: none, after: "+c.after)
				s.emit(1, "good", "good")
				s.has("good", "1 2")
				for _, sql := range c.transactions {
					s.PG.Exec(sql)
				}
				s.emit(3, "good")
				if c.waits {
					s.waitsAt("1")
					s.running.Kill()
					s.PG.Exec("DROP TABLE IF EXISTS outbox_old")
					s.start()
					s.answers("1", undelivered.CopyReplacement, "")
					s.answers("3", undelivered.CopyReplacement, "--send") // it might be a further batch
				}
				s.emit(4, "good")
				s.has("good", "1 2 3 4")
			})
		})
	}
}

//test:extended
func TestTheCopiesOfAMigrationWaitIfAllTablesArePublished(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		s.PG.Exec("CREATE PUBLICATION everything FOR ALL TABLES")
		s.config = strings.NewReplacer("after: mark", "snapshot: none",
			"tables: []", "tables: []\n  publication: everything\n  publication-mode: existing").Replace(s.config)
		s.command(0, "run --until-caught-up")
		s.emit(1, "good")
		s.PG.Exec(`ALTER TABLE outbox RENAME TO outbox_old; CREATE TABLE outbox (LIKE outbox_old INCLUDING ALL);
			INSERT INTO outbox SELECT * FROM outbox_old; DROP TABLE outbox_old`)
		s.emit(2, "good")
		s.start()
		s.answers("1", undelivered.CopyReplacement, "")
		s.answers("2", undelivered.CopyReplacement, "--send")
		s.has("good", "1 2")
	})
}

//test:extended
func TestRowsInAPartitionOfTheirTransactionWaitBesideADefaultPartition(t *testing.T) {
	t.Parallel()
	const (
		create = "CREATE TABLE outbox_low PARTITION OF outbox FOR VALUES FROM (0) TO (100);"
		detach = "ALTER TABLE outbox DETACH PARTITION outbox_rest;"
		move   = "INSERT INTO outbox SELECT * FROM outbox_rest ORDER BY id; DELETE FROM outbox_rest;"
		attach = "ALTER TABLE outbox ATTACH PARTITION outbox_rest DEFAULT;"
		known  = `CREATE TEMP TABLE moved (LIKE outbox) ON COMMIT DROP;
			WITH d AS (DELETE FROM outbox_rest RETURNING *) INSERT INTO moved SELECT * FROM d;` +
			create + "INSERT INTO outbox SELECT * FROM moved"
	)
	for name, c := range map[string]struct {
		migration string
		waits     bool
	}{
		"detached":       {detach + create + move + attach, true},
		"in a savepoint": {"BEGIN;" + detach + "COMMIT; BEGIN; SAVEPOINT s;" + create + "RELEASE s;" + move + attach + "COMMIT", true},
		"a known move":   {known, false},
		"made in time":   {"DELETE FROM outbox;" + create, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachEventSource(t, "backlog", func(s *eventShop) {
				s.SQL(`DROP TABLE outbox; CREATE TABLE outbox (id int PRIMARY KEY, aggregate_type text,
					event_type text DEFAULT 'made', payload text) PARTITION BY RANGE (id);
					CREATE TABLE outbox_rest PARTITION OF outbox DEFAULT`)
				s.guarded("after: mark", "snapshot: none")
				s.emit(1, "good", "good")
				s.has("good", "1 2")
				s.PG.Exec(c.migration)
				s.emit(3, "good")
				if c.waits {
					s.answers("1", undelivered.CopyPartition, "")
				}
				s.has("good", "1 2 3")
			})
		})
	}
}
