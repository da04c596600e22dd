package router

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
	"github.com/walrelay/walrelay/router/schema"
)

// A value is unfit if its schema cannot express it, so that consumers read null. Its row is then not whole.

// unfitValues returns the values of an overflow header by their paths. The placeholder of an unchanged value is left
// out, because an earlier record has that value.
func (p *tablePlan) unfitValues(overflow []byte) map[string]json.RawMessage {
	if len(overflow) == 0 {
		return nil
	}
	var values map[string]json.RawMessage
	if json.Unmarshal(overflow, &values) != nil { // the header of another producer; decoding reports its record
		return nil
	}
	maps.DeleteFunc(values, func(_ string, value json.RawMessage) bool {
		return slices.ContainsFunc(p.columns, func(c columnPlan) bool { return bytes.Equal(c.unavailable, value) })
	})
	return values
}

// hasUnfitValue reports whether the new row of w, whose value was converted last, has an unfit value.
func (r *Router) hasUnfitValue(p *tablePlan, w *rowRecord) bool {
	if w.op == replication.OpDelete {
		return false
	}
	for path := range p.unfitValues(r.wire.overflow) {
		if r.o.Unwrapped || strings.HasPrefix(path, "after.") {
			return true
		}
	}
	return p.hasSpecialDecimal(w.after, w.fill)
}

// planDecimals sets p.preciseDecimals.
func (r *Router) planDecimals(p *tablePlan, types []*format.Type) error {
	if r.o.Debezium == nil || !r.wire.Value.Registered() {
		return nil
	}
	d, err := r.o.Debezium.Resolve()
	if err != nil || d.Decimal != format.DecimalPrecise {
		return err
	}
	for i, t := range types {
		if t = t.Underlying(); t != nil && t.Kind == format.KindArray {
			t = t.Elem.Underlying()
		}
		if t != nil && t.OID == pgtype.NumericOID {
			p.preciseDecimals = append(p.preciseDecimals, i)
		}
	}
	return nil
}

// hasSpecialDecimal reports whether a row has a NaN or an infinity that decimal-handling precise makes null.
func (p *tablePlan) hasSpecialDecimal(row, fill replication.Tuple) bool {
	return slices.ContainsFunc(p.preciseDecimals, func(i int) bool {
		v := p.sentValue(i, row, fill, false)
		if v == nil || v.Kind != replication.ValueText {
			return false
		}
		return bytes.Contains(v.Text, []byte("NaN")) || bytes.Contains(v.Text, []byte("Infinity"))
	})
}

// MarkUnfit returns a decoded value in which each unfit value is wrapped, as in {"overflow":"NaN"}. So a record that
// has a value only in its header differs from a row that fits today's schema. marked reports whether there is such a
// value. It may be called concurrently with other methods.
func (f *RowForm) MarkUnfit(value, overflow []byte) (_ []byte, marked bool) {
	unfit := f.p.unfitValues(overflow)
	if len(unfit) == 0 || !json.Valid(value) {
		return value, false
	}
	for path, v := range unfit {
		unfit[path] = slices.Concat([]byte("{"), format.QuoteName(schema.OverflowHeader), v, []byte("}"))
	}
	return schema.ReplaceColumns(value, unfit), true
}

// Unfit reports whether the row of the last AppendRow has an unfit value.
func (f *RowForm) Unfit() bool { return f.unfit }
