package check

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/walrelay/walrelay/internal/base/glob"
	"github.com/walrelay/walrelay/internal/base/problem"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/postgres"
	"github.com/walrelay/walrelay/internal/tables/guard"
	"github.com/walrelay/walrelay/replication"
)

// The ways to capture the tables that later migrations create; see Options.NewTables.
const (
	ByScript   = "script"
	ByFunction = "function"
	ByOwner    = "owner"
)

// NewTableWays lists the values of Options.NewTables. A publication FOR ALL TABLES is not one of them: it makes the
// application's UPDATE fail on every table without a key, even on one that is not selected.
func NewTableWays() []string { return []string{ByScript, ByFunction, ByOwner} }

const (
	functionPrice = "a function lets the role publish and read every table that source.tables selects now, and " +
		"nothing else; new outboxes and row filters still need the script"
	ownerPrice = "the role gets all rights of the tables' owner, so it can also change and drop all that this role owns"
	waysOffer  = "choose with check --fix --new-tables=WAY, or with init --new-tables=WAY:\n" + NewTablePrices

	// NewTablePrices has a line for each of NewTableWays.
	NewTablePrices = "  " + ByFunction + ": " + functionPrice + "\n  " + ByOwner + ": " + ownerPrice + "\n" +
		"  " + ByScript + ": no more rights; a superuser runs the script of --fix after each such migration"

	// These findings offer the ways, hold the SQL of the chosen one, and reject it.
	idWaysOffer     problem.ID = "new-tables-set-aside"
	idChosenWay     problem.ID = "new-tables-way-not-set-up"
	idImpossibleWay problem.ID = "new-tables-way-impossible"
)

// OffersNewTables reports whether r asks for a value of Options.NewTables.
func (r Report) OffersNewTables() bool {
	return slices.ContainsFunc(r, func(f Finding) bool { return f.ID == idWaysOffer })
}

// ChosenWay returns a line with the price of Options.NewTables, or with the reason why it cannot be used.
func (r Report) ChosenWay() string {
	if i := slices.IndexFunc(r, func(f Finding) bool { return f.ID == idChosenWay || f.ID == idImpossibleWay }); i >= 0 {
		return quoting.Terminal(r[i].Message) + "\n"
	}
	return ""
}

// publisherPatterns returns the patterns of the publisher function, if the role may call it.
func (d *database) publisherPatterns(ctx context.Context) (patterns []string, err error) {
	var exists bool // the next query takes long to plan
	err = postgres.QueryRow(ctx, d.conn, "SELECT EXISTS (SELECT FROM pg_catalog.pg_proc WHERE proname = $1)",
		d.facts.Publication).Scan(&exists)
	if err != nil || !exists {
		return nil, err
	}
	err = postgres.QueryRow(ctx, d.conn, "SELECT ARRAY(SELECT coalesce(pattern, '') FROM ("+
		guard.PublisherInstalledSQL("$1", "current_user")+") f)", d.facts.Publication).Scan(&patterns)
	return patterns, err
}

// checkNewTables reports what happens to a table that is created later, or adds the fix for the chosen way.
func (d *database) checkNewTables(ctx context.Context) error {
	role, publication, way := d.facts.Database.Role, d.facts.Publication, d.o.NewTables
	later := slices.ContainsFunc(d.o.Tables, func(p string) bool { return glob.IsPattern(p) && p[0] != '!' })
	follow := d.o.Families != nil
	later = later || follow
	if d.o.Polling || !d.facts.Managed || role.Superuser || !later && way == "" {
		return nil
	}
	installed, err := d.publisherPatterns(ctx)
	if err != nil {
		return fmt.Errorf("look for function %s: %w", guard.PublisherName(publication), err)
	}
	var foreign []string
	for _, t := range d.preview.Tables {
		if !t.Owned && !slices.Contains(foreign, t.Owner) {
			foreign = append(foreign, t.Owner)
		}
	}
	choose := func(price, purpose, sql string) *Finding {
		f := d.add(idChosenWay, Problem, "--new-tables=%s is not set up yet: %s", way, price)
		f.Fix, f.purpose = sql, purpose
		return f
	}
	pattern := guard.PublisherPattern(d.o.Tables, follow)
	switch current := slices.Contains(installed, pattern); {
	case current && way != ByOwner:
		d.add("new-tables-by-function", OK, "new tables are published through function %s", guard.PublisherName(publication))
	case way == ByFunction:
		f := choose(functionPrice, purposeFunction, guard.CreatePublisherSQL(publication, role.Grantee, pattern))
		f.installs = guard.DescribePublisher(publication)
	case len(foreign) == 0 && len(d.preview.Tables) > 0:
		d.add("new-tables-by-owner", OK,
			"new tables are published automatically if they have the same owner as the selected ones")
	case way == ByOwner:
		sql, err := d.grantOwners(ctx, foreign)
		if err != nil {
			d.add(idImpossibleWay, Problem, "--new-tables=owner cannot be used: %v", err).Remedy = "use --new-tables=function"
			break
		}
		choose(ownerPrice, purposeOwner, sql)
	case len(installed) > 0:
		d.add("new-tables-function-outdated", Warning,
			"function %s was created for other source.tables, and accepts only those",
			guard.PublisherName(publication)).Remedy = "run the script of check --fix --new-tables=function again"
	case way == "":
		d.add(idWaysOffer, Warning,
			"a table that a later migration creates is set aside, because role %s may not publish it",
			role.Name).Remedy = waysOffer
	}
	return nil
}

// grantOwners returns the statement that makes the role a member of owners, if that grants no more than ownerPrice says.
func (d *database) grantOwners(ctx context.Context, owners []string) (string, error) {
	var inherits bool
	var wider []string
	err := postgres.QueryRow(ctx, d.conn, `
SELECT rolinherit, ARRAY(
  SELECT o.rolname::text FROM pg_catalog.pg_roles o WHERE o.rolname = ANY ($1)
     AND (o.rolsuper OR o.rolcreaterole OR o.rolcreatedb OR o.rolbypassrls OR o.oid < 16384 OR EXISTS (
          SELECT FROM pg_catalog.pg_auth_members m WHERE m.member = o.oid)))
  FROM pg_catalog.pg_roles WHERE rolname = current_user`, owners).Scan(&inherits, &wider)
	switch {
	case err != nil:
		return "", fmt.Errorf("read the privileges of the owners: %w", err)
	case len(owners) == 0:
		return "", errors.New("no table is selected yet, so the owner is not known")
	case len(wider) > 0:
		return "", fmt.Errorf("role %s has special attributes or is a member of other roles", list(wider))
	case !inherits:
		return "", errors.New("the connector's role is NOINHERIT")
	}
	for i, owner := range owners {
		owners[i] = replication.SQLName(owner)
	}
	return "GRANT " + strings.Join(owners, ", ") + " TO " + replication.SQLName(d.facts.Database.Role.Grantee), nil
}
