CREATE TABLE outbox (
  id bigserial PRIMARY KEY, event_id uuid NOT NULL UNIQUE DEFAULT gen_random_uuid(),
  aggregate_id text NOT NULL, aggregate_seq bigint NOT NULL, event_type text NOT NULL, payload jsonb NOT NULL,
  created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz,
  UNIQUE (aggregate_id, aggregate_seq));
CREATE TABLE orders (
  id bigint PRIMARY KEY, customer uuid NOT NULL, state text NOT NULL, amount numeric(12,2) NOT NULL,
  created_at timestamptz NOT NULL, address text NOT NULL, note text);
CREATE TABLE ticks (id bigint PRIMARY KEY);
CREATE PUBLICATION bench FOR ALL TABLES;

-- A payload has about 180 bytes.
CREATE PROCEDURE fill_outbox(total bigint, per_txn bigint, seed int) LANGUAGE plpgsql AS $$
BEGIN
  FOR done IN 0..total - 1 BY per_txn LOOP
    INSERT INTO outbox (event_id, aggregate_id, aggregate_seq, event_type, payload)
    SELECT md5(seed || 'e' || n)::uuid, 'order-' || n % 10000, (n - 1) / 10000 + 1, 'created',
      jsonb_build_object('order_id', 'order-' || n, 'amount_cents', 12800, 'currency', 'CNY',
        'customer', md5(seed || 'c' || n), 'address', 'Unter den Linden 1, 10117 Berlin',
        'note', 'leave it with the neighbours')
    FROM generate_series(done + 1, least(done + per_txn, total)) n;
    COMMIT;
  END LOOP;
END $$;

-- A row has about 200 bytes as text, plus padding that does not compress well.
CREATE FUNCTION order_rows(first bigint, last bigint, step bigint, seed int, padding int) RETURNS SETOF orders
LANGUAGE sql STABLE AS $$
  SELECT n, md5(seed || 'c' || n)::uuid, (ARRAY['new', 'paid', 'sent', 'closed'])[1 + n % 4], n % 100000 / 100.0,
    timestamptz '2026-01-01 00:00:00+00' + n * interval '1 second', 'Unter den Linden ' || n % 200 || ', 10117 Berlin',
    concat('leave it with the neighbours, or else behind the green gate ', n, CASE WHEN padding > 0 THEN
      (SELECT string_agg(md5(concat_ws(' ', seed, n, i)), '') FROM generate_series(1, padding / 32) i) END)
  FROM generate_series(first, last, step) n
$$;

CREATE PROCEDURE fill_orders(total bigint, per_txn bigint, seed int, padding int) LANGUAGE plpgsql AS $$
BEGIN
  SET plan_cache_mode = force_generic_plan;
  FOR done IN 0..total - 1 BY per_txn LOOP
    INSERT INTO orders SELECT * FROM order_rows(done + 1, least(done + per_txn, total), 1, seed, padding);
    COMMIT;
  END LOOP;
END $$;

-- A section of a document has about 100 bytes that do not compress well. From 20 on, PostgreSQL stores it out of line.
CREATE FUNCTION document(n bigint, seed int, sections int) RETURNS jsonb LANGUAGE sql IMMUTABLE AS $$
  SELECT jsonb_object_agg('section' || i, encode(sha512(int8send(n) || int4send(i) || int4send(seed)), 'base64'))
  FROM generate_series(1, sections) i
$$;

CREATE PROCEDURE fill_documents(total bigint, per_txn bigint, seed int, sections int) LANGUAGE plpgsql AS $$
BEGIN
  FOR done IN 0..total - 1 BY per_txn LOOP
    INSERT INTO documents (id, body)
    SELECT n, document(n, seed, sections) FROM generate_series(done + 1, least(done + per_txn, total)) n;
    COMMIT;
  END LOOP;
END $$;

CREATE PROCEDURE create_tables(tables int) LANGUAGE plpgsql AS $$
BEGIN
  FOR i IN 1..tables LOOP
    EXECUTE format('CREATE TABLE orders%s (LIKE orders INCLUDING INDEXES)', i);
    COMMIT;
  END LOOP;
END $$;

CREATE PROCEDURE fill_each(seed int, tables int) LANGUAGE plpgsql AS $$
BEGIN
  FOR i IN 0..tables - 1 LOOP
    EXECUTE format('INSERT INTO orders%s SELECT * FROM order_rows(1, 1, 1, %s, 0)', nullif(i, 0), seed);
    COMMIT;
  END LOOP;
END $$;

-- prepare_inserts prepares a statement for each table. Planning it for each row would dominate the load.
CREATE PROCEDURE prepare_inserts(seed int, tables int) LANGUAGE plpgsql AS $$
BEGIN
  FOR i IN 0..tables - 1 LOOP
    EXECUTE format('PREPARE insert%s (bigint) AS INSERT INTO orders%s SELECT * FROM order_rows($1, $1, 1, %s, 0)',
      i, nullif(i, 0), seed);
  END LOOP;
  SET plan_cache_mode = force_generic_plan;
END $$;

CREATE PROCEDURE fill_evenly(total bigint, per_txn int, seed int, tables int) LANGUAGE plpgsql AS $$
BEGIN
  CALL prepare_inserts(seed, tables);
  FOR n IN 1..total LOOP
    EXECUTE format('EXECUTE insert%s (%s)', n % tables, n);
    IF n % per_txn = 0 THEN COMMIT; END IF;
  END LOOP;
END $$;
