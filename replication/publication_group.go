package replication

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/walrelay/walrelay/checkpoint"
	"github.com/walrelay/walrelay/internal/postgres"
)

// canHandOver reports whether the login can give its publications to a group.
func (r Role) canHandOver() bool { return r.Owner != r.Name && r.OwnerCreate }

func (r Role) ownSQL(publication string) string {
	return "ALTER PUBLICATION " + quote(publication) + " OWNER TO " + quote(r.Owner)
}

// GrantCreateSQL returns the statement that lets Role.Owner and its members create and own publications.
func (d Database) GrantCreateSQL() string {
	return "GRANT CREATE ON DATABASE " + quote(d.Name) + " TO " + quote(d.Role.Owner)
}

// TransferSQL returns the statements with which an administrator gives a publication to Role.Owner.
func (d Database) TransferSQL(publication string) string {
	if d.Role.OwnerCreate {
		return d.Role.ownSQL(publication)
	}
	return d.GrantCreateSQL() + ";\n" + d.Role.ownSQL(publication)
}

// HandOver gives the managed publications that the login owns to Role.Owner, and returns their names. Call it after
// Sync, with the members of the checkpoint.
//
// It leaves a publication that was altered since those members were read. The new owner would explain the new version
// of its row (sameEntry), and changes that it did not publish meanwhile would go unnoticed.
func HandOver(
	ctx context.Context, conn *pgx.Conn, role Role, publications []string, members map[string]checkpoint.Member,
) (given []string, err error) {
	if !role.canHandOver() {
		return nil, nil
	}
	rows := postgres.Query(ctx, conn, `
SELECT pubname::text, oid, xmin::text::oid FROM pg_catalog.pg_publication
 WHERE pubname = ANY ($1) AND pg_catalog.pg_get_userbyid(pubowner) = $2 AND $2 = current_user
   AND NOT pg_catalog.pg_is_in_recovery() ORDER BY 1`, publications, role.Name)
	var entries []checkpoint.Entry
	for _, m := range members {
		if m.Left == nil { // a table that returns is repaired anyway
			entries = append(entries, m.Entries...)
		}
	}
	var (
		name         string
		oid, version uint32
		statements   []string
	)
	altered := func(e checkpoint.Entry) bool { return e.Publication == oid && e.Options != version }
	_, err = pgx.ForEachRow(rows, []any{&name, &oid, &version}, func() error {
		if !slices.ContainsFunc(entries, altered) {
			given, statements = append(given, name), append(statements, role.ownSQL(name))
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("read the roles that own publications: %w", err)
	}
	if err := (mover{conn: conn}).commit(ctx, shortWaitSQL, statements, nil); err != nil {
		return nil, err
	}
	return given, nil
}
