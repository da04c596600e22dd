
DECLARE
  tables text;
BEGIN
  IF tg_tag = 'DROP TABLE' THEN RETURN; END IF;
  -- This function is STABLE, so it sees pg_index as it was before the statement. 0 stands for an unknown table.
  tables := array_to_string(ARRAY(
    SELECT coalesce(i.indrelid, 0) FROM pg_event_trigger_dropped_objects() d
      LEFT JOIN LATERAL (SELECT indrelid, indisprimary OR indisreplident AS matters FROM pg_index
                          WHERE indexrelid = d.objid OFFSET 0) i ON true  -- OFFSET forces a lookup for each index
     WHERE d.object_type = 'index' AND NOT d.is_temporary AND i.matters IS NOT FALSE), ',');
  IF tables <> '' THEN
    tables := set_config({dropped}, concat_ws(',', nullif(current_setting({dropped}, true), ''), tables), true);
  END IF;
EXCEPTION WHEN OTHERS THEN
  RAISE WARNING 'walrelay guard: cannot find the tables of dropped indexes: %', SQLERRM;
END
