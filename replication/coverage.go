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
	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
)

// Coverage compares an existing publication with the configuration.
type Coverage struct {
	Publication Publication
	// Missing are the configured tables, outbox tables included, that it does not publish.
	Missing []Table
	// MissingOutbox are configured outbox tables that do not exist at all.
	MissingOutbox []string
	// Keyless are published tables on which the application's UPDATE and DELETE fail
	// already, because the publication publishes them.
	Keyless []Table
	// ByLeaf are partitioned tables whose changes carry the names of their leaves,
	// because the publication does not publish via the root.
	ByLeaf []Table

	// Manager is the other connector that manages the publication, if any. It would remove tables added by hand.
	Manager Owner

	outbox []string // the configured outbox tables
}

// Cover compares an existing publication with the configured tables. It changes nothing. It returns a
// *checkpoint.Refusal if the publication does not exist. Missing tables are reported by Coverage.Refusal instead,
// because a running connector repeats this check periodically.
func Cover(ctx context.Context, conn *pgx.Conn, tables []Table, o PlanOptions) (Coverage, error) {
	pub, found, err := ReadPublication(ctx, conn, o.Publication)
	if err != nil {
		return Coverage{}, err
	}
	if !found {
		return Coverage{}, refuseNoPublication(o.Publication, CreatePublicationSQL(tables, o))
	}
	// A partitioned table counts as published if its root or all its leaves are published.
	oids, err := postgres.Relist(ctx, conn, pgx.RowTo[uint32], `
WITH published AS (
  SELECT t.relid FROM pg_catalog.pg_publication p, LATERAL `+publishedSQL(ServerMajor(conn.PgConn()))+` t
   WHERE p.oid = $1)
SELECT relid::oid FROM published
UNION
SELECT c.oid FROM pg_catalog.pg_class c
 WHERE c.relkind = 'p' AND NOT c.relispartition
   AND EXISTS (SELECT FROM `+PartitionTreeSQL("c.oid")+` t WHERE t.isleaf AND t.relid <> c.oid)
   AND NOT EXISTS (SELECT FROM `+PartitionTreeSQL("c.oid")+` t
                    WHERE t.isleaf AND t.relid NOT IN (SELECT relid FROM published))`, pub.OID)
	if err != nil {
		return Coverage{}, fmt.Errorf("read published tables: %w", err)
	}
	published := make(map[uint32]bool, len(oids))
	for _, oid := range oids {
		published[oid] = true
	}
	c := cover(pub, published, tables, o)
	if len(c.Missing) > 0 { // tables is older than published, so some may have been dropped in between
		current, err := Tables(ctx, conn)
		if err != nil {
			return Coverage{}, err
		}
		c.Missing = slices.DeleteFunc(c.Missing, func(missing Table) bool {
			return !slices.ContainsFunc(current, func(t Table) bool { return t.OID == missing.OID })
		})
	}
	claims, err := ReadClaims(ctx, conn, o.Owner)
	if claim, _ := claims.Find(pub.Name); claim.Owner != o.Owner {
		c.Manager = claim.Owner
	}
	return c, err
}

func cover(pub Publication, published map[uint32]bool, tables []Table, o PlanOptions) Coverage {
	c := Coverage{Publication: pub, MissingOutbox: o.namedOutboxes(), outbox: o.Outbox}
	for _, t := range tables {
		isOutbox := glob.Any(o.Outbox, t.String())
		if isOutbox {
			c.MissingOutbox = slices.DeleteFunc(c.MissingOutbox, func(name string) bool { return name == t.String() })
		}
		configured := isOutbox || o.Match(t.Schema, t.Name)
		switch {
		case !configured:
		// An empty partitioned table without leaves has nothing to publish without its root.
		case !published[t.OID]:
			c.Missing = append(c.Missing, t)
		default:
			if t.Partitioned && !pub.ViaRoot {
				c.ByLeaf = append(c.ByLeaf, t)
			}
			if !t.Updatable && (pub.Update || pub.Delete) {
				c.Keyless = append(c.Keyless, t)
			}
		}
	}
	return c
}

