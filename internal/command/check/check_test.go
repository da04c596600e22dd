package check

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/walrelay/walrelay/replication"
)

func TestSplit(t *testing.T) {
	for script, want := range map[string]string{
		"a;\n/* ; /* ; */ */ commit -- ;\n;b":                     "1 A a|2 COMMIT commit|3 B b|",
		`a ';''' E'\';' ";" '\';b`:                                `1 A a ';''' E'\';' ";" '\'|1 B b|`,
		"do $x$ $$; $x$; a$b$; c":                                 "1 DO do $x$ $$; $x$|1 A$B$ a$b$|1 C c|",
		"drop index concurrently \"concurrently\"":                `1 DROP drop index   "concurrently"|`,
		"f begin atomic case end; b; end; r (a;b); c":             "1 F f begin atomic case end; b; end|1 R r (a;b)|1 C c|",
		"\\set a b\n-- +goose Up\nx;\n-- +goose Down\ny;":         `1 \set \set a b|3 X x|`,
		"-- +migrate Down\ny;\n-- +migrate Up notransaction\r\nx": "4 X x|",
		"-- migrate:down is missing\n\uFEFFx;\uFEFFy":             "2 X x|2 Y y|",
		"-- THIS OPERATION CANNOT BE WRITTEN AS SQL\nx":           "1 an operation in Python |2 X x|",
		"--\u00a0THIS\u00a0OPERATION CANNOT BE WRITTEN AS SQL":    "1 an operation in Python |",
		"a '\xff $$ /*": "1 A a '\xff $$ /*|",
	} {
		got := ""
		for _, s := range split(script) {
			got += fmt.Sprintf("%d %s %s|", s.line, s.verb, s.sql)
		}
		if got != want {
			t.Errorf("%q: got %q, want %q", script, got, want)
		}
	}
}

func TestAStatementThatWasNotTriedIsAProblem(t *testing.T) {
	for script, problems := range map[string]int{
		"BEGIN; ALTER TABLE t ADD c int; COMMIT":                               0,
		"\\echo hi\nSELECT pg_catalog.setval('s', (SELECT max(id) FROM t))":    0,
		"SELECT set_config('a', '', false); WITH d AS (DELETE FROM t) TABLE u": 0,

		"": 1, "-- nothing": 1, "ALTR TABLE t": 1, "```sql\nDROP TABLE t;\n```": 1, `\i other.sql`: 1,
		"SELECT drop_key()": 1, "SELECT app.max(1)": 1, "SELECT 1 INTO t": 1, "CALL p()": 1, "SELECT 'x' \\gexec": 1,
		"BEGIN\nDROP TABLE t;": 1, "DROP TABLE t;\n-- +goose Down\n": 1, "DROP TABLE t; ROLLBACK": 1,
	} {
		var tr trial
		if tr.runnable(script); tr.found.Count(Problem) != problems {
			t.Errorf("%q: got %v", script, tr.found)
		}
	}
}

func TestAScriptRunsOnlyFixesThatTheServiceAllows(t *testing.T) {
	var d database
	d.facts.Database = replication.Database{Version: 170005, WALLevel: "replica", Role: replication.Role{Name: "r"}}
	d.failed(errors.Join(replication.VerifyServer(d.facts), errors.New("table x\nDROP TABLE y;")))
	d.checkRelease()
	if script := d.found.SQLScript(); !strings.Contains(script, "\nALTER SYSTEM SET wal_level = logical;\n") {
		t.Error(script)
	}
	d.facts.Database.InRecovery = true
	d.checkFeedback(nil)
	d.add("wal-retention-unlimited", Warning, "unlimited").suggestSetting("such as ", "max_slot_wal_keep_size", "'50GB'")
	d.adapt(services[0])
	script := d.found.SQLScript()
	for text, want := range map[string]bool{
		"ALTER": false, "\nDROP": false, "rds.logical_replication = 1": true, "\nGRANT rds_replication TO ": true,
		"invalid memory alloc": true, "parameter hot_standby_feedback = on\n": true, "pg_reload_conf": false,
		"such as set the parameter max_slot_wal_keep_size = '50GB'": true,
	} {
		if strings.Contains(script, text) != want {
			t.Errorf("contains %q: want %t:\n%s", text, want, script)
		}
	}
}
