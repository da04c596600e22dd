package outbox

import (
	"fmt"
	"testing"

	"github.com/walrelay/walrelay/internal/connector"
)

func TestConstraintsThatRejectTheMarkAreFound(t *testing.T) {
	s := newStand(t, `CREATE TABLE outbox (event_id serial, "the State" text DEFAULT 'pending', tries int NOT NULL,
  created_at timestamptz DEFAULT now(), published_at timestamptz,
  CONSTRAINT alone CHECK (published_at IS NULL),
  CONSTRAINT harmless CHECK (published_at >= created_at),
  CONSTRAINT numbered CHECK (published_at IS NULL OR event_id = 1),
  CONSTRAINT required CHECK (published_at IS NULL OR tries > 0),
  CONSTRAINT tied CHECK ((published_at IS NULL) = ("the State" LIKE 'pend%')),
  CONSTRAINT unrelated CHECK (tries < 9))`)
	table, conn := byPublishedAt(s, connector.AfterMark), s.connect()
	expect := func(want string) {
		t.Helper()
		if got, err := table.MarkObstacles(t.Context(), conn); err != nil || fmt.Sprint(got) != want {
			t.Errorf("got %v, %v; want %s", got, err, want)
		}
	}
	expect("[{alone true} {numbered false} {required false} {tied false}]")
	s.Exec("INSERT INTO outbox (tries) VALUES (1)")
	expect("[{alone true} {tied true}]")
}
