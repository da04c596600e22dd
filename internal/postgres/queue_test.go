package postgres

import (
	"testing"
	"testing/synctest"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

func TestNoConnectionIsGivenUpForALimitThatTheApplicationShares(t *testing.T) {
	for routine, want := range map[string]bool{
		"InitializeSessionUserId": true, "CheckMyDatabase": false, "InitPostgres": false, "InitProcess": false,
	} {
		synctest.Test(t, func(t *testing.T) {
			q := NewQueue()
			before := q.wanted
			_, err := q.Open(t.Context(), func() (*pgx.Conn, error) {
				return nil, &pgconn.PgError{Code: "53300", Routine: routine}
			})
			if asked := q.wanted != before; asked != want || !AtLimit(err) {
				t.Errorf("%s: asked for idle connections: %t; %v", routine, asked, err)
			}
		})
	}
}
