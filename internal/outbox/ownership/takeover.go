package ownership

import (
	"context"
	"fmt"
	"slices"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/connector"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/snapshot"
)

// With after: keep, delivered rows look pending. A connector that takes such an outbox over would send them all again.

// recordedRoute is a route in a publication's comment.
type recordedRoute struct {
	route
	Keeps  bool `json:"keeps,omitempty"`
	Former bool `json:"former,omitempty"` // its entry is gone, and no other connector has taken over yet
}

// toRecord returns the present routes, and the former ones that have left delivered rows unmarked.
func (s *Sender) toRecord(all map[string]Neighbour) []recordedRoute {
	list := []recordedRoute{} // an empty one shows that the connector's partitioned and keyless tables are no outboxes
	sent := slices.Clone(s.routes)
	for _, r := range s.routes {
		_, hasKept := routeOf(all[s.spec.Router.Name].kept, r.Outbox) // a later after: mark leaves those rows alone
		list = append(list, recordedRoute{route: r, Keeps: hasKept || s.spec.After.Of(r.Outbox) == connector.AfterKeep})
	}
	for name, n := range all {
		if name != s.spec.Router.Name {
			sent = append(sent, n.routes...)
		}
	}
	for _, r := range all[s.spec.Router.Name].kept {
		if next, found := routeOf(sent, r.Outbox); !found || !next.doubles(r) {
			list = append(list, recordedRoute{route: r, Keeps: true, Former: true})
		}
	}
	return list
}

// verifyTakeover refuses to begin an outbox with its pending rows, if another connector has sent and kept them.
func (s *Sender) verifyTakeover(ctx context.Context, conn *replication.Conn, stored checkpoint.Checkpoint) error {
	beginning := slices.DeleteFunc(slices.Clone(s.routes), func(r route) bool {
		return r.hasBegun(stored) || glob.Value(s.spec.Snapshot.Outbox, r.Outbox) != snapshot.BacklogPending
	})
	if len(beginning) == 0 || s.polls || s.spec.Snapshot.Never {
		return nil
	}
	all, _, err := Neighbours(ctx, conn)
	if err != nil {
		return err
	}
	delete(all, s.spec.Router.Name)
	for name, n := range all {
		for _, own := range beginning {
			if theirs, found := routeOf(n.kept, own.Outbox); found && own.doubles(theirs) {
				return &checkpoint.Refusal{
					What: fmt.Sprintf("connector %s has sent outbox %s with after: keep", name, own.Outbox),
					Risk: "its delivered rows look pending, and would be sent again",
					Remedy: "set snapshot: none in the entry, " +
						"as in docs/how-to/outbox.md#move-an-outbox-to-another-connector; " +
						"if some rows are unsent, delete the delivered ones, and set snapshot: all instead",
				}
			}
		}
	}
	return nil
}
