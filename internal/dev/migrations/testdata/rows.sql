-- Triggers and foreign keys are off for made-up rows. Row n has the same values in all tables, so most references hold.
SET session_replication_role = replica;

CREATE FUNCTION pg_temp.tables() RETURNS SETOF regclass LANGUAGE sql AS $$
  SELECT c.oid::regclass FROM pg_class c
   WHERE c.relkind IN ('r', 'p') AND NOT c.relispartition AND c.relpersistence = 'p' AND c.oid >= 16384
     AND NOT EXISTS (SELECT FROM pg_depend d WHERE d.classid = c.tableoid AND d.objid = c.oid AND d.deptype = 'e')
$$;

-- A migration tool's own tables must stay as they are.
CREATE FUNCTION pg_temp.filled_tables() RETURNS SETOF regclass LANGUAGE sql AS $$
  SELECT t FROM pg_temp.tables() t WHERE t::text !~* 'migration|alembic_version|db_version|schema_history|changelog'
$$;

CREATE FUNCTION pg_temp.made_up(a pg_attribute, n int, sparse bool) RETURNS text LANGUAGE sql AS $$
  SELECT coalesce(quote_literal(CASE
    WHEN a.attgenerated <> '' OR sparse AND (a.atthasdef OR NOT a.attnotnull) THEN NULL
    WHEN t.typname = 'uuid' THEN md5(n::text)
    WHEN t.typname IN ('json', 'jsonb') THEN json_build_object('n', n)::text
    WHEN t.typname = 'bytea' OR t.typcategory IN ('N', 'S', 'T') THEN n::text
    WHEN t.typcategory = 'B' THEN (n % 2 = 0)::text
    WHEN t.typcategory = 'D' THEN (timestamp '2020-01-01' + (n + a.attnum) * interval '1 day 1 second')::text
    WHEN t.typcategory = 'A' THEN '{}'
    WHEN t.typcategory = 'E' THEN (SELECT min(enumlabel::text) FROM pg_enum WHERE enumtypid = t.oid)
  END) || '::' || format_type(a.atttypid, a.atttypmod), 'DEFAULT') FROM pg_type t WHERE t.oid = a.atttypid
$$;

-- attempt reports whether the constraints accept a statement. Any other error is one that an application would get too.
CREATE FUNCTION pg_temp.attempt(statement text) RETURNS bool LANGUAGE plpgsql STRICT AS $$
BEGIN
  EXECUTE statement;
  RETURN true;
EXCEPTION WHEN data_exception OR integrity_constraint_violation THEN
  RETURN false;
END $$;

CREATE FUNCTION pg_temp.insert_row(t regclass, n int, sparse bool) RETURNS bool LANGUAGE sql AS $$
  SELECT pg_temp.attempt('INSERT INTO ' || t || ' OVERRIDING SYSTEM VALUE VALUES (' ||
                         string_agg(pg_temp.made_up(a, n, sparse), ', ' ORDER BY attnum) || ')')
    FROM pg_attribute a WHERE attrelid = t AND attnum > 0 AND NOT attisdropped
$$;

-- write inserts a row into each table, and in turn updates that row, deletes it, or leaves it.
CREATE PROCEDURE pg_temp.write(n int) LANGUAGE plpgsql AS $$
DECLARE
  t regclass;
  new_row text := ' WHERE age(xmin) <= 0';
BEGIN
  PERFORM pg_current_xact_id();
  FOR t IN SELECT pg_temp.filled_tables() LOOP
    IF NOT pg_temp.insert_row(t, n, false) THEN
      PERFORM pg_temp.insert_row(t, n, true);
    END IF;
    IF n % 3 = 0 THEN
      PERFORM pg_temp.attempt('DELETE FROM ' || t || new_row);
    ELSIF n % 3 = 1 THEN
      PERFORM pg_temp.attempt((
        SELECT format('UPDATE %s SET %I = %s', t, attname, pg_temp.made_up(a, n + 10000, false)) || new_row
          FROM pg_attribute a WHERE attrelid = t AND attnum > 0 AND NOT attisdropped AND attidentity = ''
         ORDER BY atttypid IN ('text'::regtype, 'varchar'::regtype) DESC, attnum DESC LIMIT 1));
    END IF;
  END LOOP;
END $$;

-- empty truncates the tables of a name, or all for ''.
CREATE PROCEDURE pg_temp.empty(wanted text) LANGUAGE plpgsql AS $$
BEGIN
  EXECUTE coalesce((SELECT 'TRUNCATE ' || string_agg(t::text, ', ') || ' CASCADE'
                      FROM pg_temp.filled_tables() t JOIN pg_class c ON c.oid = t WHERE wanted IN ('', c.relname)), '');
END $$;
