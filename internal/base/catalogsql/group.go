package catalogsql

// A secret store may replace a login, and run DROP OWNED for the former one. That drops its publications, and revokes
// its rights. So they belong to a group of the login, if one is known to be meant for that.

// Grantee is the name of the role that should get the rights of a role. That is a group that only trusted logins can
// use, or else the role itself. role is an expression for its name.
func Grantee(role string) string { return groupOrSelf(role, "trusted") }

// PublicationOwner is like Grantee, for the owner of publications. That may also be the owner of the tables, if the
// role's right to create publications comes from it. The other members of such a group can drop the tables anyway.
func PublicationOwner(role string) string {
	return groupOrSelf(role, "trusted OR creates AND owns_tables AND NOT creates_alone")
}

// groupOrSelf considers the groups that have a right or an object in this database. The roles of PostgreSQL and of
// hosted services, and those of administrators, never count.
//
// A trusted login can replicate or manage roles, so the group gives it little that it lacks. A login with its own
// CREATE has joined the owner of the tables to publish them, and is not known to depend on that group for more.
func groupOrSelf(role, condition string) string {
	return `coalesce((
WITH RECURSIVE me AS (
  SELECT l.oid, d.oid AS db, l.oid = d.datdba OR EXISTS (
           SELECT FROM pg_catalog.aclexplode(d.datacl) a
            WHERE a.grantee = l.oid AND a.privilege_type = 'CREATE') AS creates_alone
    FROM pg_catalog.pg_roles l, pg_catalog.pg_database d
   WHERE l.rolname = ` + role + ` AND l.rolcanlogin AND d.datname = pg_catalog.current_database()
), above (oid) AS (
  SELECT oid FROM me UNION SELECT m.roleid FROM above JOIN pg_catalog.pg_auth_members m ON m.member = above.oid
), candidate AS (
  SELECT g.oid, g.rolname, me.creates_alone, pg_catalog.has_database_privilege(g.oid, me.db, 'CREATE') AS creates,
         EXISTS (SELECT FROM pg_catalog.pg_shdepend s
                  WHERE s.refclassid = 'pg_catalog.pg_authid'::regclass AND s.refobjid = g.oid AND s.dbid = me.db
                    AND s.classid = 'pg_catalog.pg_class'::regclass AND s.deptype = 'o') AS owns_tables,
         NOT EXISTS (
           SELECT FROM pg_catalog.pg_roles o
            WHERE o.rolcanlogin AND o.oid <> me.oid AND NOT (o.rolsuper OR o.rolreplication OR o.rolcreaterole)
              AND pg_catalog.pg_has_role(o.oid, g.oid, 'MEMBER')
              AND pg_catalog.pg_has_role(o.oid, pg_catalog.to_regrole('rds_replication'), 'USAGE') IS NOT TRUE
         ) AS trusted
    FROM me, above JOIN pg_catalog.pg_roles g USING (oid)
   WHERE g.oid <> me.oid AND NOT (g.rolsuper OR g.rolcreaterole)
     AND g.rolname !~ '^(pg_|rds_|azure_|cloudsql|alloydb|neon_|supabase_)'
     AND pg_catalog.pg_has_role(me.oid, g.oid, 'USAGE') AND pg_catalog.pg_has_role(me.oid, g.oid,
           CASE WHEN pg_catalog.current_setting('server_version_num')::int < 160000 THEN 'MEMBER' ELSE 'SET' END)
     AND EXISTS (SELECT FROM pg_catalog.pg_shdepend s
                  WHERE s.refclassid = 'pg_catalog.pg_authid'::regclass AND s.refobjid = g.oid
                    AND (s.dbid = me.db OR s.classid = 'pg_catalog.pg_database'::regclass AND s.objid = me.db))
)
SELECT rolname FROM candidate WHERE (creates OR NOT (owns_tables AND creates_alone)) AND (` + condition + `)
 ORDER BY creates DESC, trusted DESC, oid LIMIT 1), ` + role + `)`
}
