package capture

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/walrelay/walrelay/internal/tables/content"
	"github.com/walrelay/walrelay/replication"
)

// migratingDatabase commits a migration right after the first query for layouts.
type migratingDatabase struct {
	*fakeDatabase
	migrate func()
}

func (d *migratingDatabase) Layouts(_ context.Context, oids []uint32) (map[uint32]content.Layout, error) {
	layouts := map[uint32]content.Layout{}
	for _, oid := range oids {
		layouts[oid] = content.Layout{Files: int64(d.byOID(oid).file)}
	}
	d.migrate()
	d.migrate = func() {}
	return layouts, nil
}

func TestAPollThatFindsAMigrationHasItsLayoutToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScript(t)
		s.transaction("create a 1")
		s.start()
		s.run()
		db := &migratingDatabase{s.db, func() { s.transaction("rewrite a") }}
		s.watcher.open = func(*replication.Conn) Catalog { return db }

		u, err := s.watcher.Poll(t.Context(), nil, nil, true)
		s.check(err)
		if u.members.Settled() {
			t.Fatal("the poll has not found the rewrite")
		}
		if a := s.table("a"); u.layouts[a.oid].Files != int64(a.file) {
			t.Errorf("the layout is that of file %d, want %d", u.layouts[a.oid].Files, a.file)
		}
	})
}
