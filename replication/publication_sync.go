package replication

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/checkpoint/advise"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
)

// Changes describes what Sync did, for the log and for the snapshots that follow.
type Changes struct {
	Created  []string         // publications created
	Altered  []string         // publications whose options were set
	Repaired []string         // publications that lost schemas, row filters or column lists
	Added    []PublishedTable // not published by us before
	Removed  []PublishedTable // not published by us any more
	Moved    []PublishedTable // from one of our publications to the other
	Locked   []PublishedTable // left for a later call, because another session locks them
}

// IsZero reports whether nothing was changed.
func (c Changes) IsZero() bool {
	return len(c.Created)+len(c.Altered)+len(c.Repaired)+len(c.Added)+len(c.Removed)+len(c.Moved) == 0
}

// add records a move that was committed.
func (c *Changes) add(m move) {
	switch {
	case m.from == m.to: // repaired
	case m.from != "" && m.to != "", m.stays:
		c.Moved = append(c.Moved, m.table)
	case m.to != "":
		c.Added = append(c.Added, m.table)
	default:
		c.Removed = append(c.Removed, m.table)
	}
}

// Sync makes the two managed publications match the plan. It creates them, even if empty, and adds, drops and moves
// tables. A table moves within one transaction, so no change is missed. If nothing differs, Sync writes nothing and
// needs no privileges.
//
// It uses one transaction per 2,000 tables, and one for each table that is locked. It skips a table that was dropped,
// renamed or left without a replica identity since the plan. After an error, another call does the rest. Refusals come
// before the first change. Never call it with publication-mode: existing.
func Sync(ctx context.Context, conn *pgx.Conn, plan Plan) (Changes, error) {
	db, err := ReadDatabase(ctx, conn)
	if err != nil {
		return Changes{}, err
	}
	work, err := prepareSync(ctx, conn, db, plan)
	if err != nil {
		return Changes{}, err
	}
	return applySync(ctx, conn, work)
}

// InSync reports whether Sync would do nothing. It changes nothing, and returns the refusals of Sync.
func InSync(ctx context.Context, conn *pgx.Conn, db Database, plan Plan) (bool, error) {
	work, err := prepareSync(ctx, conn, db, plan)
	if err != nil {
		return false, err
	}
	differs := func(t target) bool { return !t.exists || t.optionsDiffer() || t.needsRepair() }
	return len(work.todo)+len(work.claims) == 0 && !slices.ContainsFunc(work.targets, differs), nil
}

// syncWork is the difference between a plan and the publications.
type syncWork struct {
	targets []target
	todo    []move
	claims  []string // statements that record the owner
	role    Role
}

func prepareSync(ctx context.Context, conn *pgx.Conn, db Database, plan Plan) (_ *syncWork, err error) {
	generated := db.Version >= 180000
	targets := []target{
		{name: plan.Publication, want: plan.All, generated: generated},
		{name: plan.InsertPublication, want: plan.Insert, generated: generated, insertOnly: true},
	}
	read := func(t *target) func() error {
		return func() (err error) {
			if t.have, t.exists, err = ReadPublication(ctx, conn, t.name); err != nil {
				return err
			}
			return t.compareFilters(ctx, conn, plan.Rows)
		}
	}
	var claims Claims
	err = postgres.Together(ctx, conn, read(&targets[0]), read(&targets[1]), func() (err error) {
		claims, err = ReadClaims(ctx, conn, plan.Owner)
		return err
	})
	if err != nil {
		return nil, err
	}
	claims.Known = plan.Known
	for i := range targets {
		targets[i].ours = claims.Manages(targets[i].name)
		targets[i].acceptPlanned()
		targets[i].acceptUnlisted(plan.Listed)
	}
	if !plan.Owner.IsZero() { // VerifyStart has checked the publications without an owner
		if err := claims.VerifyPublications(true, plan.Publication, plan.InsertPublication); err != nil {
			return nil, &OwnerError{err}
		}
	}
	todo := plan.deferDrops(plan.keepUnlisted(moves(targets)))
	// A table that was dropped since the plan has left the publication, and so looks like one that must be added.
	if len(notOwned(plan, todo)) > 0 {
		outdated, err := mover{conn: conn, targets: targets}.outdated(ctx, todo)
		if err != nil {
			return nil, err
		}
		_, todo = splitMoves(todo, outdated)
	}
	if err := verifySync(db, plan, targets, todo); err != nil {
		return nil, err
	}
	return &syncWork{targets: targets, todo: todo, claims: claimSQL(targets, claims), role: db.Role}, nil
}

