
DECLARE
  publication name := {publication};
  dropped oid[];  -- the tables that have lost an index
  todo oid[];
  done int := 0;
  switched text;  -- the tables that this session has switched from DEFAULT to FULL, as <oid><oid>
  message text;   -- identifies the client's query, which may have thousands of statements
  pub oid;
  all_tables bool;
  t record;
  tree oid[];
  locked oid[];
  published bool;
  filtered bool;
  has_identity bool;
  has_key bool;
  holds_lock bool;
  ignored text;   -- an assignment is cheaper than PERFORM
BEGIN
  -- The statements below fire the trigger too.
  IF current_setting('walrelay.guarding', true) = 'on' THEN RETURN; END IF;
  IF coalesce(current_setting({dropped}, true), '') = '' AND tg_tag NOT IN (
       'ALTER TABLE', 'CREATE TABLE', 'CREATE TABLE AS', 'SELECT INTO', 'CREATE SCHEMA', 'ALTER INDEX',
       'CREATE PUBLICATION', 'ALTER PUBLICATION', 'ALTER EXTENSION') THEN RETURN; END IF;
  BEGIN
    dropped := string_to_array(current_setting({dropped}, true), ',');
    ignored := set_config({dropped}, '', true);
    IF tg_tag IN ('ALTER INDEX', 'CREATE PUBLICATION', 'ALTER PUBLICATION', 'ALTER EXTENSION') THEN
      todo := ARRAY(SELECT CASE object_type  -- ALTER INDEX ... ATTACH PARTITION can complete a key
                      WHEN 'index' THEN (SELECT indrelid FROM pg_index WHERE indexrelid = objid)
                      WHEN 'publication relation' THEN (SELECT prrelid FROM pg_publication_rel WHERE oid = objid)
                      ELSE 0 END FROM pg_event_trigger_ddl_commands());
    ELSE
      todo := ARRAY(SELECT objid FROM pg_event_trigger_ddl_commands() WHERE object_type = 'table');
    END IF;
    IF dropped IS DISTINCT FROM todo THEN todo := todo || dropped; END IF;
    IF 0 = ANY (todo) THEN  -- the statement does not name its tables
      locked := {locked};
      todo := locked;
    END IF;
    switched := coalesce(current_setting('walrelay.made_full', true), '');

    WHILE done < cardinality(todo) LOOP
      done := done + 1;
      -- REFRESH MATERIALIZED VIEW fills a transient table, which has relrewrite.
      SELECT oid, xmin, relkind, relispartition, relnamespace, relowner, relreplident, relhasindex INTO t
        FROM pg_class WHERE oid = todo[done] AND relkind IN ('r', 'p') AND relpersistence = 'p' AND relrewrite = 0;
      CONTINUE WHEN NOT FOUND OR t.oid < 16384;
      tree := ARRAY[t.oid];
      IF t.relispartition THEN tree := ARRAY(SELECT pg_partition_ancestors(t.oid)::oid); END IF;
      PERFORM FROM pg_publication_rel WHERE prrelid = ANY (tree) AND {has filter};
      filtered := FOUND;
      -- Most statements end here.
      has_identity := false;
      IF t.relhasindex AND t.relreplident <> 'f' AND NOT filtered THEN
        PERFORM FROM pg_index i WHERE i.indrelid = t.oid AND {unique} AND {identity of t};
        has_identity := FOUND;
        CONTINUE WHEN has_identity AND t.relkind = 'r';
      END IF;

      SELECT oid, puballtables INTO pub, all_tables FROM pg_publication
       WHERE pubname = publication AND (pubupdate OR pubdelete);
      IF NOT FOUND THEN RETURN; END IF;
      PERFORM FROM pg_publication_rel WHERE prrelid = ANY (tree) AND (prpubid = pub) IS TRUE;  -- not by its index
      published := all_tables <> FOUND;  -- the entries of a publication FOR ALL TABLES are its exceptions
      IF NOT published THEN
        IF {has schemas} THEN published := {in schema}; END IF;
      END IF;
      -- ATTACH PARTITION and ADD PRIMARY KEY name only the parent.
      IF t.relkind = 'p' AND (published OR filtered OR switched <> '') THEN
        todo := todo || ARRAY(
          SELECT inhrelid FROM pg_inherits WHERE inhparent = t.oid AND (
            SELECT CASE WHEN c.relkind = 'p' THEN true
                        WHEN c.relreplident = 'f' THEN c.relhasindex AND strpos(switched, '<' || c.oid || '>') > 0
                        ELSE filtered OR NOT EXISTS (
                          SELECT FROM pg_index i WHERE i.indrelid = c.oid AND {unique} AND {identity of c}) END
              FROM pg_class c WHERE c.oid = inhrelid));
      END IF;
      CONTINUE WHEN NOT published;
{generated columns}
      message := extract(epoch FROM statement_timestamp());
      IF t.relreplident = 'f' THEN
        CONTINUE WHEN strpos(switched, '<' || t.oid || '>') = 0;
        IF current_setting('walrelay.searched', true) IS DISTINCT FROM message THEN
          ignored := set_config('walrelay.searched', message, false);
          ignored := set_config('walrelay.chooses', (current_query() ~* 'replica\s+identity')::text, false);
        END IF;
        -- A migration that chooses an identity itself has the last word.
        IF current_setting('walrelay.chooses') = 'true' THEN
          switched := set_config('walrelay.made_full', replace(switched, '<' || t.oid || '>', ''), false);
          CONTINUE;
        END IF;
      END IF;
      IF filtered THEN  -- an identity must have the columns of every row filter
        SELECT bool_or({identity of t}), bool_or(i.indisprimary) INTO has_identity, has_key
          FROM pg_index i WHERE i.indrelid = t.oid AND {unique} AND NOT EXISTS (
            SELECT a.attname FROM pg_publication_rel r
              JOIN pg_depend d ON d.classid = 'pg_publication_rel'::regclass AND d.objid = r.oid
              JOIN pg_attribute a ON a.attrelid = d.refobjid AND a.attnum = d.refobjsubid
              JOIN pg_publication p ON p.oid = r.prpubid AND (p.pubupdate OR p.pubdelete)
             WHERE r.prrelid = ANY (tree) AND r.prattrs IS NULL
            EXCEPT SELECT attname FROM pg_attribute
                    WHERE attrelid = t.oid AND attnum = ANY ((i.indkey::int2[])[0:i.indnkeyatts - 1]));
      ELSIF t.relreplident = 'f' THEN
        CONTINUE WHEN NOT t.relhasindex;
        PERFORM FROM pg_index i WHERE i.indrelid = t.oid AND {unique} AND i.indisprimary;
        has_key := FOUND;
      END IF;
      CONTINUE WHEN has_identity;

      -- pg_locks costs as much as the transaction has locks, so it is the last resort. A session can write the
      -- settings, so they count only for its own tables.
      IF t.relreplident = 'f' THEN
        CONTINUE WHEN has_key IS NOT TRUE OR NOT pg_has_role(session_user, t.relowner, 'MEMBER');
        holds_lock := age(t.xmin) <= 0;  -- this transaction has switched it
      ELSIF t.oid = ANY (dropped) THEN
        holds_lock := pg_has_role(session_user, t.relowner, 'MEMBER');
      ELSE
        holds_lock := tg_tag IN ('CREATE TABLE', 'CREATE TABLE AS', 'SELECT INTO');
      END IF;
      IF NOT holds_lock THEN
        locked := coalesce(locked, {locked});
        CONTINUE WHEN t.oid <> ALL (locked);
      END IF;

      BEGIN
        ignored := set_config('walrelay.guarding', 'on', true);
        IF t.relreplident = 'f' THEN
          EXECUTE format('ALTER TABLE %s REPLICA IDENTITY DEFAULT', t.oid::regclass);
          switched := replace(switched, '<' || t.oid || '>', '');
        ELSE
          EXECUTE format('ALTER TABLE %s REPLICA IDENTITY FULL', t.oid::regclass);
          switched := replace(switched, '<' || t.oid || '>', '');
          IF t.relreplident = 'd' THEN switched := switched || '<' || t.oid || '>'; END IF;
          -- PostgreSQL repeats the whole query with each line of its log.
          IF current_setting('walrelay.logged', true) IS DISTINCT FROM message THEN
            ignored := set_config('walrelay.logged', message, false);
            RAISE LOG 'walrelay guard: published table % has no replica identity, and gets REPLICA IDENTITY FULL',
              t.oid::regclass USING DETAIL = 'Further tables of this query are not logged.';
          END IF;
        END IF;
        ignored := set_config('walrelay.made_full', switched, false);
        ignored := set_config('walrelay.guarding', 'off', true);
      EXCEPTION WHEN OTHERS THEN
        RAISE WARNING 'walrelay guard: cannot set the replica identity of %: %', t.oid::regclass, SQLERRM;
      END;
    END LOOP;
  EXCEPTION {rejection}WHEN OTHERS THEN
    RAISE WARNING 'walrelay guard: cannot check replica identities: %', SQLERRM;
  END;
END
