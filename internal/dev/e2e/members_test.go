package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/internal/base/logmsg"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

const (
	membersRead   = logmsg.TableReread
	membersUnread = logmsg.TableRereadDisabled
	membersEvents = logmsg.OutboxEventsMissed
)

// membersFixture is a fixture for tables that others take out of the publication, replace or rewrite.
type membersFixture struct{ *snapshotFixture }

func newMembersFixture(t *testing.T, sql string, options ...harness.PGOption) *membersFixture {
	t.Helper()
	return &membersFixture{newSnapshotFixture(t, sql, options...)}
}

// loggedValues returns a field's value from each log line with the given message and table.
func (b *membersFixture) loggedValues(p *harness.Proc, message, table, field string) (list []string) {
	for _, line := range p.Lines() {
		if line.Field("message") == message && line.Field("table") == table {
			list = append(list, line.Field(field))
		}
	}
	return list
}

// waitReread waits for the nth re-read of a table by p, then checks that the topic matches the table.
func (b *membersFixture) waitReread(p *harness.Proc, table string, n int) {
	b.t.Helper()
	harness.WaitFor(b.t, fmt.Sprintf("%s to be read again, time %d", table, n), snapshotTimeout, func() (bool, error) {
		if !p.Running() {
			return false, fmt.Errorf("the connector ended: %s", p.Stderr())
		}
		return len(b.loggedValues(p, membersRead, table, "why")) >= n, nil
	})
	b.expectVerified(p, "--table", table)
	if got := b.loggedValues(p, membersRead, table, "why"); len(got) != n {
		b.t.Errorf("%s was read again for %q, want %d times", table, got, n)
	}
}

// expectVerified checks that verify finds no differences. It allows extra time for pending re-reads.
func (b *membersFixture) expectVerified(p *harness.Proc, args ...string) {
	b.t.Helper()
	b.snapshotFixture.expectVerified(p, append(args, "--timeout", "2m")...)
}

// warnings returns the warnings of /status.
func (b *membersFixture) warnings(p *harness.Proc) string {
	b.t.Helper()
	var s struct{ Warnings []string }
	_, body := p.Admin().Get("/status")
	if err := json.Unmarshal([]byte(body), &s); err != nil {
		b.t.Fatal(err)
	}
	return strings.Join(s.Warnings, "\n")
}

// waitCatalogPoll creates a table and waits until the connector has found and read it.
func (b *membersFixture) waitCatalogPoll(p *harness.Proc, name string) {
	b.t.Helper()
	b.pg.Exec("CREATE TABLE " + name + " (id int PRIMARY KEY); INSERT INTO " + name + " VALUES (1)")
	b.waitTable(p, "public."+name, allRows)
	b.waitCaughtUp(p)
}

