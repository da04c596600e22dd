package router

import (
	"slices"
	"time"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/schema"
)

// dimensionsPeriod is how long the rows of reads use the same dimensions. Unlike the stream, a read gets no sign of an
// ALTER TABLE that changes only those.
const dimensionsPeriod = time.Second

// hasOldDimensions reports whether a row of a read needs a new plan.
func (p *tablePlan) hasOldDimensions(c *replication.Change) bool {
	return p.hasDimensions && c.Read != nil && c.Read.Time.Sub(p.firstRead) > dimensionsPeriod
}

// nestArrays gives the arrays in the schema of a table's values their declared dimensions. Key columns stay flat,
// because the schema of a key is part of its bytes.
func (r *Router) nestArrays(
	p *tablePlan, first *replication.Change, types []*format.Type, value *schema.Type,
) (err error) {
	if !r.wire.Value.Registered() || len(types) == 0 {
		return nil
	}
	declared := make([]int, len(types))
	isArray := func(t *format.Type) bool { return t != nil && t.Kind == format.KindArray }
	if p.hasDimensions = r.o.Dimensions != nil && slices.ContainsFunc(types, isArray); p.hasDimensions {
		if declared, err = r.o.Dimensions(first); err != nil {
			return err
		}
	}
	if first.Read != nil {
		p.firstRead = first.Read.Time
	}
	rows := []*schema.Type{value}
	if !r.o.Unwrapped {
		rows = value.Fields[:2] // before and after
	}
	for _, row := range rows {
		fields := row.Fields
		for i, t := range types {
			if p.columns[i].excluded {
				continue
			}
			if !slices.Contains(p.key, i) {
				fields[0].Nest(t, declared[i])
			}
			fields = fields[1:]
		}
	}
	return nil
}
