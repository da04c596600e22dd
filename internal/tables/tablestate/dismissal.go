package tablestate

import (
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/connector/gapstate"
	"github.com/walrelay/walrelay/internal/tables/stale"
)

// DismissNamed is the action of the control request that ends the warnings which it names.
const DismissNamed checkpoint.Action = "dismiss-warnings"

// Stored is what an operator can dismiss by itself: the warnings of one table that have the same id.
type Stored struct {
	ID    problem.ID `json:"id"`
	Table string     `json:"table,omitempty"` // empty for the losses that belong to no table
	Texts []string   `json:"texts"`
}

// StoredWarnings groups the warnings of a table by their ids.
func StoredWarnings(table string, marks []checkpoint.StaleMark) (list []Stored) {
	for _, mark := range marks {
		id := stale.Parse(mark).Kind.ID()
		i := slices.IndexFunc(list, func(w Stored) bool { return w.ID == id })
		if i < 0 {
			i, list = len(list), append(list, Stored{ID: id, Table: table})
		}
		list[i].Texts = append(list[i].Texts, mark.Text)
	}
	return list
}

// StoredLosses returns the losses of recoveries that belong to no table. They have the id of an outbox's losses, so
// that one command ends all that a recovery has left.
func StoredLosses(texts []string) Stored { return Stored{ID: stale.Lost.ID(), Texts: texts} }

// StoredIncident returns the warning of an incident.
func StoredIncident(i gapstate.Incident) Stored {
	return Stored{ID: i.ID, Table: i.Table, Texts: i.Texts()}
}

// Has reports whether a mark of w's table belongs to w.
func (w Stored) Has(mark checkpoint.StaleMark) bool { return stale.Parse(mark).Kind.ID() == w.ID }

// NewDismissal returns the request to end these warnings. It names each by a digest of its texts, because a stopped
// connector applies the request later, and must then keep what the operator has not seen.
func NewDismissal(warnings []Stored, now time.Time) checkpoint.Request {
	var tables, digests []string
	for _, w := range warnings {
		digests = append(digests, w.digest())
		if w.Table != "" {
			tables = append(tables, w.Table)
		}
	}
	r := checkpoint.NewControl(DismissNamed, tables, now)
	r.Where = strings.Join(digests, " ")
	return r
}

// NamedBy reports whether r is a request of NewDismissal for w, as it is now.
func (w Stored) NamedBy(r checkpoint.Request) bool { return strings.Contains(r.Where, w.digest()) }

func (w Stored) digest() string {
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%q %q %q", w.ID, w.Table, w.Texts)))
}
