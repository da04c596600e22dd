
DECLARE
  tables oid[];
  timing text;
  helper text;
BEGIN
  IF tg_tag = 'ALTER SCHEMA' THEN
    tables := ARRAY(SELECT d.objid FROM pg_event_trigger_ddl_commands() s JOIN pg_depend d
                        ON d.refclassid = s.classid AND d.refobjid = s.objid AND d.classid = 'pg_class'::regclass);
  ELSIF tg_tag IN ('CREATE TABLE', 'CREATE TABLE AS', 'SELECT INTO', 'CREATE SCHEMA', 'ALTER TABLE') THEN
    tables := ARRAY(SELECT objid FROM pg_event_trigger_ddl_commands() WHERE object_type = 'table');
  ELSE
    RETURN;
  END IF;
  IF NOT EXISTS ({unpublished outboxes}) THEN RETURN; END IF;

  -- Rows that the migration copies from the old outbox must not become events again. So the table is published when the
  -- migration commits, unless the outboxes are known to keep no rows.
  timing := 'DEFERRABLE INITIALLY DEFERRED';
  IF (SELECT bool_and(pg_stat_get_live_tuples(c.oid) = 0 AND c.reltuples <= 0 AND c.relkind = 'r')
             AND bool_or(pg_stat_get_tuples_deleted(c.oid) > 0)
        FROM pg_publication p JOIN pg_publication_rel r ON r.prpubid = p.oid JOIN pg_class c ON c.oid = r.prrelid
       WHERE p.pubname = {insert publication} OR (p.pubname = {publication} AND c.relkind = 'p')) THEN
    timing := 'NOT DEFERRABLE';
  END IF;
  helper := format('pg_temp.%I', 'walrelay_' || gen_random_uuid());
  EXECUTE format('CREATE TEMPORARY TABLE %s (outbox oid) ON COMMIT DROP', helper);
  EXECUTE format('CREATE CONSTRAINT TRIGGER publish AFTER INSERT ON %s %s FOR EACH ROW EXECUTE FUNCTION %s',
                 helper, timing, {publish function});
  EXECUTE format('ALTER TABLE %s ENABLE ALWAYS TRIGGER publish', helper);
  EXECUTE format('INSERT INTO %s SELECT unnest($1)', helper) USING tables;
EXCEPTION WHEN OTHERS THEN
  RAISE WARNING 'walrelay guard: cannot publish an outbox: %', SQLERRM;
END
