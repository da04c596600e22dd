package outbox

import (
	"strings"
	"testing"
)

func TestAMigrationSparesOnlyTheOutboxesThatItCannotAffect(t *testing.T) {
	s := newStand(t, `CREATE SCHEMA a; CREATE SCHEMA b; CREATE SCHEMA c; CREATE TYPE state AS ENUM ('new', 'sent');
CREATE TABLE a.outbox (id int PRIMARY KEY, at timestamptz DEFAULT now()); CREATE INDEX by_time ON a.outbox (at);
CREATE TABLE b.outbox (id int PRIMARY KEY); CREATE TABLE c.outbox (id int PRIMARY KEY, status state);
CREATE TABLE plans (id int PRIMARY KEY); GRANT SELECT ON a.outbox TO PUBLIC; CREATE PUBLICATION p FOR TABLE a.outbox;
CREATE FUNCTION emit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO a.outbox VALUES (1); RETURN NULL; END';
CREATE TRIGGER emit AFTER INSERT ON plans EXECUTE FUNCTION emit()`)
	oids := map[string]uint32{"a": s.oid("a.outbox"), "b": s.oid("b.outbox"), "c": s.oid("c.outbox")}
	for migration, want := range map[string]string{ // c depends on a type, so it is never spared
		"ALTER TABLE plans ADD note text":                         "a b",
		"CREATE SCHEMA d; CREATE TABLE d.outbox (id serial)":      "a b",
		"ALTER TABLE a.outbox ALTER at DROP DEFAULT":              "b",
		"DROP INDEX a.by_time":                                    "b",
		"ALTER INDEX a.by_time RENAME TO other":                   "b",
		"REVOKE SELECT ON a.outbox FROM PUBLIC":                   "b",
		"GRANT UPDATE (at) ON a.outbox TO PUBLIC":                 "b",
		"SAVEPOINT s; GRANT USAGE ON SCHEMA a TO PUBLIC":          "b",
		"ALTER SCHEMA a RENAME TO z":                              "b",
		"ALTER PUBLICATION p DROP TABLE a.outbox":                 "b",
		"INSERT INTO plans VALUES (1)":                            "b",
		"ALTER PUBLICATION p SET (publish = 'update')":            "",
		"DROP FUNCTION emit CASCADE":                              "",
		"SAVEPOINT s; CREATE ROLE " + s.Name + "_role; RELEASE s": "",
		"SET track_counts = off":                                  "",
	} {
		conn := s.connect() // the counts of a transaction may linger in its session
		if _, err := conn.Exec(t.Context(), "BEGIN; "+migration); err != nil {
			t.Fatalf("%s: %v", migration, err)
		}
		spared, err := FindSpared(t.Context(), conn)
		var got []string
		for _, name := range []string{"a", "b", "c"} {
			if spared.Has(oids[name]) {
				got = append(got, name)
			}
		}
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%s: spares %q, %v; want %q", migration, got, err, want)
		}
		if _, err := conn.Exec(t.Context(), "ROLLBACK"); err != nil {
			t.Fatal(err)
		}
	}
}
