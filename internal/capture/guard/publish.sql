
DECLARE
  grantee name := {role};
  tables oid[] := ARRAY[NEW.outbox];
  t record;
  mark name;
BEGIN
  SELECT * INTO t FROM ({unpublished outboxes}) u;
  IF NOT FOUND THEN RETURN NULL; END IF;
  -- If the table is in the other publication, the connector removes it there.
  EXECUTE format('ALTER PUBLICATION %I ADD TABLE ONLY %s', t.pubname, t.oid::regclass);
  IF NOT t.reads THEN RETURN NULL; END IF;
  BEGIN
    IF NOT has_schema_privilege(grantee, t.nspname, 'USAGE') THEN
      EXECUTE format('GRANT USAGE ON SCHEMA %I TO %I', t.nspname, grantee);
    END IF;
    EXECUTE format('GRANT SELECT ON %s TO %I', t.oid::regclass, grantee);
    IF t.after = 'delete' THEN EXECUTE format('GRANT DELETE ON %s TO %I', t.oid::regclass, grantee); END IF;
    SELECT attname INTO mark FROM pg_attribute WHERE attrelid = t.oid AND attname::text = ANY (t.marks)
     ORDER BY array_position(t.marks, attname::text) LIMIT 1;
    IF FOUND AND t.after = 'mark' THEN
      EXECUTE format('GRANT UPDATE (%I) ON %s TO %I', mark, t.oid::regclass, grantee);
    END IF;
  EXCEPTION WHEN OTHERS THEN
    RAISE WARNING 'walrelay guard: cannot grant the rights on outbox %: %', t.oid::regclass, SQLERRM;
  END;
  RETURN NULL;
EXCEPTION WHEN OTHERS THEN
  RAISE WARNING 'walrelay guard: cannot publish an outbox: %', SQLERRM;
  RETURN NULL;
END