func TestATableThatLeavesThePublicationIsReadAgain(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE a (id int PRIMARY KEY, v text); INSERT INTO a SELECT g, 'x' FROM generate_series(1, 5) g;
		CREATE TABLE calm (id int PRIMARY KEY); INSERT INTO calm VALUES (1)`)
	p := b.stream()
	drop, add := "ALTER PUBLICATION "+b.slot()+" DROP TABLE a;", "ALTER PUBLICATION "+b.slot()+" ADD TABLE a;"

	// Removed and added back in one transaction.
	b.pg.Exec(drop + "DELETE FROM a WHERE id = 1; INSERT INTO a VALUES (6, 'y'); UPDATE a SET v = 'z' WHERE id = 2;" + add)
	b.waitReread(p, "public.a", 1)

	// Until the connector adds it again.
	b.pg.Exec(drop + "DELETE FROM a WHERE id = 3; INSERT INTO a VALUES (7, 'y')")
	b.waitReread(p, "public.a", 2)

	// An immediate verify does not see the differences that are about to be repaired.
	b.pg.Exec(drop + "DELETE FROM a WHERE id = 7;" + add)
	b.expectVerified(p)
	b.waitReread(p, "public.a", 3)

	// While it is stopped.
	b.stop(p)
	b.pg.Exec(drop + "DELETE FROM a WHERE id = 4; INSERT INTO a VALUES (8, 'y')")
	p = b.stream()
	b.waitReread(p, "public.a", 1)
	b.stop(p)
	b.pg.Exec(drop + "DELETE FROM a WHERE id = 5;" + add)
	p = b.stream()
	b.waitReread(p, "public.a", 1)

	// A table that the stream covers completely is not re-read, even at startup.
	b.stop(p)
	p = b.stream()
	b.waitCatalogPoll(p, "later")
	if again := b.loggedValues(p, membersRead, "public.a", "why"); len(again) > 0 {
		t.Errorf("read again without a reason: %q", again)
	}
	b.expectVerified(p)
	log := b.log()
	b.wantOps(log, "calm", 1, 1, "r")
	b.wantOps(log, "a", 1, 1, "rd")
	b.expectTopicMatches(log, "", snapTable("a", "id:int4:key v:text"))
	if slices.ContainsFunc(b.records(log, "a"), func(r snapRecord) bool { return r.Op == "t" }) {
		t.Error("a truncate was sent")
	}
}

// A table whose key is dropped is removed from the publication until it has a key again.
func TestATableWhosePrimaryKeyIsReplacedLosesNoRow(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE u (id int PRIMARY KEY, v text)")
	p := b.stream()
	w := b.write(1, 20*time.Millisecond, func(ctx context.Context, conn *pgx.Conn, _, i int) error {
		_, err := conn.Exec(ctx, "INSERT INTO u VALUES ($1, 'v')", i)
		return err
	})
	b.pg.Exec("ALTER TABLE u DROP CONSTRAINT u_pkey")
	p.WaitLog(snapshotTimeout, harness.Field("message", logmsg.TableRemoved), harness.Field("table", "public.u"))
	b.pg.Exec("ALTER TABLE u ADD PRIMARY KEY (id)")
	wantLine(t, p.WaitLog(snapshotTimeout, exactMessage(membersRead), harness.Field("why", stale.WhyLeft)),
		harness.Field("why", "it was not captured for a while"))
	w.end()
	b.expectVerified(p)
}

func TestATableThatIsReplacedUnderItsNameLosesItsOldRows(t *testing.T) {
	t.Parallel()
	const replace = `CREATE TABLE stage (id int PRIMARY KEY, v text); INSERT INTO stage VALUES (%d, 'new'), (9, 'new');
		BEGIN; DROP TABLE t; ALTER TABLE stage RENAME TO t; COMMIT`
	b := newMembersFixture(t, "CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t SELECT g, 'old' FROM generate_series(1, 4) g")
	p := b.stream()
	b.exec(b.session(), fmt.Sprintf(replace, 1))
	b.waitReread(p, "public.t", 1)
	b.stop(p)
	b.exec(b.session(), fmt.Sprintf(replace, 2))
	p = b.stream()
	b.waitReread(p, "public.t", 1)

	// The tables are swapped, and one appears and disappears before any catalog poll.
	b.exec(b.session(), "ALTER TABLE t RENAME TO old; CREATE TABLE t (id int PRIMARY KEY, v text); INSERT INTO t VALUES (5, 'newer')")
	b.waitReread(p, "public.t", 2)
}

// A table in a FOR ALL TABLES publication can be set unlogged, and its changes are then missing from the WAL.
// TRUNCATE also creates a new file, but is in the WAL.
func TestATableThatWasUnloggedIsReadAgain(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE a (id int PRIMARY KEY); INSERT INTO a VALUES (1), (2); CREATE TABLE c (id int PRIMARY KEY); INSERT INTO c VALUES (1), (2)", harness.Dedicated())
	b.pg.Exec("CREATE PUBLICATION every FOR ALL TABLES")
	b.set("source.publication", "every")
	b.set("source.publication-mode", "existing")
	p := b.stream()
	b.waitCatalogPoll(p, "first")
	b.pg.Exec("TRUNCATE c; INSERT INTO c VALUES (3)")
	b.pg.Exec("ALTER TABLE a SET UNLOGGED; DELETE FROM a WHERE id = 1; ALTER TABLE a SET LOGGED")
	b.waitReread(p, "public.a", 1)
	b.waitCatalogPoll(p, "second")
	if again := b.loggedValues(p, membersRead, "public.c", "why"); len(again) > 0 {
		t.Errorf("a table that was truncated is read again: %q", again)
	}
	b.expectVerified(p)
}

// The key of a table with REPLICA IDENTITY FULL is not in the stream.
//
//test:extended
func TestAKeyThatIsAlteredBeforeATablesFirstChange(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE f (id int PRIMARY KEY, region text NOT NULL); ALTER TABLE f REPLICA IDENTITY FULL")
	p := b.stream()
	b.pg.Exec("ALTER TABLE f DROP CONSTRAINT f_pkey, ADD PRIMARY KEY (id, region); INSERT INTO f VALUES (1, 'a'), (1, 'b')")
	b.waitReread(p, "public.f", 1)
	var keys []string
	for _, r := range b.records(b.log(), "f") {
		if r.Op == "c" {
			keys = append(keys, string(r.Key))
		}
	}
	slices.Sort(keys)
	if want := []string{`{"id":1,"region":"a"}`, `{"id":1,"region":"b"}`}; !slices.Equal(keys, want) {
		t.Errorf("keys of the inserts: %q, want %q", keys, want)
	}
}

func TestATableThatComesBackIntoTheConfigurationIsReadAgain(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE a (id int PRIMARY KEY); CREATE TABLE b (id int PRIMARY KEY); INSERT INTO b VALUES (1), (2)")
	for _, mode := range []string{"managed", "existing"} {
		if mode == "existing" {
			b.set("source.publication-mode", mode)
			b.set("source.publication", b.slot())
		}
		b.set("source.tables", []string{"public.a", "public.b"})
		p := b.stream()
		b.stop(p)
		b.set("source.tables", []string{"public.a"})
		p = b.stream()
		b.pg.Exec("DELETE FROM b WHERE id IN (SELECT min(id) FROM b); INSERT INTO b SELECT max(id) + 1 FROM b")
		b.waitCaughtUp(p)
		b.stop(p)
		b.set("source.tables", []string{"public.a", "public.b"})
		p = b.stream()
		b.waitReread(p, "public.b", 1)
		b.stop(p)
	}
}

// If tables are not read automatically, a warning remains until a read is requested.
func TestMissedChangesAreReportedIfRereadsAreDisabled(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE a (id int PRIMARY KEY)")
	b.set("snapshot.mode", "never")
	p := b.stream()
	b.pg.Exec("INSERT INTO a VALUES (1), (2)")
	b.waitCaughtUp(p)
	b.pg.Exec("ALTER PUBLICATION " + b.slot() + " DROP TABLE a; DELETE FROM a WHERE id = 1; ALTER PUBLICATION " + b.slot() + " ADD TABLE a")
	line := p.WaitLog(snapshotTimeout, harness.Field("message", membersUnread), harness.Field("table", "public.a"))
	const hint = "walrelay snapshot -c FILE --table public.a --replace"
	if line.Level() != "error" || line.Field("hint") != strings.Replace(hint, "FILE", p.ConfigFile, 1) || !strings.Contains(b.warnings(p), hint) {
		t.Errorf("said %s; warnings of /status: %s", line.Raw, b.warnings(p))
	}
	b.waitCaughtUp(p)
	b.stop(p)
	p = b.stream()
	if !strings.Contains(b.warnings(p), hint) {
		t.Errorf("warnings of /status after a restart: %q", b.warnings(p))
	}
	b.mustRequestSnapshot(p, "--table", "public.a", "--replace")
	harness.WaitFor(t, "the warning to go", snapshotTimeout, func() (bool, error) { return b.warnings(p) == "", nil })
	b.expectVerified(p)
}

func TestPossiblyMissingEventsAreReported(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE ev (id uuid DEFAULT gen_random_uuid(), event_type text, payload jsonb)")
	b.set("outbox", []map[string]any{{"table": "public.ev", "topic": b.topic("ev")}})
	p := b.stream()
	insert := "INSERT INTO ev (event_type, payload) VALUES ('e', '{}');"
	drop := "ALTER PUBLICATION " + b.slot() + "_insert DROP TABLE ev;"
	b.pg.Exec(insert)
	b.waitCaughtUp(p)
	b.waitCatalogPoll(p, "first")
	b.pg.Exec(drop + insert)
	line := p.WaitLog(snapshotTimeout, harness.Field("message", membersEvents), harness.Field("table", "public.ev"))
	if line.Level() != "error" || line.Field("from") == "" || line.Field("to") == "" || line.Field("from_lsn") == "" || line.Field("to_lsn") == "" {
		t.Errorf("said %s", line.Raw)
	}
	if w := b.warnings(p); !strings.Contains(w, "public.ev") || !strings.Contains(w, "between 20") {
		t.Errorf("warnings of /status: %q", w)
	}
	b.pg.Exec(insert)
	b.waitCaughtUp(p)
	b.stop(p)
	b.pg.Exec(drop + insert)
	p = b.stream()
	p.WaitLog(snapshotTimeout, harness.Field("message", membersEvents), harness.Field("table", "public.ev"))
	if r, code, said := b.verify(p, "--table", "public.ev"); code != 3 || r.Tables[0].Missing != 2 || r.Tables[0].Doubled != 0 {
		t.Errorf("verify: exit code %d, want 3 with the 2 events that are missing: %s", code, said)
	}
}

// If marks identify the events already sent, the remaining ones are sent.
func TestMissingEventsOfAMarkedOutboxAreSent(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE ev (id bigserial PRIMARY KEY, event_type text, payload jsonb, published_at timestamptz);
		INSERT INTO ev (event_type, payload, published_at) VALUES ('e', '{}', now())`)
	b.set("outbox", []map[string]any{{"table": "public.ev", "topic": b.topic("ev"), "after": "mark"}})
	p := b.stream()
	insert := "INSERT INTO ev (event_type, payload) SELECT 'e', '{}' FROM generate_series(1, 20);"
	drop, add := "ALTER PUBLICATION "+b.slot()+"_insert DROP TABLE ev;", "ALTER PUBLICATION "+b.slot()+"_insert ADD TABLE ev;"
	marked := func() { b.pg.WaitValue("0", "SELECT count(*) FROM ev WHERE published_at IS NULL") }
	b.pg.Exec(insert)
	marked()
	b.exec(b.session(), insert+drop+insert+add+insert) // in one transaction
	for _, sql := range []string{insert, drop, insert, add, insert} {
		b.pg.Exec(sql)
	}
	marked()
	b.pg.Exec(drop + insert)
	marked()
	b.stop(p)
	b.pg.Exec(insert)
	b.pg.Exec(drop)
	b.pg.Exec(insert)
	p = b.stream()
	marked()
	b.waitCaughtUp(p)
	b.expectVerified(p)
	if said := b.loggedValues(p, membersEvents, "public.ev", "from"); len(said) > 0 {
		t.Errorf("events were said to be missing that were sent: %q", said)
	}
}