// acceptPlanned leaves the column list of a table that the plan counts as published, if the role could not add it
// again. A refusal would hold up all other tables.
func (t *target) acceptPlanned() {
	for i, have := range t.have.Tables {
		if !t.ours || !have.ColumnList {
			continue
		}
		stays := func(w Table) bool {
			return w.OID == have.OID && !w.Owned && w.Publisher == "" && slices.Contains(w.Publications, t.name)
		}
		if slices.ContainsFunc(t.want, stays) {
			t.have.Tables[i].ColumnList = false
		}
	}
}

// acceptUnlisted leaves the row filter and column list of a table that the plan neither has nor may remove.
func (t *target) acceptUnlisted(listed map[uint32]bool) {
	for i, have := range t.have.Tables {
		if !t.ours || listed == nil || listed[have.OID] {
			continue
		}
		if !slices.ContainsFunc(t.want, func(w Table) bool { return w.OID == have.OID }) {
			t.have.Tables[i].Filter, t.have.Tables[i].ColumnList = false, false
		}
	}
}

// verifySync refuses a plan that cannot be applied, before anything is changed.
func verifySync(db Database, plan Plan, targets []target, todo []move) error {
	var problems []error
	create := false
	for _, t := range targets {
		if !t.exists {
			create = true
			continue
		}
		touched := t.optionsDiffer() || t.needsRepair() || slices.ContainsFunc(todo,
			func(m move) bool { return m.from == t.name || m.to == t.name })
		problems = append(problems, verifyManaged(t, touched, db.Role)...)
	}
	if create && !db.Role.Create {
		r := advise.WithChange(&checkpoint.Refusal{
			What: fmt.Sprintf("role %q may not create publications in database %q", db.Role.Name, db.Name),
			SQL:  db.GrantCreateSQL(),
		}, checkpoint.ServerChange{Effect: advise.GrantsCreate})
		problems = append(problems, advise.With(r, problem.Run(r.SQL),
			"or let the tables' owner create the publication and set source.publication-mode: existing"))
	}
	if foreign := notOwned(plan, todo); len(foreign) > 0 {
		refusal := advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("role %q does not own tables that have to be added to a publication: %s",
				db.Role.Name, names(foreign, shownNames)),
		},
			foreignRemedy(plan, foreign[0], !create),
			"or exclude them in source.tables")
		if !create {
			refusal.SQL = addForeignSQL(plan, targets, foreign)
		}
		problems = append(problems, refusal)
	}
	return errors.Join(problems...)
}

