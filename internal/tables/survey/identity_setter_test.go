package survey

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

func connectForIdentities(t *testing.T) (conn *replication.Conn, exec func(string)) {
	conn, err := replication.Connect(t.Context(), harness.Postgres(t).DSN(), "test")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(t.Context()) })
	return conn, func(sql string) {
		t.Helper()
		if _, err := conn.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
}

func due(t *testing.T, conn *replication.Conn, identities map[string]string) []IdentityChange {
	s := IdentitySetter{Identities: identities, Captured: func(_, _ string) bool { return true }}
	changes, err := s.Due(t.Context(), conn)
	if err != nil {
		t.Fatal(err)
	}
	return changes
}

// PostgreSQL is the judge. The partition has other column numbers than its table.
func TestAChangeHasSQLExactlyIfWritesKeepWorking(t *testing.T) {
	conn, exec := connectForIdentities(t)
	exec(`CREATE TABLE t (id int PRIMARY KEY, u int NOT NULL, v int) PARTITION BY LIST (id);
		CREATE TABLE leaf (v int, u int NOT NULL, id int NOT NULL);
		CREATE UNIQUE INDEX t_u ON t (id, u) INCLUDE (v); CREATE UNIQUE INDEX leaf_u ON leaf (id, u) INCLUDE (v);
		ALTER TABLE t ATTACH PARTITION leaf DEFAULT; ALTER TABLE leaf REPLICA IDENTITY NOTHING`)
	const (
		viaRoot = " WITH (publish_via_partition_root)"
		stored  = "; ALTER TABLE t ADD g int GENERATED ALWAYS AS (v) STORED"
	)
	publications := []string{"ALL TABLES", "ALL TABLES" + stored, "TABLE t WITH (publish = 'insert')" + stored}
	if replication.ServerMajor(conn.PgConn()) >= 15 {
		publications = append(publications, "TABLE t (id, v)"+viaRoot, "TABLE t (id, u, v)"+viaRoot, "TABLE leaf (id, u)",
			"TABLE t WHERE (u > 0)"+viaRoot, "TABLE leaf WHERE (v > 0)", "TABLE leaf (id, u, v) WHERE (id > 0)",
			"TABLES IN SCHEMA public"+stored, "TABLE leaf (id) WITH (publish = 'delete')")
	}
	if replication.ServerMajor(conn.PgConn()) >= 18 {
		const generated = "TABLE t WITH (publish_generated_columns = stored)"
		publications = append(publications, generated+stored, generated+strings.TrimSuffix(stored, "STORED"))
	}
	for _, publication := range publications {
		for wanted, clause := range map[string]string{"full": "FULL", "default": "DEFAULT", "index t_u": "USING INDEX leaf_u"} {
			exec("BEGIN; CREATE PUBLICATION theirs FOR " + publication)
			c := due(t, conn, map[string]string{"public.t": wanted})[0]
			exec("ALTER TABLE leaf REPLICA IDENTITY " + clause)
			_, err := conn.Exec(t.Context(), "UPDATE t SET v = 1; DELETE FROM t")
			if fails := err != nil; c.BreaksWrites != fails || (c.SQL == "") != fails {
				t.Errorf("%s for %s: got %+v, and from PostgreSQL %v", wanted, publication, c, err)
			}
			exec("ROLLBACK")
		}
	}
}

func TestOnlyANameReplacesAnIdentityIndex(t *testing.T) {
	conn, exec := connectForIdentities(t)
	exec(`CREATE TABLE "a: b" (n int NOT NULL CONSTRAINT "#i" UNIQUE); ALTER TABLE "a: b" REPLICA IDENTITY USING INDEX "#i"`)
	if c := due(t, conn, map[string]string{"public.a: b": "full"})[0]; c.Obstacle != "" {
		t.Errorf("by name: %+v", c)
	}
	identities := map[string]string{"*.*": "full"}
	c := due(t, conn, identities)[0]
	_, remedy, _ := strings.Cut(c.Obstacle, "add the entry ")
	if err := yaml.Unmarshal([]byte(remedy), &identities); err != nil || c.SQL != "" {
		t.Fatalf("by pattern: %+v, %v", c, err)
	}
	if left := due(t, conn, identities); len(left) > 0 {
		t.Errorf("after the remedy: %+v", left)
	}
}
