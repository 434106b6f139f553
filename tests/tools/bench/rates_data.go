package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// seedSQL generates 90 MB of orders, including their later index. They compress like an application's data, unlike pgbench's blanks.
const seedSQL = `CREATE TEMPORARY TABLE seed AS SELECT
	i::bigint AS id, gen_random_uuid() AS reference, (random() * 1e5)::bigint AS customer, now() + i * interval '1 s' AS created,
	(random() * 500)::numeric(8, 2) AS total, (ARRAY['open', 'paid', 'shipped', 'returned'])[1 + (random() * 3)::int] AS status,
	left(md5(i::text), 8) || '@example.com' AS mail,
	format('{"street": "%s Station Road", "postcode": "%s", "carrier": "parcel service", "gift": false}',
		(random() * 200)::int, (random() * 1e5)::int)::jsonb AS delivery
	FROM generate_series(1, 400000) i`

// orderTables is the number of copies of the seed. Copying is cheaper than generating, and no compressor looks that far back.
const orderTables = 10

// orderTableSQL leaves nothing for autovacuum to do during a measurement.
const orderTableSQL = `CREATE TABLE orders_%[1]d (LIKE seed) WITH (autovacuum_enabled = off);
	COPY orders_%[1]d FROM '%[2]s' (FORMAT binary, FREEZE);
	ALTER TABLE orders_%[1]d ADD PRIMARY KEY (id)`

// fillOrders creates the database of ratesRow. It enables backups first, so that the first backup is small.
func (c *cluster) fillOrders(ctx context.Context) error {
	primary, err := c.awaitHealthy(ctx)
	if err == nil {
		err = c.ensureBackups(ctx, primary)
	}
	if err != nil {
		return err
	}
	file := filepath.Join(c.repoDir(), "seed")
	statements := []string{seedSQL, "COPY seed TO '" + file + "' (FORMAT binary)"}
	for i := range orderTables {
		statements = append(statements, fmt.Sprintf(orderTableSQL, i, file))
	}
	_, err = c.psql(ctx, primary, append(statements, "DROP TABLE seed", awaitArchivedSQL)...)
	return errors.Join(err, os.Remove(file))
}

const awaitArchivedSQL = `DO $$ BEGIN
	PERFORM pg_switch_wal();
	WHILE EXISTS (SELECT FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready') LOOP PERFORM pg_sleep(0.05); END LOOP;
END $$`
