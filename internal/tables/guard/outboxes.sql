
DECLARE
  tables oid[];
  outbox oid;
  timing text;
  helper text;
  mark record;
BEGIN
  IF tg_tag = 'ALTER SCHEMA' THEN
    tables := ARRAY(SELECT d.objid FROM pg_event_trigger_ddl_commands() s JOIN pg_depend d
                        ON d.refclassid = s.classid AND d.refobjid = s.objid AND d.classid = 'pg_class'::regclass);
  ELSIF tg_tag IN ('CREATE TABLE', 'CREATE TABLE AS', 'SELECT INTO', 'CREATE SCHEMA', 'ALTER TABLE') THEN
    tables := ARRAY(SELECT DISTINCT objid FROM pg_event_trigger_ddl_commands()
                     WHERE object_type IN ('table', 'table column'));
  ELSE
    RETURN;
  END IF;
  -- A tenant that replays its migrations may get its mark column after the table was published.
  FOR mark IN {published marks} LOOP
    BEGIN
      IF NOT has_column_privilege({role}, mark.oid, mark.attname, 'UPDATE') THEN
        EXECUTE format('GRANT UPDATE (%I) ON %s TO %I', mark.attname, mark.oid::regclass, {role});
      END IF;
    EXCEPTION WHEN OTHERS THEN
      RAISE WARNING 'walrelay guard: cannot grant the rights on outbox %: %', mark.oid::regclass, SQLERRM;
    END;
  END LOOP;
  IF NOT EXISTS ({unpublished outboxes}) THEN RETURN; END IF;

  -- Rows that the migration copies from an old outbox must not become events again. So a table is published when the
  -- migration commits. The exception is a new tenant: its entry is a pattern, and no table has made way for it.
  timing := 'DEFERRABLE INITIALLY DEFERRED';
  IF (SELECT bool_and(NOT u.exact AND u.after <> 'mark' AND u.relkind = 'r') FROM ({unpublished outboxes}) u)
     AND NOT EXISTS (  -- renamed
       SELECT FROM pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid JOIN pg_class c ON c.oid = r.prrelid
         JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE (p.pubname = {insert publication} OR (p.pubname = {publication} AND c.oid = ANY ({locked})))
          AND NOT EXISTS ({entry of c}))
     AND NOT EXISTS (  -- dropped
       SELECT FROM unnest({locked}) l WHERE NOT EXISTS (SELECT FROM pg_class WHERE oid = l)) THEN
    timing := 'NOT DEFERRABLE';
  END IF;
  helper := format('pg_temp.%I', 'walrelay_' || gen_random_uuid());
  EXECUTE format('CREATE TEMPORARY TABLE %s (outbox oid, deleted bigint) ON COMMIT DROP', helper);
  EXECUTE format('CREATE CONSTRAINT TRIGGER publish AFTER INSERT ON %s %s FOR EACH ROW EXECUTE FUNCTION %s',
                 helper, timing, {publish function});
  EXECUTE format('ALTER TABLE %s ENABLE ALWAYS TRIGGER publish', helper);
  FOREACH outbox IN ARRAY tables LOOP
    EXECUTE format('INSERT INTO %s VALUES ($1, $2)', helper) USING outbox, (SELECT w.deleted FROM ({writes}) w);
  END LOOP;
EXCEPTION WHEN OTHERS THEN
  RAISE WARNING 'walrelay guard: cannot publish an outbox: %', SQLERRM;
END