// verifyManaged checks a managed publication that already exists. It may have been created by hand, in a form that
// managed mode cannot maintain. That may be intended, so it is only repaired if it is recorded as ours.
func verifyManaged(t target, touched bool, role Role) (problems []error) {
	name := quote(t.name)
	if t.have.AllTables || len(t.have.Schemas) > 0 && !t.ours {
		what, remedy := "FOR ALL TABLES", "set source.publication-mode: existing to use it as it is"
		if !t.have.AllTables {
			what = "FOR TABLES IN SCHEMA " + strings.Join(t.have.Schemas, ", ")
			remedy += "; or, if nobody else uses it: " + t.dropSchemasSQL()
		}
		problems = append(problems, &checkpoint.Refusal{
			What: fmt.Sprintf("publication %s is %s, so its tables cannot be kept in sync with source.tables",
				name, what),
			Remedy: remedy,
		})
	}
	var narrowed, sql []string
	for _, p := range t.have.Tables {
		if p.narrowed() && !t.ours {
			narrowed, sql = append(narrowed, p.String()), append(sql, quoting.SQLName(p.Schema, p.Name))
		}
	}
	if len(narrowed) > 0 {
		problems = append(problems, advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("publication %s has row filters or column lists: %s",
				name, strings.Join(narrowed, ", ")),
			Risk: "the excluded rows and columns would be silently missing",
		},
			"set source.publication-mode: existing if that is intended",
			fmt.Sprintf("otherwise ALTER PUBLICATION %s DROP TABLE %s, walrelay adds them again",
				name, strings.Join(sql, ", "))))
	}
	if touched && !t.have.Owned && t.have.Owner != role.Name { // a migration is tried as another role
		problems = append(problems, &checkpoint.Refusal{
			What: fmt.Sprintf("publication %s belongs to role %q and has to be altered, but role %q may not alter it",
				name, t.have.Owner, role.Name),
			Remedy: role.ownSQL(t.name) + ", or set source.publication-mode: existing",
		})
	}
	return problems
}

// notOwned returns the tables to be added that our role may not add.
func notOwned(plan Plan, todo []move) []Table {
	adding := map[uint32]bool{}
	for _, m := range todo {
		if m.to != "" {
			adding[m.table.OID] = true
		}
	}
	var foreign []Table
	for _, t := range slices.Concat(plan.All, plan.Insert) {
		if adding[t.OID] && !t.Owned && t.Publisher == "" {
			foreign = append(foreign, t)
		}
	}
	return foreign
}

// applySync creates and alters what differs.
func applySync(ctx context.Context, conn *pgx.Conn, work *syncWork) (Changes, error) {
	targets, todo := work.targets, work.todo
	var (
		changes Changes
		head    []string
	)
	for _, t := range targets {
		switch {
		case !t.exists:
			head = append(head, "CREATE PUBLICATION "+quote(t.name)+" WITH "+t.options())
			if work.role.canHandOver() {
				head = append(head, work.role.ownSQL(t.name))
			}
			changes.Created = append(changes.Created, t.name)
		case t.optionsDiffer():
			head = append(head, "ALTER PUBLICATION "+quote(t.name)+" SET "+t.options())
			changes.Altered = append(changes.Altered, t.name)
		}
		if t.needsRepair() {
			changes.Repaired = append(changes.Repaired, t.name)
		}
		if len(t.have.Schemas) > 0 {
			head = append(head, t.dropSchemasSQL())
		}
	}
	head = append(head, work.claims...)
	// Options come first, so that the insert-only publication stops publishing updates before it gets keyless
	// tables. Within one transaction either order is safe.
	for len(head)+len(todo) > 0 {
		n := min(len(todo), syncChunk)
		if err := (mover{conn, targets, &changes}).apply(ctx, head, todo[:n]); err != nil {
			return Changes{}, err
		}
		head, todo = nil, todo[n:]
	}
	return changes, nil
}

// alterStatements drops before it adds, so that no table is in both publications, even within the transaction.
func alterStatements(targets []target, todo []move) []string {
	var drops, adds []string
	for _, t := range targets {
		var drop, add []string
		for _, m := range todo {
			if m.from == t.name {
				drop = append(drop, m.sql)
			}
			switch filter := t.rows[m.table.String()]; {
			case m.to != t.name:
			case m.through != "" && filter == "":
				adds = append(adds, fmt.Sprintf("SELECT %s('%d'::pg_catalog.oid, %t)", m.through, m.table.OID, t.insertOnly))
			default:
				add = append(add, m.sql+whereSQL(filter))
			}
		}
		if len(drop) > 0 {
			drops = append(drops, "ALTER PUBLICATION "+quote(t.name)+" DROP TABLE "+strings.Join(drop, ", "))
		}
		if len(add) > 0 {
			adds = append(adds, "ALTER PUBLICATION "+quote(t.name)+" ADD TABLE "+strings.Join(add, ", "))
		}
	}
	return append(drops, adds...)
}
