package membership

import (
	"os"
	"slices"
	"testing"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// A poll gets its tables from an earlier query, so their names can be out of date.
func TestARenameDuringAPollIsFoundByTheNextOne(t *testing.T) {
	pg := harness.Postgres(t)
	pg.Exec(`CREATE TABLE a (id int PRIMARY KEY); CREATE PUBLICATION p FOR TABLE a`)
	conn, err := replication.Connect(t.Context(), pg.DSN(), "test")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	publications := []string{"p"}
	listed, err := snapshot.Tables(t.Context(), conn, publications)
	if err != nil {
		t.Fatal(err)
	}
	view := NewView(checkpoint.Checkpoint{}, Rules{})
	poll := func(name string, want ...string) {
		t.Helper()
		table := snapshot.Table{OID: listed[0].OID, Schema: "public", Name: name}
		r, err := view.Poll(t.Context(), NewCatalog(conn, "none", publications), []snapshot.Table{table})
		if err != nil {
			t.Fatal(err)
		}
		view = r.Stored()
		var changed []string
		for _, c := range r.findings {
			changed = append(changed, c.table)
		}
		if !slices.Equal(changed, want) {
			t.Fatalf("listed as %s: changes of %q, want %q", name, changed, want)
		}
	}
	poll("a", "public.a")
	pg.Exec(`ALTER TABLE a RENAME TO b`)
	poll("a")
	poll("b", "public.b")
	poll("b", "public.a") // a Tracker ends that name when it stores the new one
	poll("b")
}
