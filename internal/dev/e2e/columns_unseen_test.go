package e2e

import (
	"strings"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

// The catalog no longer shows what happened to these hidden columns when the stream gets to their rows.
//
//test:extended
func TestHiddenColumnsThroughChangesThatNoPollSees(t *testing.T) {
	t.Parallel()
	steps := strings.ReplaceAll(`
		ALTER TABLE col RENAME pw TO old; INSERT INTO col VALUES (1, 'v', $S); ALTER TABLE col DROP old;
		ALTER TABLE tab RENAME TO old; INSERT INTO old VALUES (1, 'v', $S); DROP TABLE old;
		ALTER TABLE lent RENAME pw TO x; ALTER TABLE lent ADD pw text; INSERT INTO lent VALUES (1, 'v', $S);
		ALTER TABLE lent DROP pw; ALTER TABLE lent RENAME x TO pw;
		ALTER TABLE harmless DROP pw; ALTER TABLE harmless ADD n text; INSERT INTO harmless VALUES (1, 'v', 'visible');
		ALTER TABLE brief ADD password text; INSERT INTO brief VALUES (1, 'v', $S);
		ALTER TABLE brief RENAME password TO x; INSERT INTO brief VALUES (2, 'v', $S);
		CREATE TABLE part PARTITION OF root DEFAULT; INSERT INTO root VALUES (1, 'v', $S);
		ALTER TABLE root DETACH PARTITION part; ALTER TABLE part ADD n int;
		CREATE TABLE alike (id serial PRIMARY KEY, v text, pw text); INSERT INTO alike VALUES (1, 'v', 'visible');
		ALTER TYPE pair ADD ATTRIBUTE y swap; INSERT INTO audit VALUES (1, ROW(1, ROW(1, 'v', $S)::swap));
		INSERT INTO audit VALUES (2, NULL, ARRAY[ROW(1, ROW(1, 'v', $S)::swap)::pair]);
		INSERT INTO audit VALUES (3, ROW(1, NULL), ARRAY[ROW(1, NULL)::pair]);
		INSERT INTO events (event_type, payload) VALUES ('e', ROW(1, ROW(1, 'v', $S)::swap));
		ALTER TYPE pair DROP ATTRIBUTE y;
		ALTER TABLE swap RENAME pw TO x; ALTER TABLE swap RENAME v TO pw; INSERT INTO swap VALUES (1, 'v', $S);
		ALTER TABLE swap RENAME pw TO v; ALTER TABLE swap RENAME x TO pw`, "$S", "'"+secretText+"'")
	for _, mode := range []string{"running", "stopped"} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			b := newMembersFixture(t, `CREATE TABLE root (id int PRIMARY KEY, v text, pw text) PARTITION BY RANGE (id);
				CREATE TYPE pair AS (x int); CREATE TABLE audit (id int PRIMARY KEY, one pair, many pair[]);
				CREATE TABLE events (id uuid DEFAULT gen_random_uuid(), event_type text, payload pair);
				CREATE TABLE brief (id int PRIMARY KEY, note text)`)
			b.allowDeadEvents()
			b.set("source.secrets", "send") // only the entries may hide a column
			columns := yamlMap{}
			for _, table := range []string{"root", "col", "tab", "lent", "harmless", "swap"} {
				b.pg.Exec("CREATE TABLE IF NOT EXISTS " + table + " (id int PRIMARY KEY, v text, pw text)")
				columns["public."+table] = yamlMap{"exclude": []string{"pw"}}
			}
			columns["public.b*"] = yamlMap{"exclude": []string{"*password*"}}
			b.set("source.columns", columns)
			b.set("outbox", []yamlMap{{"table": "public.events"}})
			p := b.stream()
			procs := []*harness.Proc{p}
			begin := b.pg.Value("SELECT pg_current_wal_insert_lsn()::text")
			if mode == "running" {
				b.pg.Exec(steps) // one transaction
			} else {
				b.stop(p)
				for sql := range strings.SplitSeq(steps, ";") {
					b.pg.Exec(sql)
				}
				p = b.stream()
				procs = append(procs, p)
			}
			b.waitReread(p, "public.swap", 1)
			b.waitReread(p, "public.harmless", 1) // n may be pw under another name
			for _, table := range []string{"public.part", "public.alike"} {
				b.waitAside(p, table, "which has hidden columns")
			}
			// A detached partition stays hidden without its root, too.
			b.pg.Exec("CREATE TABLE late PARTITION OF root DEFAULT; INSERT INTO root VALUES (1, 'v', '" + secretText + "')")
			b.waitCatalogPoll(p, "attached")
			b.pg.Exec("ALTER TABLE root DETACH PARTITION late")
			b.stop(p)
			b.set("source.tables", []string{"*.*", "public.late"})
			p = b.stream()
			procs = append(procs, p)
			b.waitTable(p, "public.late", allRows)
			b.pg.Exec("DROP TABLE root")
			b.stop(p)
			b.pg.Exec("UPDATE part SET v = 'w'; UPDATE late SET v = 'w'; UPDATE brief SET note = 'w'")
			columns["public.part"] = columns["public.root"]
			b.set("source.tables", []string{"*.*", "public.late", "public.alike"})
			p = b.stream()
			b.waitTable(p, "public.part", allRows)
			b.waitTable(p, "public.alike", allRows)
			log := b.deliveredLog(p)
			for table, want := range map[string]string{"col": "c", "old": "c", "lent": "c", "harmless": "cr", "part": "r", "late": "ru"} {
				b.wantOps(log, table, 1, 1, want)
			}
			b.wantOps(log, "brief", 1, 2, "cu")
			b.wantOps(log, "audit", 3, 3, "c")
			for _, table := range []string{"harmless", "alike"} {
				if rows := b.rowTexts(log, table); len(rows) == 0 || !strings.Contains(rows[len(rows)-1], "visible") {
					t.Errorf("records of %s: %q, want the last with all its values", table, rows)
				}
			}
			replay := func(code int, args ...string) *harness.Proc {
				r := harness.StartProgram(t, harness.Binary(t), nil,
					append([]string{"replay", "-c", p.ConfigFile, "--from-lsn", begin}, args...)...)
				if got := r.Wait(snapshotTimeout); got != code {
					t.Errorf("replay %v: exit code %d, want %d: %s", args, got, code, r.Stderr())
				}
				return r
			}
			procs = append(procs, p, replay(4, "--table", "public.swap"),
				replay(0, "--table", "public.col", "--table", "public.old", "--table", "public.lent",
					"--table", "public.late", "--table", "public.audit"))
			b.expectNoLeak(true, procs, secretText)
			b.stop(p)
		})
	}
}

