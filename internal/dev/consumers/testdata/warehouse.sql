-- Each paragraph runs on each table. The first precedes the connectors' first start, and the last two follow the kills.
CREATE OR REPLACE FUNCTION sample(low int, high int) RETURNS SETOF orders LANGUAGE sql AS $$
  SELECT i, (ARRAY['', E'a\n\t"b"\\', '日本😀', 'null'])[i % 5], (ARRAY[0, -0.01, 9999999999.99, i * 1.28])[i % 5],
         (ARRAY[true, false])[i % 3], timestamptz '1990-01-01 00:00+00' + i * interval '200:00:01.000125',
         timestamp '1965-01-01' + nullif(i, 30) * interval '900:00:01.000125', date '1960-01-01' + i * 50,
         CASE WHEN i % 25 = 0 THEN repeat(md5(i::text), 200) END
    FROM generate_series(low, high) i $$;
ALTER TABLE @ ALTER body SET STORAGE EXTERNAL;
INSERT INTO @ SELECT * FROM sample(1, 300);

INSERT INTO @ SELECT * FROM sample(301, 600);

-- The TOAST values stay unchanged.
UPDATE @ SET paid = NOT paid, note = NULL WHERE id % 2 = 0;
UPDATE @ SET total = 1 WHERE id % 4 = 0;

-- The stream does not show which savepoint wrote a row, so these documents are the hardest to look up.
DO $$ BEGIN FOR i IN 1..48 LOOP
  BEGIN UPDATE @ SET total = i WHERE id = 25 * (1 + i % 24); EXCEPTION WHEN unique_violation THEN NULL; END;
END LOOP; END $$;

-- Keys change, and some change back.
UPDATE @ SET id = -id WHERE id % 5 = 0;
UPDATE @ SET id = -id WHERE id % 15 = 0;

DELETE FROM @ WHERE id % 11 = 0 OR id BETWEEN 1 AND 20;
INSERT INTO @ SELECT * FROM sample(1, 9);

-- truncated
UPDATE @ SET note = 'before the truncate' WHERE id % 3 = 0;
TRUNCATE @;
INSERT INTO @ SELECT * FROM sample(590, 610);

-- gap
DELETE FROM @ WHERE id % 7 = 0;
UPDATE @ SET note = 'in the gap' WHERE id % 3 = 0;
