package router

import (
	"bytes"
	"errors"
	"slices"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// planKey chooses the key columns and their order.
func (r *Router) planKey(p *tablePlan, first *replication.Change) (err error) {
	names := glob.Value(r.o.Keys, p.label)
	if r.o.Key != nil {
		if p.keyLayout, err = r.o.Key(first); err != nil {
			return err
		}
	}
	if len(names) == 0 {
		for _, c := range p.keyLayout {
			names = append(names, c.Name)
		}
	}
	p.javaKey = r.o.Debezium != nil && !r.wire.Key.Registered()
	return p.chooseKey(names, r.o.Debezium != nil)
}

// ForgetKey makes the Router choose a table's key again. Until then the table has no claim on its topic.
func (r *Router) ForgetKey(oid uint32) {
	r.claimed.release(oid)
	delete(r.plans, oid)
	delete(r.readPlans, oid)
	r.last = nil
}

// keyField completes the schema of key column i from the key's layout.
func (s *debeziumShape) keyField(p *tablePlan, i int, f format.ConnectField) format.ConnectField {
	for _, c := range p.keyLayout {
		if c.Name != f.Name {
			continue
		}
		if f.Optional = c.Nullable; p.columns[i].mask == nil {
			f.Default = s.o.DefaultValue(f.Type, f.Mod, c.Default)
		}
	}
	return f
}

// allowNullKey edits the schema of one key whose column i is NULL. If the column was NOT NULL when the layout was
// stored, consumers would reject the key. The schema keeps its length, which keyPayload relies on.
func (p *tablePlan) allowNullKey(schema []byte, i int) {
	for _, c := range p.keyLayout {
		if c.Name == p.rel.Columns[i].Name && !c.Nullable {
			copy(schema, bytes.ReplaceAll(schema, []byte(`"optional":false`), []byte(`"optional": true`)))
		}
	}
}

var errNullKey = errors.New("NaN and infinity cannot be part of a key with decimal-handling precise")

// rejectNullKeys makes a value an error if it is part of the key and would become null. Several rows would share
// that key.
func (p *tablePlan) rejectNullKeys(types []*format.Type) {
	for i, t := range types {
		if t = t.Underlying(); t == nil || t.Name != "numeric" || !slices.Contains(p.key, i) {
			continue
		}
		encode := p.columns[i].append
		p.columns[i].append = func(dst, text []byte) ([]byte, error) {
			out, err := encode(dst, text)
			if bytes.Equal(out[len(dst):], []byte("null")) {
				return dst, errNullKey
			}
			return out, err
		}
	}
}
