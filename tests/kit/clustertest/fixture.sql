-- The objects and rows of the fixture. psql runs this file as superuser in the fixture's database.
BEGIN;
SELECT EXISTS (SELECT FROM pg_available_extensions WHERE name = 'pg_cron') AS has_cron \gset
\if :has_cron
CREATE EXTENSION pg_cron;
\endif
CREATE ROLE "o'brien ""the\owner""";
CREATE SCHEMA "sales ""north\east""" AUTHORIZATION "o'brien ""the\owner""";
SET LOCAL search_path = "sales ""north\east""";
SET LOCAL ROLE "o'brien ""the\owner""";

CREATE TYPE state AS ENUM ('new', 'won''t ship', 'paid\sent');
CREATE TABLE customers (id int PRIMARY KEY, "name ""as\written""" text UNIQUE, contract oid);
CREATE TABLE orders (id bigserial PRIMARY KEY, customer int REFERENCES customers, state state, details jsonb) PARTITION BY RANGE (id);
CREATE TABLE "last year's orders" PARTITION OF orders FOR VALUES FROM (MINVALUE) TO (2000);
CREATE TABLE "orders\current" PARTITION OF orders DEFAULT;
CREATE INDEX ON orders USING gin (details);
CREATE VIEW totals AS SELECT state, count(*) FROM orders GROUP BY state;
CREATE UNLOGGED TABLE "visitor's ""cart\items""" (id serial PRIMARY KEY);
CREATE TABLE payments (id int PRIMARY KEY);

INSERT INTO customers SELECT i, md5(i::text), CASE WHEN i < 5 THEN lo_from_bytea(0, repeat(md5(random()::text), 1000)::bytea) END
    FROM generate_series(0, 99) i;
INSERT INTO "visitor's ""cart\items""" DEFAULT VALUES;
CREATE MATERIALIZED VIEW contracts AS SELECT id, contract FROM customers WHERE contract IS NOT NULL;

RESET ROLE;
CREATE PUBLICATION "partner's ""feed\out""" FOR TABLE customers, orders;
-- The subscription is disabled, because the lab has no publisher.
CREATE SUBSCRIPTION "partner's ""feed\in""" CONNECTION 'host=/nonexistent' PUBLICATION prices WITH (connect = false, slot_name = prices);
-- Each running subscription has a replication origin. Eleven are more than PostgreSQL can recover with its default settings.
SELECT pg_replication_origin_create('branch' || i) FROM generate_series(1, 11) i;
SELECT pg_replication_origin_advance('branch' || i, '0/1000000') FROM generate_series(1, 11) i;
\if :has_cron
-- The job is due in twelve hours, so that no result depends on the time of day.
SELECT cron.schedule('nightly', format('0 %s * * *', extract(hour FROM now() AT TIME ZONE 'UTC' + interval '12h')), 'ANALYZE');
\endif

ALTER DATABASE :"DBNAME" SET search_path = "sales ""north\east""";
ALTER DATABASE :"DBNAME" SET default_transaction_isolation = serializable;
ALTER DATABASE :"DBNAME" SET statement_timeout = '1s';
ALTER DATABASE :"DBNAME" SET lock_timeout = '1s';
ALTER DATABASE :"DBNAME" SET idle_session_timeout = '1s';
ALTER DATABASE :"DBNAME" SET idle_in_transaction_session_timeout = '1s';
COMMIT;

BEGIN;
INSERT INTO "sales ""north\east""".payments VALUES (1);
PREPARE TRANSACTION 'payment';
