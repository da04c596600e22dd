package partitions

import (
	"errors"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/dev/harness"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func TestARestartAfterACrashDoesNotHideAnAttachment(t *testing.T) {
	pg := harness.Postgres(t, harness.Dedicated())
	pg.Exec(`CREATE TABLE p (d int) PARTITION BY LIST (d); CREATE PUBLICATION pub FOR TABLE p`)
	beforeCrash := time.Now()
	pg.Exec(`CREATE TABLE filled AS SELECT 1 AS d; ALTER TABLE p ATTACH PARTITION filled FOR VALUES IN (1)`)
	err := errors.Join(pg.Server.Quit(), pg.Server.Restart(t.Context(), nil), pg.Server.Restart(t.Context(), nil))
	if err != nil {
		t.Fatal(err)
	}
	conn, err := replication.Connect(t.Context(), pg.DSN(), "test")
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context())
	oids, err := replication.Named(t.Context(), conn, []string{"public.p"})
	if err != nil {
		t.Fatal(err)
	}
	looksCreated := func(compared time.Time) bool {
		trees, _, err := NewCatalog(conn, []string{"pub"}, compared).Trees(t.Context(), []uint32{oids["public.p"]}, "")
		if err != nil {
			t.Fatal(err)
		}
		return trees[0].Parts[0].CreatedAsPartition
	}
	if !looksCreated(time.Now()) {
		t.Fatal("the catalog itself shows the attachment, so the test proves nothing")
	}
	if looksCreated(beforeCrash) {
		t.Error("the table counts as created empty, so its row is not read")
	}
}

// outboxTracker resumes with the outbox 1. It adds the reason of each warning to marks.
func outboxTracker(cp checkpoint.Checkpoint, marks *[]string) *Tracker {
	s := snapshot.NewSchedule(nil, []snapshot.Table{{OID: 1, Outbox: true}}, nil)
	note := func(_ string, _ uint32, m stale.Mark, text string) { *marks = append(*marks, m.WithText(text).Reason) }
	return NewTracker(cp, s, note, zerolog.Nop())
}

func TestTheTimeOfAPollIsStoredOnlyWithItsTrees(t *testing.T) {
	polled := func(second int64) checkpoint.Checkpoint {
		return checkpoint.Checkpoint{LastPoll: checkpoint.CatalogPoll{At: time.Unix(second, 0)}}
	}
	for name, c := range map[string]struct {
		deferred, locked bool
		want             int64
	}{
		"stored":   {want: 2},
		"deferred": {deferred: true, want: 1},
		"locked":   {locked: true, want: 1},
	} {
		p, cp := outboxTracker(polled(1), nil), polled(2)
		p.Polled(nil, c.locked)
		p.Update([]Change{{Root: 1, Deferred: c.deferred}}, 0, time.Now())
		if p.Checkpoint(&cp); cp.LastPoll.At.Unix() != c.want {
			t.Errorf("%s: the checkpoint has poll %d, want %d", name, cp.LastPoll.At.Unix(), c.want)
		}
	}
}

// On PostgreSQL 14, a partition is attached to an outbox. The process ends before it has a new walsender.
func TestADeferredLeafOfAnOutboxIsNotForgotten(t *testing.T) {
	tree := checkpoint.Tree{2: {Name: "leaf", File: 2}}
	for name, c := range map[string]struct {
		found Change
		want  []string
	}{
		"it is dropped":      {Change{Root: 1, vanished: []uint32{2}}, []string{"partition leaf attached"}},
		"it is still unused": {Change{Root: 1, Tree: tree}, nil},
	} {
		var marks []string
		p := outboxTracker(checkpoint.Checkpoint{}, &marks)
		p.Update([]Change{{Root: 1, Tree: tree, Deferred: true}}, 0, time.Now())
		p = outboxTracker(checkpoint.Checkpoint{Bindings: p.Bind(nil)}, &marks)
		p.Update([]Change{c.found}, 0, time.Now())
		if !slices.Equal(marks, c.want) || len(p.seen.all()) > 0 {
			t.Errorf("%s: warnings %q, want %q; leaves left: %v", name, marks, c.want, p.seen.all())
		}
	}
}
