package main

import (
	"testing"

	"github.com/walrelay/walrelay/internal/dev/harness"
)

func TestAFilteredRowIsNotTheRowOfAnEvent(t *testing.T) {
	pg := harness.Postgres(t)
	o := &outbox{table: "app.outbox"}
	o.layOut(otherNames, section{})
	pg.Exec("CREATE SCHEMA app")
	pg.Exec("CREATE SCHEMA oracle")
	pg.Exec("CREATE FUNCTION oracle.event(int) RETURNS bigint LANGUAGE sql AS 'SELECT 89::bigint'")
	pg.Exec(o.create)
	pg.Exec(o.event(2, "sent", "''"))
	count := o.countRows([]int64{89, 92})
	if got := pg.Value(count); got != "1" {
		t.Errorf("the event has %s rows, want 1", got)
	}
	pg.Exec("DELETE FROM app.outbox WHERE " + o.pending)
	if left := pg.Value("SELECT string_agg(queue, ',') FROM app.outbox"); left != "internal" {
		t.Fatalf("the rows of the queues %q are left, want only the filtered one", left)
	}
	if got := pg.Value(count); got != "0" {
		t.Errorf("the deleted event has %s rows, want 0", got)
	}
}
