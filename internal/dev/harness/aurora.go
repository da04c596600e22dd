package harness

import "github.com/walrelay/walrelay/internal/dev/hosting"

// LikeAurora makes the test's database refuse the functions that hosting.Aurora lists. If the server has
// Setting("wal_level", "replica"), it refuses the WAL positions too, as a new cluster does. It returns pg.
func (pg *PG) LikeAurora() *PG {
	pg.t.Helper()
	pg.Exec(hosting.Aurora(pg.Value("SHOW wal_level") == "logical"))
	return pg
}
