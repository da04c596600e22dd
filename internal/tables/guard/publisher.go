package guard

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/walrelay/walrelay/internal/base/catalogsql"
	"github.com/walrelay/walrelay/internal/base/quoting"
	"github.com/walrelay/walrelay/internal/base/wording"
	"github.com/walrelay/walrelay/replication"
)

// This file defines the function through which a connector publishes tables that its role does not own.
//
// PostgreSQL lets only a table's owner add it to a publication. A superuser can delegate that one step with a
// SECURITY DEFINER function. Invariants:
//
//  1. Only the connector calls it, for a table that has passed the survey. Nothing runs in the application's
//     transactions, and a table without a replica identity does not get its updates published.
//  2. It takes no SQL from its caller, and so no row filter: that would run with the rights of its owner.
//  3. It accepts only the tables that source.tables selected when it was created. Its comment repeats that pattern, so
//     that any role can tell what it accepts.

// PublisherName returns the quoted name of the function for a publication.
func PublisherName(publication string) string { return quoting.SQLName(schema, publication) }

// PublisherInstalledSQL returns a query for the columns owner and pattern of the function, if the role may call it. The
// arguments are SQL expressions. Anybody may have created a function of that name, so it counts only if the owners of
// function and schema have the rights of the role, or of its group, anyway.
func PublisherInstalledSQL(publication, role string) string {
	return fmt.Sprintf(`
SELECT f.proowner AS owner, pg_catalog.obj_description(f.oid, 'pg_proc') AS pattern
  FROM pg_catalog.pg_proc f JOIN pg_catalog.pg_namespace s ON s.oid = f.pronamespace,
       (SELECT %[4]s OFFSET 0) g (name)
 WHERE s.nspname = '%[1]s' AND f.proname = %[2]s AND f.proargtypes = '26 16' AND f.prosecdef
   AND pg_catalog.has_schema_privilege(%[3]s, s.oid, 'USAGE')
   AND pg_catalog.has_function_privilege(%[3]s, f.oid, 'EXECUTE')
   AND pg_catalog.pg_has_role(f.proowner, g.name, 'USAGE') AND pg_catalog.pg_has_role(s.nspowner, g.name, 'USAGE')`,
		schema, publication, role, catalogsql.Grantee(role))
}

// PublisherAcceptsSQL returns the condition that a pattern matches the table c. A schema with a dot in its name could
// pass for another, and a partition may belong to an excluded table.
func PublisherAcceptsSQL(pattern string) string {
	return `NOT c.relispartition AND EXISTS (
  SELECT FROM pg_catalog.pg_class a JOIN pg_catalog.pg_namespace s ON s.oid = a.relnamespace
   WHERE a.oid = ANY (ARRAY(` + catalogsql.SelfAndAncestors("c.oid") + `))
     AND (a.oid = c.oid OR pg_catalog.starts_with(` + pattern + `, '` + withChildren + `'))
     AND pg_catalog.strpos(s.nspname, '.') = 0 AND s.nspname || '.' || a.relname ~ ` + pattern + `)`
}

// withChildren begins a pattern that also accepts the INHERITS children of its tables. To PostgreSQL it is a comment.
const withChildren = "(?#children)"

var globPart = regexp.MustCompile(`(?s)\\?.`)

// PublisherPattern converts source.tables to a regular expression of PostgreSQL for schema.table. follow is
// source.children: follow.
func PublisherPattern(tables []string, follow bool) string {
	convert := func(glob, char string) string {
		return globPart.ReplaceAllStringFunc(glob, func(part string) string {
			switch part {
			case "*":
				return char + "*"
			case "?":
				return char
			}
			return regexp.QuoteMeta(strings.TrimPrefix(part, `\`))
		})
	}
	var excluded string
	var included []string
	for _, entry := range tables {
		entry, excludes := strings.CutPrefix(entry, "!")
		space, table, _ := strings.Cut(entry, ".")
		if name := convert(space, "[^.]") + "[.]" + convert(table, "."); excludes {
			excluded += "(?!" + name + "$)"
		} else {
			included = append(included, name)
		}
	}
	pattern := "^" + excluded + "(" + strings.Join(included, "|") + ")$"
	if follow {
		return withChildren + pattern
	}
	return pattern
}

const body = `
DECLARE
  grantee name := %s;
  publication name := CASE WHEN inserts_only THEN %s ELSE %s END;
  space name; target text;
BEGIN
  SELECT n.nspname, format('%%I.%%I', n.nspname, c.relname) INTO space, target
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
   WHERE c.oid = relation AND %s;
  IF NOT FOUND THEN RAISE undefined_table USING MESSAGE = 'source.tables did not select this table'; END IF;
  EXECUTE format('ALTER PUBLICATION %%I ADD TABLE ONLY %%s', publication, target);
  IF target::regclass <> relation THEN RAISE undefined_table USING MESSAGE = 'the table was replaced'; END IF;
  IF NOT has_schema_privilege(grantee, space, 'USAGE') THEN
    EXECUTE format('GRANT USAGE ON SCHEMA %%I TO %%I', space, grantee);
  END IF;
  IF NOT has_table_privilege(grantee, relation, 'SELECT') THEN
    EXECUTE format('GRANT SELECT ON %%s TO %%I', target, grantee);
  END IF;
END
`

// DescribePublisher returns what an administrator must know before installing the function.
func DescribePublisher(publication string) string {
	return `What the function does: it publishes a table that source.tables selects, and lets walrelay's role read it.
As whom it runs: as you, who run this script (SECURITY DEFINER). Only walrelay's role gets the right to call it.
How to remove it:
  DROP FUNCTION IF EXISTS ` + PublisherName(publication) + "(oid, boolean);"
}

// CreatePublisherSQL returns the transaction that creates or replaces the function. accepts comes from
// PublisherPattern.
func CreatePublisherSQL(publication, role, accepts string) string {
	text, pattern := quoting.SQLString, quoting.SQLString(accepts)
	code := fmt.Sprintf(body, text(role), text(publication+replication.InsertSuffix), text(publication),
		PublisherAcceptsSQL(pattern))
	return wording.WrapSQL(fmt.Sprintf(`BEGIN;
CREATE SCHEMA IF NOT EXISTS %[1]s;
GRANT USAGE ON SCHEMA %[1]s TO %[3]s;
DROP FUNCTION IF EXISTS %[2]s;
CREATE FUNCTION %[2]s RETURNS void
  LANGUAGE plpgsql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS %[4]s;
COMMENT ON FUNCTION %[2]s IS %[5]s;
REVOKE ALL ON FUNCTION %[2]s FROM PUBLIC;
GRANT EXECUTE ON FUNCTION %[2]s TO %[3]s;
COMMIT`, schema, PublisherName(publication)+"(relation oid, inserts_only boolean)", quoting.SQLName(role),
		quoting.SQLBody(code), pattern))
}
