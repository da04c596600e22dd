-- Prints builtin.go. The result is checked in; to make it again, on the newest
-- PostgreSQL that is supported (its built-in types contain those of the older ones):
--
--   psql -XAtq -f builtin.sql | gofmt > builtin.go
--
-- OIDs below 10000 are assigned by hand in PostgreSQL's sources and never change.
-- Left out are the catalogs' row types, pseudo-types, and arrays of either.
\set ON_ERROR_STOP on
CREATE TEMP VIEW base AS
  SELECT oid, typname, typarray, typdelim::text AS delim,
         CASE typtype WHEN 'r' THEN 'KindRange' WHEN 'm' THEN 'KindMultirange' ELSE 'KindBase' END AS kind
    FROM pg_type
   WHERE oid < 10000 AND typnamespace = 'pg_catalog'::regnamespace
     AND typtype IN ('b', 'r', 'm') AND typoutput <> 'array_out'::regproc;
SELECT '// Code generated from pg_type by builtin.sql; DO NOT EDIT.' || E'\n\npackage format\n';
SELECT '// builtinRows are the built-in types that are not arrays, by OID. Never written to.';
SELECT 'var builtinRows = [...]builtinRow{';
SELECT format('{oid: %s, name: "%s", kind: %s, delim: ''%s'', array: %s},', oid, typname, kind, delim, typarray)
  FROM base ORDER BY oid;
SELECT '}';
