-- One line for each part of the fixture. The result is the same on a standby and in every PostgreSQL version.
SELECT 'customers', count(*), md5(string_agg(c::text, ',' ORDER BY id)) FROM customers c;
SELECT 'partition', tableoid::regclass::text, count(*), md5(string_agg(o::text, ',' ORDER BY id)) FROM orders o GROUP BY 2 ORDER BY 2;
SELECT 'sequence', last_value >= (SELECT max(id) FROM orders) FROM orders_id_seq;
SELECT 'view and enum', array_agg(t ORDER BY state) FROM totals t;
SELECT 'large objects', count(*), md5(string_agg(lo_get(contract), '' ORDER BY id)) FROM contracts;
SELECT 'payments', count(*) FROM payments;
SELECT 'foreign key', pg_get_constraintdef(oid) FROM pg_constraint WHERE conrelid = 'orders'::regclass AND contype = 'f';
SELECT 'owner', relowner::regrole FROM pg_class WHERE oid = 'orders'::regclass;
SELECT 'publication', pubname, array_agg(tablename ORDER BY tablename) FROM pg_publication_tables GROUP BY pubname;
SELECT 'subscription', subname, subconninfo, subpublications FROM pg_subscription;
SELECT to_regnamespace('cron') IS NOT NULL AS has_cron \gset
\if :has_cron
SELECT 'job', jobname, schedule, command, database, active FROM cron.job;
\endif
SELECT 'defaults', setconfig FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase
    WHERE datname = current_database() AND setrole = 0;
SET enable_seqscan = off;
SELECT 'GIN index', count(*), sum(id) FROM orders WHERE details @> '{"article": 7}';
