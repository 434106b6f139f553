package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"pgha/internal/base/pagecache"
)

// Figures of the page cache: the primary's cached data, and the part that the replica has cached too.
const figureCachedMB, figureSharedMB, figureSharedAtStartMB = "cached_mb", "shared_mb", "shared_at_start_mb"

// figureWarming is the time that pgha needs to warm an empty cache, up to maxWarmingTime.
const figureWarming, maxWarmingTime = "warming_seconds", 3 * time.Minute

// measureCacheWarming empties both nodes' page caches, keeps reading a third of the accounts on the primary, and cuts its power. No
// client writes, because replay would warm the replica too.
func (c *cluster) measureCacheWarming(ctx context.Context, primary string) (figures, error) {
	replica := otherDataNode(primary)
	// Otherwise reading sets hint bits, which writes WAL.
	if err := c.writeToBothDisks(ctx, primary, "VACUUM pgbench_accounts"); err != nil {
		return nil, err
	}
	for _, h := range dataHosts {
		if err := c.forEachDataFile(ctx, h, evict); err != nil {
			return nil, err
		}
	}
	cold, err := c.cachedPages(ctx, replica)
	if err != nil {
		return nil, err
	}
	start := time.Now()
	hot, err := c.readUntilWarm(ctx, primary)
	if err != nil {
		return nil, err
	}
	took := time.Since(start)
	powerOn, err := c.powerCycle(ctx, primary)
	if err := errors.Join(err, c.awaitTrue(ctx, replica, "SELECT NOT pg_is_in_recovery()")); err != nil {
		return nil, err
	}
	warm, err := c.cachedPages(ctx, replica)
	f := figures{figureCachedMB: hot.sharedMB(hot), figureSharedMB: hot.sharedMB(warm), figureSharedAtStartMB: hot.sharedMB(cold)}
	f[figureWarming] = took.Seconds()
	return f, errors.Join(err, powerOn())
}

// readUntilWarm returns the primary's cached pages once the replica has nearly all of them, or after maxWarmingTime. A fixed wait
// would measure the test machine, whose kernel may reclaim pages that have been unused for a minute.
func (c *cluster) readUntilWarm(ctx context.Context, primary string) (residency, error) {
	for start := time.Now(); ; {
		_, err := c.psql(ctx, primary, "SET enable_seqscan = off",
			fmt.Sprint("SELECT sum(abalance) FROM pgbench_accounts WHERE aid < ", busyAccounts/3), "SELECT pg_sleep(2)")
		hot, hotErr := c.cachedPages(ctx, primary)
		warm, warmErr := c.cachedPages(ctx, otherDataNode(primary))
		err = errors.Join(err, hotErr, warmErr)
		if err != nil || hot.sharedMB(warm) >= 0.98*hot.sharedMB(hot) || time.Since(start) > maxWarmingTime {
			return hot, err
		}
	}
}

// residency holds the result of mincore by file name.
type residency map[string][]byte

// sharedMB returns the size of the pages that are cached in both.
func (r residency) sharedMB(other residency) float64 {
	n := 0
	for name, pages := range r {
		for i := range min(len(pages), len(other[name])) {
			n += int(pages[i] & other[name][i] & 1)
		}
	}
	return float64(n*os.Getpagesize()) / mega
}

func (c *cluster) cachedPages(ctx context.Context, host string) (residency, error) {
	r := residency{}
	return r, c.forEachDataFile(ctx, host, func(f *os.File) (err error) {
		r[filepath.Base(f.Name())], err = pagecache.Resident(f)
		return err
	})
}

// forEachDataFile opens each relation file of the application's database on a host.
func (c *cluster) forEachDataFile(ctx context.Context, host string, do func(*os.File) error) error {
	dir, err := c.psql(ctx, host,
		"SELECT current_setting('data_directory') || '/base/' || oid FROM pg_database WHERE datname = current_database()")
	if err != nil {
		return err
	}
	names, err := filepath.Glob(c.hosts().Host(host).Path(dir) + "/[0-9]*")
	for _, name := range names {
		f, err := os.Open(name)
		if errors.Is(err, os.ErrNotExist) { // a checkpoint deletes the files of dropped tables
			continue
		}
		if err == nil {
			err = errors.Join(do(f), f.Close())
		}
		if err != nil {
			return fmt.Errorf("inspect the page cache: %w", err)
		}
	}
	return err
}
