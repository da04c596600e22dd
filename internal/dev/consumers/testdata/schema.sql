-- All tables have the same columns, so that a consumer needs one row type.
CREATE TABLE orders (
  id serial PRIMARY KEY, region text NOT NULL, note text, amount numeric(12,2), ratio float8, paid bool, big bigint,
  due date, created timestamptz, tag uuid, data bytea);
-- Has the default replica identity, and a key whose order is not the table's.
CREATE TABLE items (LIKE orders, PRIMARY KEY (region, id));
-- Is truncated.
CREATE TABLE prices (LIKE orders, PRIMARY KEY (id));
-- Gets only inserts. Consumers append them, because an upsert would hide a duplicate.
CREATE TABLE ledger (LIKE orders, PRIMARY KEY (id));
ALTER TABLE orders REPLICA IDENTITY FULL, ALTER data SET STORAGE EXTERNAL;
ALTER TABLE prices REPLICA IDENTITY FULL;

-- Inserts sample rows. It alternates between the tables, so that an aborted batch has records of each.
CREATE PROCEDURE fill(low int, high int, VARIADIC tables text[]) LANGUAGE plpgsql AS $$
DECLARE name text;
BEGIN
  FOR i IN low..high LOOP
    FOREACH name IN ARRAY tables LOOP
      EXECUTE format('INSERT INTO %I VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9, $10, $11)', name) USING i,
        (ARRAY['eu', 'ü "😀"'])[i % 2 + 1],
        (ARRAY['', E'a\n\t"b"\\', '日本😀', 'null'])[i % 5],
        (ARRAY[0, -0.01, 9999999999.99, 'NaN', i * 1.28, -i])[i % 7],
        (ARRAY[0, 'NaN', 1e300, -1e-300, i / 7.0]::float8[])[i % 6],
        (ARRAY[true, false])[i % 3],
        (ARRAY[0, 9223372036854775807, -9223372036854775808])[i % 4],
        date '1960-01-01' + i * 97,
        timestamptz '1960-01-01 00:00+00' + i * interval '2000:00:01.000125',
        md5(i::text)::uuid,
        (ARRAY['', '\x00ff', sha256(i::text::bytea)])[i % 4];
    END LOOP;
  END LOOP;
END $$;

CALL fill(1, 150, 'orders', 'items', 'prices');
