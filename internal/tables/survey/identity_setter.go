package survey

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/rs/zerolog"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/replication"
)

// This file, with identity_trial.go, sets the replica identities of source.replica-identity.
//
// The application must not notice. So a statement gives up on a lock quickly, and no table gets an identity under which
// UPDATE and DELETE would fail.

const (
	// lockTimeout is how long the application's statements can queue behind an ALTER TABLE that waits.
	lockTimeout = "200ms"
	// retryAfter is the time between two attempts on a table.
	retryAfter = 30 * time.Second
)

// IdentitySetter keeps the replica identities of captured tables as configured. It is not safe for concurrent use.
type IdentitySetter struct {
	// Identities maps schema.table, or a pattern, to full, default or index NAME.
	Identities map[string]string
	Captured   func(schema, table string) bool
	Primary    replication.Connector
	Logger     zerolog.Logger
	// Existing is the connector's publication, if somebody else manages it.
	Existing string

	failed map[string]identityFailure // by statement
}

type identityFailure struct {
	warning string
	at      time.Time
}

// IdentityChange is a table that does not have its configured identity.
type IdentityChange struct {
	Table  string
	Root   uint32 // the table itself, unless it is a partition
	SQL    string
	Clause string // the new identity in SQL, such as FULL
	// Obstacle, if not empty, is why SQL must not or cannot run.
	Obstacle string
	// ForOwner is SQL with its trial, if the only obstacle is that the role does not own the table.
	ForOwner string
	// BreaksWrites means that the identity has failed its IdentityTrial. SQL is empty then.
	BreaksWrites bool

	columns []string // of the new identity; nil for FULL
	// trial follows SQL in its transaction. It lets PostgreSQL repeat the IdentityTrial, because the catalog may have
	// changed.
	trial string
}

// Warning describes a change that has an obstacle.
func (c IdentityChange) Warning() string {
	return fmt.Sprintf("cannot apply source.replica-identity to %s: %s", c.Table, c.Obstacle)
}

// Partitions do not inherit an identity, so they are listed too. Each index comes with the name of its root.
const tablesSQL = `
SELECT n.nspname::text, c.relname::text, r.oid, rn.nspname::text, r.relname::text, c.relreplident::text,
       pg_catalog.pg_has_role(c.relowner, 'USAGE'),
       coalesce((SELECT min(a.attname::text) FROM pg_catalog.pg_attribute a
                  WHERE a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped), ''),
       (SELECT json_agg(json_build_object('name', x.relname, 'root', xr.relname, 'identity', i.indisreplident,
                                          'primary', i.indisprimary AND i.indimmediate, 'columns', ARRAY(
                 SELECT a.attname FROM pg_catalog.pg_attribute a
                  WHERE a.attrelid = c.oid AND a.attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1]))))
          FROM pg_catalog.pg_index i JOIN pg_catalog.pg_class x ON x.oid = i.indexrelid
          JOIN pg_catalog.pg_class xr ON xr.oid = coalesce(pg_catalog.pg_partition_root(x.oid), x.oid)
         WHERE i.indrelid = c.oid AND i.indisunique AND i.indisvalid)
  FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
  JOIN pg_catalog.pg_class r ON r.oid = coalesce(pg_catalog.pg_partition_root(c.oid), c.oid)
  JOIN pg_catalog.pg_namespace rn ON rn.oid = r.relnamespace
 WHERE c.relkind IN ('r', 'p') AND c.relpersistence = 'p' AND c.oid >= 16384 AND n.nspname <> 'information_schema'
   AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend d
                    WHERE d.classid = 'pg_catalog.pg_class'::regclass AND d.objid = c.oid AND d.deptype = 'e')`

type table struct {
	schema, name         string
	root                 uint32
	rootSchema, rootName string
	identity             string
	owned                bool
	column               string // any
	indexes              []index
}

type index struct {
	Name, Root        string
	Identity, Primary bool
	Columns           []string
}

// Due returns the changes that Apply would try.
func (s *IdentitySetter) Due(ctx context.Context, conn *replication.Conn) (changes []IdentityChange, err error) {
	if len(s.Identities) == 0 {
		return nil, nil
	}
	tables, err := postgres.Relist(ctx, conn, func(row pgx.CollectableRow) (t table, err error) {
		err = row.Scan(&t.schema, &t.name, &t.root, &t.rootSchema, &t.rootName, &t.identity, &t.owned, &t.column, &t.indexes)
		return t, err
	}, tablesSQL)
	if err != nil {
		return nil, fmt.Errorf("read replica identities: %w", err)
	}
	slices.SortFunc(tables, func(a, b table) int {
		return cmp.Or(cmp.Compare(a.schema, b.schema), cmp.Compare(a.name, b.name))
	})
	var ofRoots []IdentityChange // they follow those of partitions
	for _, t := range tables {
		switch c, due := t.change(s.wanted(t)); {
		case !due:
		case t.schema == t.rootSchema && t.name == t.rootName:
			ofRoots = append(ofRoots, c)
		default:
			changes = append(changes, c)
		}
	}
	return s.try(ctx, conn, append(changes, ofRoots...))
}

