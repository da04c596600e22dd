package e2e

import (
	"regexp"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestEventsAndMarksKeepTheirColumnsThroughMigrations(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream polling", func(s *eventShop) {
		const unmarked = "SELECT count(*) FROM outbox WHERE sent IS NULL"
		s.emit(1, "good")
		s.SQL(`ALTER TABLE outbox RENAME id TO n; ALTER TABLE outbox RENAME aggregate_type TO kind;
			ALTER TABLE outbox RENAME published_at TO sent; ALTER TABLE outbox ADD aggregate_id text DEFAULT 'another key';
			INSERT INTO outbox (n, kind, payload) VALUES (2, 'good', 'x')`)
		s.command(0, "check")
		s.start()
		s.PG.WaitValue("0", unmarked)
		s.SQL(`ALTER TABLE outbox RENAME payload TO data; ALTER TABLE outbox RENAME n TO m;
			INSERT INTO outbox (m, kind, data) VALUES (3, 'good', 'x')`)
		s.PG.WaitValue("0", unmarked)
		s.has("good", "1 2 3")
		if s.source == "stream" {
			s.command(0, "verify", "equal")
		}
		s.SQL("GRANT DELETE ON outbox TO PUBLIC")
		s.command(0, "outbox clean --older-than 0s", "3 rows deleted")

		s.SQL("ALTER TABLE outbox DROP data, ADD body text; INSERT INTO outbox (m, kind, body) VALUES (4, 'good', 'x')")
		s.waitsAt("4")
		s.running.Kill()
		s.start()
		s.contains(s.waitsAt("4").Text, "columns: {payload: body}")
		s.running.Kill()
		s.config = strings.Replace(s.config, "after: mark", "after: mark, columns: {payload: body}", 1)
		s.start()
		s.PG.WaitValue("0", unmarked)
		s.has("good", "1 2 3 4")
	})
}

//test:extended
func TestABacklogContinuesAfterItsKeyIsRenamed(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		s.config = strings.Replace(s.config, "after: mark", "after: keep", 1)
		s.emit(1, "good", "good", "late", "good")
		s.start()
		s.waitsAt("3")
		s.has("good", "1 2")
		s.SQL("ALTER TABLE outbox RENAME id TO n; ALTER TABLE outbox RENAME published_at TO sent")
		s.Kafka.CreateTopic(s.t, s.Name+".late", 1)
		s.has("good", "1 2 4")
	})
}

func TestAReplacedOutboxIsPublishedByItsMigration(t *testing.T) {
	t.Parallel()
	u, name, records, fix := startWithScript(t)
	const (
		run     = "walrelay run -c c.yaml --until-caught-up"
		replace = `ALTER TABLE outbox RENAME TO old; CREATE TABLE outbox (LIKE old INCLUDING ALL);
			INSERT INTO outbox TABLE old; DROP TABLE old;`
		event = "INSERT INTO outbox VALUES (2, 'order', '1', '{}'); DELETE FROM outbox WHERE id = 2"
	)
	const entry = "outbox: [{table: public.outbox, topic: '{prefix}.e', after: mark}]\n"
	u.configure(name, ", tables: [public.orders]", "", entry+withoutGuard)
	fix()
	u.sh(0, run)
	u.write("m.sql", replace)
	try := "walrelay check -c c.yaml --migration m.sql --migration-timeout 1m --migration-dsn '" + u.pg.DSN() + "'"
	line := regexp.MustCompile(`and the table: (ALTER PUBLICATION .*;)`).FindStringSubmatch(u.sh(3, try, "not publish"))
	u.pg.Exec(replace + line[1])
	u.pg.Exec(event)
	u.configure(name, ", tables: [public.orders]", "", entry)
	fix()
	u.sh(0, run)
	if out := u.sh(0, try); strings.Contains(out, "does not publish") {
		t.Errorf("check asks for a line that the guard makes needless: %s", out)
	}
	u.pg.Exec(replace)
	u.pg.Exec(event)
	u.sh(0, run)
	if got := records("e"); got != 3 {
		t.Errorf("got %d events, want one from each table", got)
	}
}

func TestAnOutboxStaysPublished(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "stream", func(s *eventShop) {
		shows := func(path, text string) {
			harness.WaitFor(s.t, path+" to have "+text, longTimeout, func() (bool, error) {
				return strings.Contains(s.get(path), text), nil
			})
		}
		const event = "INSERT INTO second (id, aggregate_type, payload) VALUES (N, 'good', 'x'); DELETE FROM second"
		emit := func(id string) { s.SQL(strings.Replace(event, "(N", "("+id, 1)) }
		s.SQL("CREATE TABLE second (LIKE outbox INCLUDING ALL)")
		older := s.config
		newer := strings.Replace(older, "outbox: [", "outbox: [{table: public.second, topic: '{prefix}.good'}, ", 1)
		s.config = newer
		s.start()
		shows("/readyz", "public.second is not captured")
		s.running.Kill()

		s.SetUp(newer)
		s.config = older
		s.command(0, "run --until-caught-up", "published like an outbox")
		emit("1")
		s.config = newer
		s.start()
		s.has("good", "1")
		if harness.DefaultMajor(s.t) < 15 { // it has no row filters
			return
		}
		s.PG.Exec("ALTER PUBLICATION walrelay_" + s.Name + "_insert SET TABLE outbox, second WHERE (id > 0)")
		shows("/readyz", "public.second misses events")
		s.running.Kill()
		s.start()
		s.running.WaitLog(longTimeout, harness.Message(logmsg.Streaming))
		emit("2")
		s.has("good", "1 2")
	})
}

// A checkpoint holds only so many unmarked rows, so the read cannot end while the marks fail.
//
//test:extended
func TestAKeyThatIsRenamedDuringTheReadRepeatsNoEvent(t *testing.T) {
	t.Parallel()
	eachEventSource(t, "backlog", func(s *eventShop) {
		s.config += "\nsnapshot: {chunk-rows: 100}\n"
		s.SQL(`INSERT INTO outbox (id, aggregate_type, payload) SELECT generate_series(1, 3000), 'good', 'x';
			ALTER TABLE outbox ADD CONSTRAINT held CHECK (published_at IS NULL)`)
		s.start()
		s.Kafka.WaitCommitted(s.t, s.Name+".good", 1000)
		s.SQL("ALTER TABLE outbox RENAME id TO n; ALTER TABLE outbox DROP CONSTRAINT held")
		s.PG.WaitValue("0", "SELECT count(*) FROM outbox WHERE published_at IS NULL")
		s.contains(s.running.Stderr(), "was renamed")
		s.has("good", s.PG.Value("SELECT string_agg(n::text, ' ' ORDER BY n) FROM outbox"))
	})
}
