package snapshot

import (
	"slices"
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
)

// A range of keys passes over NULL, which the older rows may have until the constraint is validated.
func TestATableIsReadWholeUntilTheNotNullOfItsKeyIsValidated(t *testing.T) {
	t.Parallel()
	pg := harness.Postgres(t, harness.Major(18))
	pg.Exec(`CREATE TABLE configured (id int UNIQUE); ALTER TABLE configured ADD CONSTRAINT nn NOT NULL id NOT VALID;
		CREATE TABLE indexed (id int UNIQUE); ALTER TABLE indexed ADD CONSTRAINT nn NOT NULL id NOT VALID;
		UPDATE pg_class SET relreplident = 'i' WHERE relname = 'indexed'; -- as USING INDEX does, where it accepts that
		UPDATE pg_index SET indisreplident = true WHERE indrelid = 'indexed'::regclass;
		CREATE PUBLICATION p FOR ALL TABLES`)
	conn, err := replication.Connect(t.Context(), pg.DSN(), "test")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	for _, validated := range []bool{false, true} {
		if validated {
			pg.Exec("ALTER TABLE configured VALIDATE CONSTRAINT nn; ALTER TABLE indexed VALIDATE CONSTRAINT nn")
		}
		tables, err := Tables(t.Context(), conn, []string{"p"})
		if err != nil || len(tables) != 2 {
			t.Fatal(tables, err)
		}
		for _, p := range tables {
			if whole := p.Table([]string{"id"}).Whole; whole == validated {
				t.Errorf("%s, validated %t: read whole: %t", p, validated, whole)
			}
			facts, err := replication.ReadColumnFacts(t.Context(), conn, p.OID)
			if err != nil || slices.Contains(facts.NotNull, "id") != validated || !slices.Contains(facts.Required, "id") {
				t.Errorf("%s, validated %t: %+v, %v", p, validated, facts, err)
			}
		}
	}
}
