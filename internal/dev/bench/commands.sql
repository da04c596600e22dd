CREATE SCHEMA meter;
CREATE EXTENSION pg_stat_statements SCHEMA meter;
DROP PUBLICATION bench;
DROP TABLE outbox, orders, ticks CASCADE;

-- create_shop creates the tables t1, t2, … and the schemas tenant_1, tenant_2, … with an outbox each. The first table
-- and the first outbox get the given number of rows, and the others one.
CREATE PROCEDURE create_shop(tables int, tenants int, columns int, records int) LANGUAGE plpgsql AS $$
DECLARE
  others text := (SELECT string_agg(format(', c%s int DEFAULT %s', n, n), '') FROM generate_series(1, columns - 2) n);
BEGIN
  FOR i IN 1..tables LOOP
    EXECUTE format('CREATE TABLE t%s (id bigint PRIMARY KEY, note text %s)', i, others);
    EXECUTE format('INSERT INTO t%s (id, note) SELECT n, md5(n::text) FROM generate_series(1, %s) n',
      i, CASE i WHEN 1 THEN records ELSE 1 END);
    COMMIT;
  END LOOP;
  FOR i IN 1..tenants LOOP
    EXECUTE format('CREATE SCHEMA tenant_%1$s; CREATE TABLE tenant_%1$s.outbox (id bigserial PRIMARY KEY,
      event_id uuid NOT NULL DEFAULT gen_random_uuid(), aggregate_type text NOT NULL, aggregate_id text NOT NULL,
      event_type text NOT NULL, payload jsonb NOT NULL, created_at timestamptz NOT NULL DEFAULT now(),
      published_at timestamptz)', i);
    CALL add_events(i, CASE i WHEN 1 THEN records ELSE 1 END);
    COMMIT;
  END LOOP;
END $$;

CREATE PROCEDURE add_events(tenant int, events int) LANGUAGE plpgsql AS $$
BEGIN
  EXECUTE format($sql$INSERT INTO tenant_%1$s.outbox (aggregate_type, aggregate_id, event_type, payload)
    SELECT 'order', '%1$s-' || n %% 1000, 'paid', jsonb_build_object('amount', n) FROM generate_series(1, %2$s) n$sql$,
    tenant, events);
END $$;

-- allow_cleaning grants what "outbox clean" asks for.
CREATE PROCEDURE allow_cleaning() LANGUAGE plpgsql AS $$
DECLARE
  outbox regclass;
BEGIN
  FOR outbox IN SELECT oid FROM pg_class WHERE relname = 'outbox' LOOP
    EXECUTE format('GRANT DELETE ON %s TO walrelay', outbox);
  END LOOP;
END $$;
