-- Each paragraph is one transaction.
CALL fill(151, 300, 'orders', 'items', 'prices', 'ledger');

-- Later updates leave these TOAST values unchanged.
UPDATE orders SET data = repeat('toast', 1000)::bytea WHERE id % 50 = 0;

UPDATE orders SET paid = NOT paid, note = NULL WHERE id % 4 = 0;
UPDATE items SET amount = -amount, due = NULL, created = NULL, tag = NULL WHERE id % 4 = 0;

-- Keys change, and some change back.
UPDATE orders SET id = -id WHERE id % 5 = 0;
UPDATE orders SET id = -id WHERE id % 15 = 0;
UPDATE items SET region = 'moved' WHERE id % 5 = 0;

DELETE FROM orders WHERE id % 11 = 0 OR id BETWEEN 1 AND 20;
DELETE FROM items WHERE id % 11 = 0 OR id BETWEEN 1 AND 20;
CALL fill(1, 10, 'orders', 'items', 'ledger');

BEGIN;
DELETE FROM orders;
ROLLBACK;

ALTER TABLE orders ADD later int;
ALTER TABLE items ADD later int;
ALTER TABLE prices ADD later int;
ALTER TABLE ledger ADD later int;
UPDATE orders SET later = id WHERE id % 3 = 0;
UPDATE items SET later = 0 WHERE id % 3 = 0;

TRUNCATE prices;
CALL fill(290, 300, 'prices');

CALL fill(301, 330, 'orders', 'items', 'prices', 'ledger');
