
      -- FULL includes a new generated column, and PostgreSQL rejects writes if a publication does not send it.
      DECLARE
        added record;
      BEGIN
        FOR added IN SELECT attname, attgenerated FROM pg_attribute
                      WHERE attrelid = t.oid AND attgenerated <> '' AND NOT attisdropped AND age(xmin) <= 0 LOOP
          PERFORM FROM pg_class c
           WHERE c.oid = ANY (t.oid || ARRAY(SELECT relid::oid FROM pg_partition_tree(t.oid)))
             AND c.relreplident = 'f' AND strpos(switched, '<' || c.oid || '>') = 0;
          EXIT WHEN NOT FOUND;
          PERFORM FROM pg_publication p WHERE (added.attgenerated = 'v' OR p.pubgencols = 'n') AND {needs identity};
          CONTINUE WHEN NOT FOUND;
          RAISE invalid_column_reference USING
            MESSAGE = format('walrelay guard: generated column %I would make UPDATE and DELETE on %s fail, '
              || 'because its replica identity is FULL', added.attname, t.oid::regclass),
            HINT = 'First give the table and its partitions a key as their replica identity. Or make the column '
              || 'STORED, and set publish_generated_columns = stored on each publication of the table.';
        END LOOP;
      END;
