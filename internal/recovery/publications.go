package recovery

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/replication"
)

// horizons returns the publications for the checkpoint of a new slot at confirmed. One that is known to be newer than
// the slot has no horizon. If another one is newer, the server reports that before anything is lost.
func (s *session) horizons(confirmed checkpoint.LSN) (list []checkpoint.Publication) {
	for _, name := range s.o.PublicationNames() {
		p := checkpoint.Publication{Name: name}
		if !slices.Contains(s.tooNew, name) {
			p.Horizon = confirmed
		}
		list = append(list, p)
	}
	return list
}

// publishGenerated gives managed publications from an older server the option that they have from PostgreSQL 18 on.
// The next start would be too late: until then, the server rejects updates of a table whose replica identity includes
// a stored generated column.
func (s *session) publishGenerated(ctx context.Context) error {
	if s.o.Existing || s.DB.Version < 180000 || s.DB.InRecovery {
		return nil
	}
	claims, err := replication.ReadClaims(ctx, s.Conn, s.o.Publications.Owner)
	if err != nil {
		return err
	}
	for _, name := range s.o.ManagedNames() {
		p, _, err := replication.ReadPublication(ctx, s.Conn, name)
		if err != nil {
			return err
		}
		if p.GeneratedStored || !claims.Owns(name) {
			continue
		}
		sql := "ALTER PUBLICATION " + quoting.SQLName(name) + " SET (publish_generated_columns = stored)"
		if _, err := s.Conn.Exec(ctx, sql); err != nil {
			return fmt.Errorf("an administrator must run %s: %w", sql, err)
		}
	}
	return nil
}

// unpublished returns the tables that the checkpoint lists as captured, but that are in no publication.
func (s *session) unpublished(ctx context.Context) (names []string, err error) {
	published, err := s.Published(ctx)
	for _, name := range slices.Sorted(maps.Keys(s.Live.Members)) {
		if checkpoint.IsCaptured(s.Live.Members[name]) && !published[name] {
			names = append(names, name)
		}
	}
	return names, err
}
