package repair

import (
	"iter"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/tables/audit"
	"github.com/walrelay/walrelay/internal/tables/stale"
	"github.com/walrelay/walrelay/internal/tables/sweep"
	"github.com/walrelay/walrelay/internal/tables/tablestate"
	"github.com/walrelay/walrelay/router"
	"github.com/walrelay/walrelay/snapshot"
)

// Forecast asks decideExtent about a change that the connector has not seen yet. It assumes that the table is not being
// read by then.
type Forecast struct {
	Table   snapshot.Table
	Marks   []checkpoint.StaleMark
	Members iter.Seq2[string, checkpoint.Member] // after the change, by schema.table
	Records router.Options
	Topic   func(schema, table string) string

	TypedKeys, FormerKeyTypes bool // see extentFacts
}

// Before reports what a need causes before any comparison. If neither result is true, the table is repaired whole.
func (f Forecast) Before(facts tablestate.Facts, n tablestate.Need) (sendsDifference, resends bool) {
	sends := decideExtent(f.facts(facts, n)).extent
	return sends == theDifference, sends == resend
}

// SendsWhole reports whether all rows are sent once a comparison has found so many changed rows, and keys that are gone.
func (f Forecast) SendsWhole(facts tablestate.Facts, cause stale.Cause, rows, changed, gone int64) bool {
	e := f.facts(facts, tablestate.Need{Cause: cause})
	e.result = &audit.Result{Differences: map[string]int64{differing: changed, extra: gone}}
	e.result.TableRows, e.result.Keys = rows, sweep.KeyList{0} // it matters only that the comparison lists some
	return decideExtent(e).extent != theDifference
}

func (f Forecast) facts(p tablestate.Facts, n tablestate.Need) extentFacts {
	return extentFacts{
		question: question{needs: []tablestate.Need{n}}, marks: f.Marks,
		wanted: p.Wanted, compares: p.Compares, keyed: p.Keyed, readsByKey: !f.Table.Whole,
		typedKeys: f.TypedKeys, formerKeyTypes: f.FormerKeyTypes, formerName: f.hasFormerName(),
		lookAlikes: anonymousNeighbors(f.Table, &f.Records, f.Members, f.Topic) != nil,
	}
}

// hasFormerName reports whether the table has used its topic under another name.
func (f Forecast) hasFormerName() bool {
	for name, m := range f.Members {
		if m.OID != f.Table.OID || name == f.Table.String() {
			continue
		}
		if former := tablestate.Named(name); f.Topic(former.Schema, former.Name) == f.Topic(f.Table.Schema, f.Table.Name) {
			return true
		}
	}
	return false
}