// Refusal returns nil if all configured tables are published. Otherwise it returns a *checkpoint.Refusal that lists
// the problems (DESIGN, invariant 7).
func (c Coverage) Refusal() error {
	name := quote(c.Publication.Name)
	var problems []error
	if len(c.MissingOutbox) > 0 {
		problems = append(problems, &checkpoint.Refusal{
			What:   "outbox table " + strings.Join(c.MissingOutbox, ", ") + " does not exist in this database",
			Remedy: "create it and add it to publication " + name + ", or correct outbox.table",
		})
	}
	if len(c.Missing) > 0 {
		problems = append(problems, advise.With(&checkpoint.Refusal{
			What: fmt.Sprintf("configured but not published by publication %s: %s",
				name, names(c.Missing, shownNames)),
			Risk: "their changes never reach Kafka (a table that was dropped and created again leaves its " +
				"publication)",
		}, c.addMissing(c.Missing[0])))
	}
	if leaves := c.outboxByLeaf(); len(leaves) > 0 {
		problems = append(problems, &checkpoint.Refusal{
			What: fmt.Sprintf("publication %s sends the rows of outbox table %s under the names of its partitions",
				name, names(leaves, shownNames)),
			Risk: "they would not be events, and never reach their topics",
			Remedy: fmt.Sprintf("ALTER PUBLICATION %s SET (publish_via_partition_root = true), "+
				"or set source.publication-mode: managed", name),
		})
	}
	if !c.Publication.Insert {
		problems = append(problems, &checkpoint.Refusal{
			What:   fmt.Sprintf("publication %s does not publish inserts", name),
			Risk:   "new rows never reach Kafka",
			Remedy: fmt.Sprintf("ALTER PUBLICATION %s SET (publish = 'insert, update, delete, truncate')", name),
		})
	}
	return errors.Join(problems...)
}

// addMissing explains how to add a table to the publication.
func (c Coverage) addMissing(t Table) string {
	if !c.Manager.IsZero() { // the manager would remove the table again
		return fmt.Sprintf("connector %q manages the publication: add them to its source.tables, "+
			"or set source.publication-mode: existing in its file too; "+
			"or exclude them in source.tables of this one, or give it a publication of its own (source.publication)",
			c.Manager.Connector)
	}
	first, table := "", quoting.SQLName(t.Schema, t.Name)
	if !t.Updatable && (c.Publication.Update || c.Publication.Delete) { // or the application's updates would fail
		first = problem.Run("ALTER TABLE "+table+" REPLICA IDENTITY FULL") +
			" (for a partitioned table, on each partition too), "
	}
	return first + problem.Run("ALTER PUBLICATION "+quote(c.Publication.Name)+" ADD TABLE "+table) +
		" and then " + problem.Run(advise.Resend(t.String())) +
		", or exclude them in source.tables, or set source.publication-mode: managed"
}

// outboxByLeaf returns the outbox tables in ByLeaf. An outbox table is only recognised by the name of its root.
func (c Coverage) outboxByLeaf() []Table {
	return slices.DeleteFunc(slices.Clone(c.ByLeaf),
		func(t Table) bool { return !glob.Any(c.outbox, t.String()) })
}

// Warnings returns, for the log, what the publication omits or breaks.
func (c Coverage) Warnings() []string {
	var w []string
	p := c.Publication
	for op, on := range map[string]bool{"updates": p.Update, "deletes": p.Delete, "truncates": p.Truncate} {
		if !on {
			w = append(w, fmt.Sprintf("publication %s does not publish %s: they are not captured", p.Name, op))
		}
	}
	slices.Sort(w)
	if !c.Manager.IsZero() {
		w = append(w, fmt.Sprintf("publication %s is managed by connector %q, which may change or drop it; "+
			"set source.publication-mode: existing for that connector too", p.Name, c.Manager.Connector))
	}
	if len(c.Keyless) > 0 {
		w = append(w, "published without a usable replica identity, so UPDATE and DELETE on them fail: "+
			names(c.Keyless, shownNames))
	}
	if len(c.ByLeaf) > 0 {
		w = append(w, "changes carry the names of the partitions, as the publication has "+
			"publish_via_partition_root = false: "+names(c.ByLeaf, shownNames))
	}
	return w
}

func refuseNoPublication(name, create string) error {
	r := &checkpoint.Refusal{What: fmt.Sprintf("publication %q does not exist", name)}
	if !strings.Contains(create, "…") { // otherwise the operator has to list the tables
		r.SQL, create = create, problem.Run(create)
	}
	return advise.With(advise.WithChange(r, checkpoint.ServerChange{Effect: advise.CreatesPublication}),
		create, "run that before the slot is created", "or set source.publication-mode: managed")
}
