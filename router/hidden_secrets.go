package router

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/naming"
	"github.com/walrelay/walrelay/replication"
	"github.com/walrelay/walrelay/router/format"
)

// undecidedSecrets returns the indexes of the columns that source.secrets withholds from a change. It goes by the names
// in the change itself, so it does not depend on a catalog poll. hidden is the result of Router.hidden.
func (r *Router) undecidedSecrets(c *replication.Change, hidden *ColumnOptions) (withheld []int, err error) {
	secrets, rel := r.o.Secrets, c.Relation
	if secrets == nil {
		return nil, nil
	}
	var others []int
	for i, column := range rel.Columns {
		if hidden.omits(column.Name) || hidden.follows(column.Name) || r.listsByName(rel.OID, column.Name) {
			continue
		}
		looks, err := r.looksSecret(rel.Name, column)
		if err != nil {
			return nil, err
		}
		if secrets.Withholds(rel.OID, column.Name, looks) {
			withheld = append(withheld, i)
		} else {
			others = append(others, i)
		}
	}
	if r.o.Attributes == nil || len(withheld)+len(secrets.Withheld(rel.OID)) == 0 {
		return withheld, nil
	}
	more, err := r.followSecrets(c, withheld, others)
	return append(withheld, more...), err
}

// listsByName reports whether an include list has the very name of a column, which is the decision to send it.
func (r *Router) listsByName(oid uint32, column string) bool {
	g := r.guards[oid]
	return g != nil && slices.Contains(g.hidden.Include, glob.ColumnEntry(glob.OriginalColumn(column)))
}

// followSecrets stores the numbers of the withheld columns. It returns those of the others that have a stored number,
// are generated from a column that has, or have come with the table's first secret.
func (r *Router) followSecrets(c *replication.Change, withheld, others []int) (more []int, err error) {
	secrets, rel := r.o.Secrets, c.Relation
	if c.Txn == nil && c.Read == nil { // a definition from the catalog is as current as a row that was just read
		c = &replication.Change{Relation: rel, Read: &replication.ReadPoint{}}
	}
	attributes, err := r.o.Attributes(c)
	if err != nil || len(attributes) == 0 { // only names are left of a dropped table
		return nil, err
	}
	candidates := new(guard).candidates(rel, attributes)
	for i, found := range candidates {
		// After DROP COLUMN token, ADD COLUMN city, both fit the last position. The name decides then.
		hasName := func(at int) bool { return at < len(attributes) && attributes[at].Name == rel.Columns[i].Name }
		if n := slices.IndexFunc(found, hasName); n >= 0 {
			candidates[i] = found[n : n+1]
		}
	}
	for _, i := range withheld {
		if found := candidates[i]; len(found) == 1 && found[0] < len(attributes) {
			secrets.Follow(rel.OID, int16(found[0]+1), cmp.Or(attributes[found[0]].Name, rel.Columns[i].Name))
		}
	}
	followed := secrets.Withheld(rel.OID)
	isFollowed := func(number int16) bool { return followed[number] != "" }
	isSecret := func(at int) bool {
		isDerived := at < len(attributes) && slices.ContainsFunc(attributes[at].GeneratedFrom, isFollowed)
		return isDerived || isFollowed(int16(at+1))
	}
	for _, i := range others {
		isNew := secrets.Withholds(rel.OID, rel.Columns[i].Name, false) // the table may have begun to hide just now
		if isNew || slices.ContainsFunc(candidates[i], isSecret) {
			more = append(more, i)
		}
	}
	return more, nil
}

// followsSecrets reports whether a table has withheld columns that are known by their numbers.
func (r *Router) followsSecrets(oid uint32) bool {
	return r.o.Secrets != nil && len(r.o.Secrets.Withheld(oid)) > 0
}

func (r *Router) looksSecret(table string, c replication.Column) (bool, error) {
	if !naming.LooksSecret(table, c.Name, "S") { // a text would not
		return false, nil
	}
	t, err := r.typeOf(c.TypeOID)
	if err != nil {
		return false, fmt.Errorf("look up the type of column %s: %w", c.Name, err)
	}
	return t == nil || naming.LooksSecret(table, c.Name, typeCategory(t.Underlying())), nil
}

// typeCategory returns the category of a type, as far as naming.LooksSecret distinguishes it.
func typeCategory(t *format.Type) string {
	switch t.OID {
	case pgtype.UUIDOID:
		return naming.CategoryUUID
	case pgtype.BoolOID:
		return "B"
	case pgtype.DateOID, pgtype.TimeOID, pgtype.TimetzOID, pgtype.TimestampOID, pgtype.TimestamptzOID:
		return "D"
	case pgtype.IntervalOID:
		return "T"
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.NumericOID, pgtype.Float4OID, pgtype.Float8OID,
		pgtype.OIDOID:
		return "N"
	}
	if t.Kind == format.KindEnum {
		return "E"
	}
	if t.Schema == "pg_catalog" && t.Name == "money" {
		return "N"
	}
	return "U"
}

// checkSecretKey returns a refusal if a withheld column is part of the record key.
func (p *tablePlan) checkSecretKey(withheld []int) error {
	for _, i := range p.key {
		if slices.Contains(withheld, i) {
			return &checkpoint.Refusal{
				What:   fmt.Sprintf("key column %s.%s looks like a secret, or is new", p.label, p.rel.Columns[i].Name),
				Risk:   "it would be sent in clear, because a record key cannot lack it",
				Remedy: "mask or include it under source.columns; walrelay check prints the lines",
			}
		}
	}
	return nil
}
