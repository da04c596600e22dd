
DECLARE
  grantee name := {role};
  outbox oid := NEW.outbox;
  tables oid[] := ARRAY[NEW.outbox];
  t record;
  written record;
  mark name;
BEGIN
  SELECT * INTO t FROM ({unpublished outboxes}) u;
  IF NOT FOUND THEN RETURN NULL; END IF;
  SELECT * INTO written FROM ({writes}) w;
  IF written.deleted > NEW.deleted AND written.inserted > 0 THEN
    RAISE SQLSTATE 'WR001' USING
      MESSAGE = format('walrelay guard: rows were deleted from the new outbox %s before it was published, '
                       'so their events would be lost', outbox::regclass),
      HINT = 'Copy only the rows that are to stay. Then run SET CONSTRAINTS ALL IMMEDIATE, and then write new events.';
  ELSIF written.inserted > 0 AND t.exact AND t.after = 'delete' THEN
    RAISE SQLSTATE 'WR001' USING
      MESSAGE = format('walrelay guard: rows were inserted into the new outbox %s before it was published; '
                       'with "after: delete", the events of copied rows would be sent twice', outbox::regclass),
      HINT = 'Copy no rows: their events are in the WAL. Run SET CONSTRAINTS ALL IMMEDIATE before new events.';
  END IF;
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
EXCEPTION WHEN SQLSTATE 'WR001' THEN
  RAISE;
WHEN OTHERS THEN
  RAISE WARNING 'walrelay guard: cannot publish an outbox: %', SQLERRM;
  RETURN NULL;
END
