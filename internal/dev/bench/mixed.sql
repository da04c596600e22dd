-- The mixed workload. It adds an outbox and ten tables of documents to the tables of create_tables.
CREATE TABLE outbox (
  id uuid PRIMARY KEY DEFAULT gen_random_uuid(), aggregate_type text NOT NULL, aggregate_id text NOT NULL,
  event_type text NOT NULL, payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now());
DO $$ BEGIN
  FOR i IN 0..9 LOOP
    EXECUTE format('CREATE TABLE documents%s (id bigint PRIMARY KEY, title text NOT NULL, views int NOT NULL,
      body jsonb NOT NULL)', i);
  END LOOP;
END $$;
CREATE SEQUENCE transactions;

CREATE PROCEDURE prepare_mixed(seed int, tables int) LANGUAGE plpgsql AS $$
BEGIN
  CALL prepare_inserts(seed, tables);
  FOR i IN 0..tables - 1 LOOP
    EXECUTE format('PREPARE update%s (bigint) AS UPDATE orders%s SET amount = amount + 1 WHERE id = $1', i, nullif(i, 0));
    EXECUTE format('PREPARE delete%s (bigint) AS DELETE FROM orders%s WHERE id = $1', i, nullif(i, 0));
  END LOOP;
  FOR i IN 0..9 LOOP
    EXECUTE format($f$PREPARE write%s (bigint) AS INSERT INTO documents%1$s VALUES ($1, 'Offer ' || $1, 0,
      document($1, %s, 40))$f$, i, seed);
    EXECUTE format('PREPARE view%s (bigint) AS UPDATE documents%1$s SET views = views + 1 WHERE id = $1', i);
  END LOOP;
  SET bench.prepared = true;
END $$;

-- statement_for runs a prepared statement on the table of a row. The tables follow Zipf's law: of 300, the first gets
-- an eighth of the rows, and the first 16 get half.
CREATE FUNCTION statement_for(verb text, id bigint, tables int) RETURNS text LANGUAGE sql STABLE AS $$
  SELECT format('EXECUTE %s%s (%s)', verb, floor((tables + 1) ^ ((hashint8(id) & 1048575) / 1048576::float8)) - 1, id)
$$;

-- seed_mixed writes the rows that exist before the first transaction: a stock of documents, and twice as many orders.
CREATE PROCEDURE seed_mixed(seed int, tables int, stock int) LANGUAGE plpgsql AS $$
BEGIN
  CALL prepare_mixed(seed, tables);
  FOR n IN 1..stock LOOP
    EXECUTE statement_for('insert', 2 * n, tables);
    EXECUTE statement_for('insert', 2 * n + 1, tables);
    EXECUTE statement_for('write', n, 10);
  END LOOP;
END $$;

-- mixed is one transaction. mixedChanges in scenarios.go counts what it writes.
CREATE FUNCTION mixed(event_key bigint, seed int, tables int, stock int) RETURNS void LANGUAGE plpgsql AS $$
DECLARE n bigint := nextval('transactions');
BEGIN
  IF current_setting('bench.prepared', true) IS NULL THEN CALL prepare_mixed(seed, tables); END IF;
  EXECUTE statement_for('insert', 2 * (stock + n), tables);
  EXECUTE statement_for('insert', 2 * (stock + n) + 1, tables);
  EXECUTE statement_for('update', 2 * n, tables);
  IF n % 2 = 0 THEN EXECUTE statement_for('delete', 2 * n + 1, tables); END IF;
  IF n % 50 = 0 THEN EXECUTE statement_for('write', stock + n / 50, 10); END IF;
  IF n % 5 = 0 THEN EXECUTE statement_for('view', 1 + (hashint8(-n) & 2147483647) % (stock + n / 50), 10); END IF;
  INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
  VALUES ('order', event_key, 'order.created', jsonb_build_object('order_id', n, 'amount_cents', 12800,
    'currency', 'EUR', 'customer', md5(seed || 'c' || n), 'address', 'Unter den Linden 1, 10117 Berlin'));
END $$;

-- mixed_with_tick adds a row that has the event's key, so that its arrival can be timed too.
CREATE FUNCTION mixed_with_tick(event_key bigint, seed int, tables int, stock int) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO ticks VALUES (event_key) ON CONFLICT (id) DO UPDATE SET id = excluded.id;
  PERFORM mixed(event_key, seed, tables, stock);
END $$;

CREATE PROCEDURE fill_mixed(total bigint, seed int, tables int, stock int) LANGUAGE plpgsql AS $$
BEGIN
  FOR n IN 1..total LOOP
    PERFORM mixed(n, seed, tables, stock);
    COMMIT;
  END LOOP;
END $$;

-- touch_each inserts a row into each table of orders, with an id that mixed does not use.
CREATE SEQUENCE touches START 1000000000;
CREATE PROCEDURE touch_each(seed int, tables int) LANGUAGE plpgsql AS $$
BEGIN
  IF current_setting('bench.prepared', true) IS NULL THEN CALL prepare_mixed(seed, tables); END IF;
  FOR i IN 0..tables - 1 LOOP
    EXECUTE format('EXECUTE insert%s (%s)', i, nextval('touches'));
  END LOOP;
END $$;
