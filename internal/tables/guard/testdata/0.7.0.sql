-- The guard of release 0.7.0 for the publication p, in the form for PostgreSQL 14, which runs on later versions too.
CREATE SCHEMA IF NOT EXISTS walrelay_admin;
CREATE FUNCTION walrelay_admin.p_guard() RETURNS event_trigger LANGUAGE plpgsql SECURITY DEFINER
  SET search_path = pg_catalog, pg_temp SET lock_timeout = '200ms' SET jit = off AS $$
DECLARE
  publication name := E'p';
  pub pg_publication;
  -- The tables that this session has switched from DEFAULT to FULL.
  switched oid[];
  locked oid;
  t record;
BEGIN
  -- The statements below fire the trigger too.
  IF current_setting('walrelay.guarding', true) = 'on' THEN RETURN; END IF;
  -- pg_locks is too expensive for an application that works with temporary tables.
  IF tg_tag = 'DROP TABLE' OR (SELECT bool_and(schema_name IS NOT DISTINCT FROM 'pg_temp')
                                 FROM pg_event_trigger_ddl_commands()) THEN RETURN; END IF;
  SELECT * INTO pub FROM pg_publication WHERE pubname = publication AND (pubupdate OR pubdelete);
  IF NOT FOUND THEN RETURN; END IF;
  PERFORM set_config('walrelay.guarding', 'on', true);
  -- A migration that chooses an identity itself has the last word.
  IF current_query() !~* 'replica\s+identity' THEN
    switched := nullif(current_setting('walrelay.switched', true), '');
  END IF;

  -- Whatever removes an identity has locked its table. Only DROP INDEX CONCURRENTLY takes the weaker lock.
  FOR locked IN
    SELECT DISTINCT c.oid FROM pg_locks l JOIN pg_class c ON c.oid = l.relation
     WHERE l.pid = pg_backend_pid() AND l.locktype = 'relation'
       AND (l.mode = 'AccessExclusiveLock' OR (l.mode = 'ShareUpdateExclusiveLock' AND tg_tag = 'DROP INDEX'))
       AND c.relkind IN ('r', 'p') AND c.relpersistence = 'p' AND c.oid >= 16384
       -- REFRESH MATERIALIZED VIEW fills a transient table, and its query may call a function that runs DDL.
       AND c.relrewrite = 0
       AND (c.relreplident <> 'f' OR c.oid = ANY (switched))
       AND (false OR NOT EXISTS (SELECT FROM pg_index i WHERE i.indrelid = c.oid AND i.indisunique AND i.indimmediate AND i.indisvalid AND i.indpred IS NULL
             AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident ELSE false END))
     ORDER BY 1
  LOOP
    WITH tree AS (SELECT oid, relnamespace FROM pg_class
                   WHERE oid = ANY (locked || ARRAY(SELECT pg_partition_ancestors(locked)::oid))),
         entries AS (SELECT r.oid, r.prpubid, to_jsonb(r) AS options FROM pg_publication_rel r
                      WHERE r.prrelid IN (SELECT oid FROM tree)),
         -- An identity must have the columns of every row filter.
         indexes AS (SELECT i.* FROM pg_index i WHERE i.indrelid = locked AND i.indisunique AND i.indimmediate AND i.indisvalid AND i.indpred IS NULL AND NOT EXISTS (
           SELECT a.attname FROM entries e
             JOIN pg_depend d ON d.classid = 'pg_publication_rel'::regclass AND d.objid = e.oid
             JOIN pg_attribute a ON a.attrelid = d.refobjid AND a.attnum = d.refobjsubid
             JOIN pg_publication p ON p.oid = e.prpubid AND (p.pubupdate OR p.pubdelete)
            WHERE e.options ->> 'prattrs' IS NULL
           EXCEPT SELECT attname FROM pg_attribute
                   WHERE attrelid = locked AND attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1])))
    SELECT c.oid::regclass AS name, c.relreplident AS identity,
           -- The entries of a publication FOR ALL TABLES are its exceptions.
           pub.puballtables <> EXISTS (SELECT FROM entries WHERE prpubid = pub.oid) OR false AS published,
           EXISTS (SELECT FROM indexes i WHERE i.indisunique AND i.indimmediate AND i.indisvalid AND i.indpred IS NULL
             AND CASE c.relreplident WHEN 'd' THEN i.indisprimary WHEN 'i' THEN i.indisreplident ELSE false END) AS has_identity,
           EXISTS (SELECT FROM indexes WHERE indisprimary) AS has_key,
           c.oid = ANY (switched) AND pg_has_role(session_user, c.relowner, 'MEMBER') AS may_return
      INTO t FROM pg_class c WHERE c.oid = locked;
    CONTINUE WHEN t.has_identity OR NOT t.published;
    BEGIN
      IF t.identity <> 'f' THEN
        EXECUTE format('ALTER TABLE %s REPLICA IDENTITY FULL', t.name);
        IF t.identity = 'd' THEN switched := switched || locked; END IF;
        RAISE LOG 'walrelay guard: published table % has no replica identity, and gets REPLICA IDENTITY FULL', t.name;
      ELSIF t.has_key AND t.may_return THEN
        EXECUTE format('ALTER TABLE %s REPLICA IDENTITY DEFAULT', t.name);
        switched := array_remove(switched, locked);
      END IF;
    EXCEPTION WHEN OTHERS THEN
      RAISE WARNING 'walrelay guard: cannot set the replica identity of %: %', t.name, SQLERRM;
    END;
  END LOOP;
  PERFORM set_config('walrelay.switched', coalesce(switched::text, ''), false);
  PERFORM set_config('walrelay.guarding', 'off', true);
EXCEPTION WHEN OTHERS THEN
  RAISE WARNING 'walrelay guard: cannot check replica identities: %', SQLERRM;
END
$$;
CREATE EVENT TRIGGER p_guard ON ddl_command_end EXECUTE FUNCTION walrelay_admin.p_guard();
ALTER EVENT TRIGGER p_guard ENABLE ALWAYS;
