package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// Protected columns and tables are dropped, and their entries removed. The WAL still has their values.
func TestRemovedEntriesStillProtectEarlierChanges(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE users (id int PRIMARY KEY, ssn text, name text);
		CREATE TABLE copies (id int PRIMARY KEY, old users);
		CREATE TABLE cards (pk int PRIMARY KEY, pan text, bank text);
		CREATE TABLE listed (no int PRIMARY KEY, label text);
		CREATE TABLE parted (at int PRIMARY KEY, pin text, site text) PARTITION BY LIST (at);
		CREATE TABLE part PARTITION OF parted DEFAULT;
		CREATE TABLE pay (who int PRIMARY KEY, sum text);
		CREATE PUBLICATION everything FOR ALL TABLES`)
	b.set("source.secrets", "send") // only the removed entries may hide a column
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "everything")
	b.set("source.tables", []string{"*.*", "!public.pay"})
	b.set("source.columns", yamlMap{
		"public.users": yamlMap{"exclude": []string{"ssn"}}, "public.cards": yamlMap{"mask": yamlMap{"pan": "sha256"}},
		"public.listed": yamlMap{"include": []string{"no", "label"}}, "public.parted": yamlMap{"exclude": []string{"pin"}},
	})
	first := b.stream()
	b.waitCatalogPoll(first, "polled")
	b.waitCaughtUp(first)
	b.stop(first)
	begin := b.lsn("SELECT pg_logical_emit_message(true, 'begin', '')").String()
	for sql := range strings.SplitSeq(strings.ReplaceAll(`ALTER TABLE users RENAME ssn TO tax;
		INSERT INTO users VALUES (1, '?', 'visible-1'); INSERT INTO copies SELECT 1, u FROM users u;
		INSERT INTO cards VALUES (1, '?', 'visible-2'); INSERT INTO parted VALUES (1, '?', 'visible-3');
		ALTER TABLE listed ADD newer text; INSERT INTO listed VALUES (1, 'visible-4', '?'); INSERT INTO pay VALUES (1, '?');
		ALTER TABLE users DROP tax; ALTER TABLE listed DROP newer; DROP TABLE cards, parted, pay`, "?", secretText), ";") {
		b.pg.Exec(sql)
	}
	b.set("source.tables", []string{"*.*"})
	b.set("source.columns", yamlMap{})
	expectSent := func(prefix string, times int, values ...string) {
		t.Helper()
		var sent strings.Builder
		for _, r := range b.log().Records {
			if strings.HasPrefix(r.Topic, b.name+prefix) && !strings.HasSuffix(r.Topic, "copies") &&
				strings.Contains(string(r.Value), `"op":"c"`) {
				sent.Write(r.Value)
			}
		}
		for _, value := range values {
			if n := strings.Count(sent.String(), value); n != times {
				t.Errorf("%s was sent %d times under %s, want %d", value, n, prefix, times)
			}
		}
	}
	visible := []string{"visible-1", "visible-2", "visible-3", "visible-4"}
	replay := func(prefix string) *harness.Proc {
		p := harness.Start(t, b.config, "replay", "--from-lsn", begin, "--topic-prefix", b.name+prefix)
		b.expectExit(p, 0)
		expectSent(prefix, 1, visible...)
		return p
	}
	procs := []*harness.Proc{replay(".unseen")} // the connector has not run with this file yet
	lagging := b.stream()
	b.waitCaughtUp(lagging)
	b.stop(lagging)
	procs = append(procs, lagging, replay(".stored"))
	rewound := b.start("--from-lsn", begin)
	waitStreaming(rewound)
	b.pg.Exec("ALTER TABLE users ADD ssn text; INSERT INTO users VALUES (2, 'Bo', 'released')")
	b.waitCaughtUp(rewound)
	expectSent(".public", 2, visible...)
	expectSent(".public", 1, "released")
	b.expectNoLeak(true, append(procs, rewound), secretText)
}

// The connector is stopped during the migration, and starts with a file that no longer has the entry.
//
//test:extended
func TestARemovedEntryStillProtectsABackupAndATenantThatIsNotMigrated(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE SCHEMA t1; CREATE TABLE t1.users (id int PRIMARY KEY, name text, ssn text);
		CREATE SCHEMA t2; CREATE TABLE t2.users (LIKE t1.users INCLUDING ALL);
		INSERT INTO t1.users VALUES (1, 'Bo', '`+secretText+`')`)
	b.set("source.columns", yamlMap{"t*.users": yamlMap{"exclude": []string{"ssn"}}})
	first := b.stream()
	b.waitCaughtUp(first)
	b.stop(first)
	b.pg.Exec(`CREATE TABLE backup (LIKE t1.users INCLUDING ALL); INSERT INTO backup TABLE t1.users;
		INSERT INTO t2.users TABLE t1.users; ALTER TABLE t1.users DROP ssn`)
	b.set("source.columns", yamlMap{})
	b.expectRefusal(b.start(), "t2.users")
	b.pg.Exec("ALTER TABLE t2.users DROP ssn")
	p := b.stream()
	b.waitAside(p, "public.backup", "which has hidden columns")
	b.waitCaughtUp(p)
	b.expectNoLeak(true, []*harness.Proc{p}, secretText)
}

// The rows of an attached table arrive under the name of its root, which never had an entry.
//
//test:extended
func TestTheLastRemovedEntryStillProtectsATableThatWasAttached(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE users (id int PRIMARY KEY, ssn text);
		CREATE TABLE people (LIKE users INCLUDING ALL) PARTITION BY LIST (id)`)
	b.set("source.tables", []string{"*.*", "public.people"})
	b.set("source.columns", yamlMap{"public.users": yamlMap{"exclude": []string{"ssn"}}})
	catchUp := func() *harness.Proc {
		p := b.start("--until-caught-up")
		b.expectExit(p, 0)
		return p
	}
	catchUp()
	b.pg.Exec("ALTER TABLE people ATTACH PARTITION users DEFAULT")
	catchUp()
	b.pg.Exec("INSERT INTO people VALUES (1, '" + secretText + "'); ALTER TABLE people DROP ssn")
	b.set("source.columns", yamlMap{})
	b.expectNoLeak(true, []*harness.Proc{catchUp()}, secretText)
}

// Only the stream shows the backup, and a backlog delays it until after the first catalog polls.
//
//test:extended
func TestARemovedEntryStillProtectsABackupThatWasDropped(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE users (id int PRIMARY KEY, name text, ssn text);
		INSERT INTO users VALUES (1, 'Bo', '`+secretText+`'); CREATE TABLE backlog (n int);
		CREATE PUBLICATION everything FOR ALL TABLES`)
	b.set("source.publication-mode", "existing")
	b.set("source.publication", "everything")
	b.set("source.tables", []string{"*.*", "!public.backlog"})
	b.set("source.columns", yamlMap{"public.users": yamlMap{"exclude": []string{"ssn"}}})
	b.expectExit(b.start("--until-caught-up"), 0)
	b.pg.Exec("INSERT INTO backlog SELECT generate_series(1, 300000)")
	b.pg.Exec("CREATE TABLE users_backup AS TABLE users; ALTER TABLE users DROP ssn; DROP TABLE users_backup")
	b.set("source.columns", yamlMap{})
	p := b.start("--until-caught-up")
	b.expectExit(p, 0)
	b.expectNoLeak(true, []*harness.Proc{p}, secretText)
}
