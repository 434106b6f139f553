package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
	"pgha/tests/suites/faults"
)

const (
	// dirtyMegabytes, of 2²⁰ bytes, are a little more than minDirtyMB.
	dirtyMegabytes, minDirtyMB = 340, 350
	// cloudDelay makes the pool offer about 100 writes a second.
	cloudDelay = 150 * time.Millisecond
	// cloudWarmUp precedes a fault. cloudAftermath follows the recovery, because the new primary's checkpoint may stall clients again.
	cloudWarmUp, cloudAftermath = 5 * time.Second, 10 * time.Second

	figureDirtyMB, figureCommand = "dirty_mb", "command_seconds"
)

// cloudParameters apply to both systems. They are pgha's defaults for 4 GB of memory and a disk of 80 GB.
var cloudParameters = map[string]string{"shared_buffers": "1GB", "max_wal_size": "4GB"}

// scatteredUpdateSQL adds the update of a random page to a client's insert. Like testbed.DirtyPages, it avoids neighboring pages.
var scatteredUpdateSQL = fmt.Sprintf("WITH u AS (UPDATE pages SET n = n + 1 WHERE id = 2 * ((hashint8($1) & 2147483647) %% %d + 1)) ",
	dirtyMegabytes*testbed.PagesPerMB)

func (c *cluster) limitDisks(limits lab.DiskLimits) {
	for _, h := range c.hosts().Hosts() {
		h.LimitDisk(limits)
	}
}

func (h *harness) measureCloudSwitchover(ctx context.Context, system string) (figures, error) {
	return h.measureCloudOutage(ctx, system, (*pooledRun).slowSwitchover)
}

func (h *harness) measureCloudPowerOff(ctx context.Context, system string) (figures, error) {
	return h.measureCloudOutage(ctx, system, func(r *pooledRun, ctx context.Context, c *cluster, primary string) error {
		if err := c.hosts().Host(primary).PowerOff(); err != nil {
			return err
		}
		return r.awaitServed(ctx, true)
	})
}

// slowSwitchover also measures the time from the old primary's last commit until it is a synchronous replica.
func (r *pooledRun) slowSwitchover(ctx context.Context, c *cluster, primary string) error {
	if err := c.switchover(ctx, primary); err != nil {
		if c.name == "pgha" {
			return err
		}
		logf("Patroni's API does not wait for a slow switchover: %v", err)
	}
	if err := c.awaitTrue(ctx, otherDataNode(primary), hasSyncReplicaSQL); err != nil {
		return err
	}
	redundant, lastCommit := r.history.Now(), r.injected
	for _, op := range r.history.Ops() {
		if op.Outcome == faults.Acknowledged && op.Server == primary {
			lastCommit = max(lastCommit, op.Return)
		}
	}
	r.figures[figureRedundant] = (redundant - lastCommit).Seconds()
	r.figures[figureCommand] = (redundant - r.injected).Seconds()
	return nil
}

// measureCloudOutage calls inject, which must move the primary, while both nodes have dirty pages and a pool writes.
func (h *harness) measureCloudOutage(ctx context.Context, system string,
	inject func(*pooledRun, context.Context, *cluster, string) error) (figures, error) {
	c, err := h.cluster(ctx, system)
	if err != nil {
		return nil, err
	}
	primary, err := c.fillDirtyDatabase(ctx)
	if err != nil {
		return nil, err
	}
	successor, first := otherDataNode(primary), c.ids.Add(1)
	c.limitDisks(lab.SmallCloudDisk)
	r := &pooledRun{figures: figures{}}
	r.workload, err = c.startSessions(ctx, successor, scatteredUpdateSQL, cloudDelay)
	if err != nil {
		return nil, err
	}
	defer r.stop()
	if err := sleep(ctx, cloudWarmUp); err != nil {
		return nil, err
	}
	r.figures[figureDirtyMB], err = c.requireDirtyPages(ctx)
	if err != nil {
		return nil, err
	}
	r.injected = r.history.Now()
	if err := inject(r, ctx, c, primary); err != nil {
		return nil, err
	}
	if err := errors.Join(sleep(ctx, cloudAftermath), r.awaitServed(ctx, true)); err != nil {
		return nil, err
	}
	end := r.history.Now()
	r.stop()
	have, err := c.rowIDs(ctx, successor, first)
	if err != nil {
		return nil, err
	}
	var run Run
	f, ops := r.figures, r.history.Ops()
	run.evaluate(scenario{}, primary, ops, have, r.injected, end)
	logf("%s; the gap began %s s after the fault", run, formatSeconds(float64(run.After)))
	f[figureDowntime], f[figureSplitBrain] = float64(run.Gap)/1000, float64(run.SplitBrain)/1000
	f[figureErrors], f[figureLost] = float64(run.Errors), float64(run.Lost)
	return f, appendLines(filepath.Join(c.dir, cloudGroup+".jsonl"), ops...)
}

// fillDirtyDatabase leaves dirtyMegabytes in the shared_buffers of both nodes, just after a checkpoint.
func (c *cluster) fillDirtyDatabase(ctx context.Context) (primary string, err error) {
	for _, step := range []func() error{
		func() error { return c.setParameters(ctx, primary, cloudParameters) },
		func() error { return c.ensureBackups(ctx, primary) },
		func() error { return c.fillPages(ctx, primary, 2*dirtyMegabytes) },
	} {
		primary, err = c.awaitHealthy(ctx)
		if err == nil {
			err = step()
		}
		if err != nil {
			return "", fmt.Errorf("fill the database: %w", err)
		}
	}
	_, err = c.psql(ctx, primary, "CREATE EXTENSION pg_buffercache", "SET synchronous_commit = remote_apply",
		testbed.DirtyPages(dirtyMegabytes))
	return primary, err
}

// fillPages creates the clients' tables and the table pages, and writes them to both disks.
func (c *cluster) fillPages(ctx context.Context, primary string, megabytes int) error {
	if err := c.createTables(ctx, primary); err != nil {
		return err
	}
	if _, err := c.psql(ctx, primary, testbed.CreatePages(megabytes)...); err != nil {
		return err
	}
	return c.writeToBothDisks(ctx, primary, "CHECKPOINT")
}

// requireDirtyPages returns the megabytes of dirty pages on the node that has fewer.
func (c *cluster) requireDirtyPages(ctx context.Context) (float64, error) {
	var amounts []float64
	for _, h := range dataHosts {
		dirty, err := c.queryNumber(ctx, h, "SELECT count(*) * 8192 / 1e6 FROM pg_buffercache WHERE isdirty")
		if err != nil {
			return 0, err
		}
		if dirty < minDirtyMB {
			return 0, fmt.Errorf("%s has only %.0f MB of dirty pages", h, dirty)
		}
		amounts = append(amounts, dirty)
	}
	return slices.Min(amounts), nil
}
