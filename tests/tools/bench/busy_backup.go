package main

import (
	"context"
	"fmt"
	"time"
)

// Figures of backups and WAL archiving.
const (
	figureLoad, figureArchived                   = "load_seconds", "archived_seconds"
	figureFullMB, figureNewestMB, figureSpreadMB = "full_mb", "incremental_newest_mb", "incremental_spread_mb"
)

// measureIncrementalBackups updates 1 % of the rows twice: the newest ones, as most applications do, and every hundredth.
func (c *cluster) measureIncrementalBackups(ctx context.Context, primary string) (figures, error) {
	const update = "UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE "
	// Earlier runs leave free space all over the table, and the new versions of the newest rows would go there.
	if _, err := c.psql(ctx, primary, "VACUUM FULL pgbench_accounts"); err != nil {
		return nil, err
	}
	f := figures{}
	for _, step := range []struct {
		figure, statement string
		flags             []string
	}{
		{figureFullMB, "VACUUM pgbench_accounts", []string{"--full"}},
		{figureNewestMB, fmt.Sprint(update, "aid > ", busyAccounts/100*99), nil},
		{figureSpreadMB, update + "aid % 100 = 0", nil},
	} {
		if err := c.writeToBothDisks(ctx, primary, step.statement); err != nil {
			return nil, err
		}
		size, err := c.backUp(ctx, primary, step.flags...)
		if err != nil {
			return nil, err
		}
		f[step.figure] = float64(size) / mega
	}
	return f, nil
}

// awaitArchivedSQL waits inside the server, because polling with psql would be too coarse.
const awaitArchivedSQL = `DO $$ BEGIN
	PERFORM pg_switch_wal();
	WHILE EXISTS (SELECT FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready') LOOP PERFORM pg_sleep(0.05); END LOOP;
END $$`

// measureArchiving loads 500 MB with binary COPY in one session. The rows compress to about half their size.
func (c *cluster) measureArchiving(ctx context.Context, primary string) (figures, error) {
	const file = "'/run/pgha/postgres/orders' (FORMAT binary)"
	if _, err := c.psql(ctx, primary, `CREATE TABLE orders WITH (autovacuum_enabled = off) AS
		SELECT i, gen_random_uuid(), clock_timestamp(), random(), md5(i::text) || '@example.com' AS mail FROM generate_series(1, 200000) i`,
		"COPY orders TO "+file, "CHECKPOINT", awaitArchivedSQL); err != nil {
		return nil, err
	}
	start := time.Now()
	if _, err := c.psql(ctx, primary, "DO $$ BEGIN FOR i IN 1..22 LOOP COPY orders FROM "+file+"; END LOOP; END $$"); err != nil {
		return nil, err
	}
	f := figures{figureLoad: time.Since(start).Seconds()}
	if _, err := c.psql(ctx, primary, awaitArchivedSQL); err != nil {
		return nil, err
	}
	f[figureArchived] = time.Since(start).Seconds()
	_, err := c.psql(ctx, primary, "DROP TABLE orders")
	return f, err
}
