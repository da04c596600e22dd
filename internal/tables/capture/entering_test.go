package capture

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

func TestEnteringRowsThatAreGivenUpLeaveAMark(t *testing.T) {
	const full = snapshot.DefaultMaxAgain
	all, some := &checkpoint.Request{ID: "1"}, &checkpoint.Request{ID: "1", Where: "id < 5"}
	for name, c := range map[string]struct {
		request *checkpoint.Request
		first   bool // snapshot.rows
		waiting int
		filter  string
		end     string
		marked  bool
	}{
		"too many under snapshot.rows": {first: true, waiting: full, marked: true},
		"too many under --where":       {request: some, waiting: full, marked: true},
		"as many as fit":               {request: some, waiting: full - 1},
		"too many in a full read":      {request: all, first: true, waiting: full},
		"too many in a first read":     {waiting: full},
		"cancelled":                    {request: some, filter: "v > 0", end: "cancel", marked: true},
		"rejected":                     {request: some, filter: "v > 0", end: "reject", marked: true},
		"cancelled without a filter":   {request: some, end: "cancel"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newScript(t)
				if c.first {
					s.configure("first-rows", []string{"a"})
				}
				s.transaction("create a")
				s.connector("given", nil)
				g, rel := s.tables, s.table("a").relation()
				def, _ := g.schedule.Table(rel.OID)
				def.Where = c.filter
				p := checkpoint.TableProgress{State: checkpoint.TableReading, Key: def.Key, Request: c.request}
				for i := range c.waiting {
					p.Again = append(p.Again, []string{strconv.Itoa(i)})
				}
				g.schedule.Set(def, p)

				g.Begin(1000)
				_, err := g.Change(t.Context(), &replication.Change{
					Op: replication.OpCreate, Relation: rel, Txn: &replication.Transaction{CommitLSN: s.db.end + 1},
					New: replication.Tuple{{Kind: replication.ValueText, Text: []byte("x")}, {Kind: replication.ValueUnchanged}},
				}, time.Now())
				s.check(err)
				if c.end == "cancel" && !g.controls.controlTable(checkpoint.ActionCancel, def, time.Now()) {
					t.Fatal("the read is not cancelled")
				}
				if c.end == "reject" && !g.controls.failRequest(def, &pgconn.PgError{Code: "22012"}) {
					t.Fatal("the read goes on")
				}
				marks := g.members.Marks("s.a")
				if slices.ContainsFunc(marks, func(m checkpoint.StaleMark) bool {
					return stale.Incomplete.Is(m) && strings.Contains(stale.Line("s.a", m), "walrelay snapshot")
				}) != c.marked {
					t.Errorf("marks %v, want one: %t", marks, c.marked)
				}
			})
		})
	}
}