// try takes the SQL from the changes that would make writes fail.
func (s *IdentitySetter) try(ctx context.Context, conn *replication.Conn, changes []IdentityChange) ([]IdentityChange, error) {
	var roots []uint32
	for _, c := range changes {
		roots = append(roots, c.Root)
	}
	trial, err := ReadIdentityTrial(ctx, conn, roots, s.Existing)
	if err != nil {
		return nil, err
	}
	for i, c := range changes {
		if why := trial.Obstacle(c.Root, c.columns); why != "" && c.SQL != "" {
			changes[i] = IdentityChange{Table: c.Table, Root: c.Root, BreaksWrites: true, Obstacle: "UPDATE and DELETE would " +
				"fail, because " + why + "; give the table an entry with the identity that it has"}
		}
	}
	return changes, nil
}

// wanted returns the configured identity of a table, or "". For a partition, the entry of its root comes first.
func (s *IdentitySetter) wanted(t table) (identity string, byName bool) {
	if !s.Captured(t.rootSchema, t.rootName) && !s.Captured(t.schema, t.name) {
		return "", false
	}
	for _, name := range []string{t.rootSchema + "." + t.rootName, t.schema + "." + t.name} {
		if identity, ok := glob.Lookup(s.Identities, name); ok {
			return identity, s.Identities[name] != ""
		}
	}
	return "", false
}

func (t table) change(wanted string, byName bool) (c IdentityChange, due bool) {
	c = IdentityChange{Table: t.schema + "." + t.name, Root: t.root}
	clause := strings.ToUpper(wanted)
	switch name, isIndex := strings.CutPrefix(wanted, "index "); {
	case wanted == "", !isIndex && t.identity == wanted[:1]:
		return c, false
	case isIndex:
		name = strings.TrimSpace(name)
		i := slices.IndexFunc(t.indexes, func(x index) bool { return x.Name == name || x.Root == name })
		if i < 0 {
			c.Obstacle = fmt.Sprintf("it has no valid unique index %s; create it, or correct the entry", name)
			return c, true
		}
		if t.indexes[i].Identity {
			return c, false
		}
		clause, c.columns = "USING INDEX "+quoting.SQLName(t.indexes[i].Name), t.indexes[i].Columns
	case wanted == "default":
		i := slices.IndexFunc(t.indexes, func(x index) bool { return x.Primary })
		if i < 0 {
			c.Obstacle = "it has no usable primary key, so UPDATE and DELETE would fail; add one, or write full"
			return c, true
		}
		c.columns = t.indexes[i].Columns
	}
	if i := slices.IndexFunc(t.indexes, func(x index) bool { return x.Identity }); i >= 0 && !byName {
		c.Obstacle = fmt.Sprintf("a pattern does not replace an identity index, which is the key of every connector's "+
			"records; to keep the index, add the entry %s: %s",
			quoting.YAMLKey(t.rootSchema+"."+t.rootName), quoting.YAML("index "+t.indexes[i].Root))
		return c, true
	}
	name := quoting.SQLName(t.schema, t.name)
	c.SQL, c.Clause = "ALTER TABLE "+name+" REPLICA IDENTITY "+clause, clause
	c.trial = "EXPLAIN DELETE FROM ONLY " + name
	if t.column != "" {
		c.trial += "; EXPLAIN UPDATE ONLY " + name + " SET " + quoting.SQLName(t.column) + " = DEFAULT"
	}
	if !t.owned {
		c.Obstacle = "the role does not own it; as its owner, run " + c.SQL
		c.ForOwner = c.SQL + "; " + c.trial
	}
	return c, true
}

// Retries reports whether a statement of the last Apply has failed, and will be tried again.
func (s *IdentitySetter) Retries() bool { return len(s.failed) > 0 }

// Apply alters the tables that conn shows with another identity, and returns a warning for each that remains. If
// budget is not 0, it starts no statement after that time, and the next call continues.
func (s *IdentitySetter) Apply(
	ctx context.Context, conn *replication.Conn, budget time.Duration,
) (warnings []string, err error) {
	changes, err := s.Due(ctx, conn)
	var primary *replication.Conn
	began, failed := time.Now(), map[string]identityFailure{}
	for _, c := range changes {
		switch last := s.failed[c.SQL]; {
		case c.Obstacle != "":
			warnings = append(warnings, c.Warning())
			continue
		case time.Since(last.at) < retryAfter, budget > 0 && time.Since(began) > budget:
			if last.warning != "" {
				failed[c.SQL] = last
			}
			continue
		}
		var problem error
		if primary == nil {
			primary, problem = s.Primary(ctx)
		}
		if problem == nil {
			_, problem = primary.Exec(ctx, "SET lock_timeout = '"+lockTimeout+"'; "+c.SQL+"; "+c.trial)
		}
		if problem == nil {
			s.Logger.Info().Str("table", c.Table).Str("statement", c.SQL).Msg("replica identity set")
			continue
		}
		c.Obstacle = problem.Error() + "; retrying"
		failed[c.SQL] = identityFailure{c.Warning(), time.Now()}
		if primary == nil {
			break
		}
	}
	if primary != nil {
		_ = primary.Close(context.WithoutCancel(ctx)) // it has no open transaction
	}
	s.failed = failed
	for _, statement := range slices.Sorted(maps.Keys(failed)) {
		warnings = append(warnings, failed[statement].warning)
	}
	return warnings, err
}