// No row of the table shows the rename. The partition has column numbers of its own, which are not bound.
//
//test:extended
func TestARenameBesideAnEventWithTheRowTypeCausesNoStop(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, `CREATE TABLE users (id int PRIMARY KEY, pw text, name text) PARTITION BY LIST (id);
		CREATE TABLE part PARTITION OF users DEFAULT;
		CREATE TABLE events (id uuid DEFAULT gen_random_uuid(), event_type text, payload part)`)
	b.set("source.columns", yamlMap{"public.users": yamlMap{"exclude": []string{"pw"}}})
	b.set("outbox", []yamlMap{{"table": "public.events", "topic": b.topic("events")}})
	p := b.stream()
	b.pg.Exec(`ALTER TABLE users RENAME TO people; ALTER TABLE people RENAME pw TO hash;
		INSERT INTO events (event_type, payload) VALUES ('e', ROW(1, '` + secretText + `', 'Bo'))`)
	b.waitCaughtUp(p)
	var events []string
	for _, r := range b.log().Records {
		if r.Topic == b.topic("events") {
			events = append(events, string(r.Value))
		}
	}
	if len(events) != 1 || !strings.Contains(events[0], `{"id":1,"name":"Bo"}`) {
		t.Errorf("events: %q", events)
	}
	b.expectNoLeak(true, []*harness.Proc{p}, secretText)
}

// A start finds the hidden columns, then changes its publication, and then checks their names again.
//
//test:extended
func TestAHiddenColumnThatIsRenamedDuringAStartCausesNoStop(t *testing.T) {
	t.Parallel()
	b := newMembersFixture(t, "CREATE TABLE users (id int PRIMARY KEY, pw text)")
	b.set("source.columns", yamlMap{"public.users": yamlMap{"exclude": []string{"pw"}}})
	p := b.stream()
	b.stop(p)
	b.pg.Exec(`CREATE TABLE added (id int PRIMARY KEY);
		CREATE FUNCTION rename_pw() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER AS $$
		BEGIN ALTER TABLE public.users RENAME pw TO renamed; EXCEPTION WHEN undefined_column THEN NULL; END $$;
		CREATE EVENT TRIGGER rename_pw ON ddl_command_end WHEN TAG IN ('ALTER PUBLICATION') EXECUTE FUNCTION rename_pw()`)
	p = b.stream()
	b.pg.Exec("INSERT INTO users (id, renamed) VALUES (1, '" + secretText + "')")
	b.wantOps(b.deliveredLog(p), "users", 1, 1, "c")
	b.expectNoLeak(true, []*harness.Proc{p}, secretText)
	b.stop(p)
}