// After a kill at any moment, the next instance finds either the scheduled re-read or its cause.
func TestATableThatLeftIsReadAgainThoughTheConnectorIsKilled(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE a (id int PRIMARY KEY, v int); INSERT INTO a SELECT g, 0 FROM generate_series(1, 2000) g")
	b.set("snapshot.chunk-rows", 500)
	p := b.stream()
	w := b.write(2, 20*time.Millisecond, func(ctx context.Context, conn *pgx.Conn, session, i int) error {
		id := 1 + (i*7+session)%2000
		for _, sql := range []string{
			"DELETE FROM a WHERE id = $1", "INSERT INTO a VALUES ($1, 1) ON CONFLICT (id) DO UPDATE SET v = a.v + 1", "UPDATE a SET v = v + 1 WHERE id = $1 + 1",
		} {
			if _, err := conn.Exec(ctx, sql, id); err != nil {
				return err
			}
		}
		return nil
	})
	change := "ALTER PUBLICATION " + b.slot() + " DROP TABLE a; DELETE FROM a WHERE id % 5 = %d; ALTER PUBLICATION " + b.slot() + " ADD TABLE a"
	for i, until := range []func(){
		func() {},
		func() { p.WaitLog(snapshotTimeout, harness.Field("message", membersRead)) },
		func() {
			p.WaitLog(snapshotTimeout, harness.Field("message", membersRead))
			b.expectVerified(p, "--table", "public.a")
		},
	} {
		b.exec(b.session(), strings.Replace(change, "%d", fmt.Sprint(i), 1))
		until()
		p.Kill()
		p = b.stream()
	}
	w.end()
	b.waitCaughtUp(p)
	b.expectVerified(p, "--table", "public.a")
}
