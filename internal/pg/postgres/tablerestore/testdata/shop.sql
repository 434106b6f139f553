CREATE ROLE "o'wner\";
CREATE ROLE reader;
CREATE ROLE stranger;
CREATE EXTENSION citext;
CREATE TABLE customers (id int PRIMARY KEY);
INSERT INTO customers SELECT generate_series(0, 9);

CREATE SCHEMA "s ""q\" AUTHORIZATION "o'wner\";
GRANT USAGE ON SCHEMA "s ""q\" TO reader;
SET search_path = "s ""q\", public;
CREATE TYPE state AS ENUM ('new', 'won''t\');
CREATE TYPE span AS RANGE (subtype = float8);
CREATE DOMAIN positive AS int CHECK (VALUE > 0);
CREATE TYPE line_item AS (amount positive, state state);
CREATE SEQUENCE numbers;
CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE EXCEPTION ''fired''; END';
CREATE TABLE orders (
    id serial PRIMARY KEY, gone int, customer int REFERENCES customers, states state[], item line_item, span span, mail citext,
    number bigint DEFAULT nextval('numbers'), twice int GENERATED ALWAYS AS (id * 2) STORED, "nöte ""\" text COLLATE "POSIX", price money
) PARTITION BY RANGE (id);
ALTER TABLE orders DROP gone, OWNER TO "o'wner\";
CREATE TABLE "year's
1; 2 3" PARTITION OF orders FOR VALUES FROM (1) TO (100);
CREATE TABLE "b\c" PARTITION OF orders FOR VALUES FROM (100) TO (2000) PARTITION BY HASH (id);
CREATE TABLE even PARTITION OF "b\c" FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE odd PARTITION OF "b\c" FOR VALUES WITH (MODULUS 2, REMAINDER 1);
INSERT INTO orders (customer, states, item, span, mail, "nöte ""\", price)
    SELECT i % 10, '{new}', (i, 'won''t\')::line_item, span(0, random()), 'A', E'ä\n\\.\n', i FROM generate_series(1, 1000) i;
CREATE INDEX by_mail ON orders (mail);
CREATE STATISTICS related ON id, customer FROM orders;
CREATE TRIGGER refuse BEFORE INSERT ON orders FOR EACH ROW EXECUTE FUNCTION refuse();
ALTER TABLE orders ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON orders TO reader USING (customer = 1);
GRANT SELECT, UPDATE (mail) ON orders TO reader;
GRANT USAGE ON orders_id_seq TO reader;
COMMENT ON COLUMN orders.mail IS E'x\n\\unrestrict y';
COMMENT ON INDEX by_mail IS 'index';
COMMENT ON CONSTRAINT orders_customer_fkey ON orders IS 'key';

RESET search_path;
CREATE TABLE items (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, parent int REFERENCES items, customer int REFERENCES customers);
INSERT INTO items (customer) VALUES (1), (2);
ALTER TABLE items ADD CHECK (customer > 1) NOT VALID;
CREATE TABLE special_items (extra text) INHERITS (items);
INSERT INTO special_items VALUES (9, NULL, 3, 'x');
GRANT SELECT ON items TO reader;
CREATE VIEW ids AS SELECT id FROM customers;
CREATE VIEW total AS SELECT count(*) FROM ids;
CREATE PUBLICATION feed FOR TABLE customers;
CREATE UNLOGGED TABLE carts ();
CREATE TABLE odd ();
INSERT INTO odd DEFAULT VALUES;
