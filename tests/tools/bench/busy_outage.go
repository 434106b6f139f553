package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"pgha/tests/kit/testbed"
	"pgha/tests/suites/faults"
)

// Figures of an outage under a pool of sessions.
const (
	figureDowntime, figureReported      = "downtime_seconds", "reported_seconds"
	figureThroughput, figureRedundant   = "throughput_seconds", "redundant_seconds"
	figureRejoin, figureFetchedMB       = "rejoin_seconds", "fetched_mb"
	figureErrors, figureLost            = "errors", "lost"
	figureSplitBrain, figureBacklogMB   = "split_brain_seconds", "backlog_mb"
	figureWALDirMB, figureMachineCPUUse = "pg_wal_mb", "machine_cpu_percent"
)

const (
	poolSize = 16
	// busyDelay and idleDelay separate the transactions of one session.
	busyDelay, idleDelay = 20 * time.Millisecond, 500 * time.Millisecond
	// The time under load between a checkpoint and the fault. The work of a rejoin grows with it.
	switchoverWarmUp, powerOffWarmUp = 20 * time.Second, time.Minute
)

// tpcbSQL adds the writes of pgbench's default transaction to a client's insert. pgbench itself cannot reconnect.
var tpcbSQL = fmt.Sprintf(`WITH r AS (SELECT hashint8($1) & 2147483647 AS n),
	a AS (UPDATE pgbench_accounts SET abalance = abalance + 1 FROM r WHERE aid = n %% %d + 1 RETURNING aid, n),
	t AS (UPDATE pgbench_tellers SET tbalance = tbalance + 1 FROM a WHERE tid = n %% %d + 1 RETURNING tid, aid, n),
	b AS (UPDATE pgbench_branches SET bbalance = bbalance + 1 FROM t WHERE bid = n %% %d + 1 RETURNING tid, bid, aid),
	h AS (INSERT INTO pgbench_history SELECT tid, bid, aid, 1, now() FROM b) `, busyAccounts, 10*busyScale, busyScale)

// pooledRun is one fault under a pool of sessions that connect through the replica's host.
type pooledRun struct {
	*workload
	figures  figures
	injected time.Duration
}

func (c *cluster) measurePooledSwitchover(ctx context.Context, primary string) (figures, error) {
	return c.measurePooled(ctx, primary, switchoverWarmUp, func(r *pooledRun) error { return r.switchover(ctx, c, primary) })
}

// measureBacklogSwitchover stalls replay behind a reader's lock, as a report or pg_dump does, and then switches over.
func (c *cluster) measureBacklogSwitchover(ctx context.Context, primary string) (figures, error) {
	return c.measurePooled(ctx, primary, switchoverWarmUp, func(r *pooledRun) error {
		replica := otherDataNode(primary)
		reader, err := c.session(ctx, replica)
		if err != nil {
			return err
		}
		defer func() { _ = reader.Close(ctx) }()
		if _, err := reader.Exec(ctx, "BEGIN; TABLE report"); err != nil {
			return fmt.Errorf("lock a table on the replica: %w", err)
		}
		if _, err := c.psql(ctx, primary, "TRUNCATE report", "DROP TABLE IF EXISTS backlog", "CREATE TABLE backlog (i int PRIMARY KEY)",
			"INSERT INTO backlog SELECT generate_series(1, 1000000)"); err != nil {
			return err
		}
		r.figures[figureBacklogMB], err = c.queryNumber(ctx, replica, "SELECT (pg_last_wal_receive_lsn() - pg_last_wal_replay_lsn()) / 1e6")
		if err != nil {
			return err
		}
		return r.switchover(ctx, c, primary)
	})
}

func (r *pooledRun) switchover(ctx context.Context, c *cluster, primary string) error {
	r.injected = r.history.Now()
	if err := c.switchover(ctx, primary); err != nil {
		return err
	}
	if s, ok := c.system.(*pghaSystem); ok {
		r.figures[figureReported] = s.reportedPause.Seconds()
	}
	return nil
}

func (c *cluster) measurePooledPowerOff(ctx context.Context, primary string) (figures, error) {
	return c.measurePooled(ctx, primary, powerOffWarmUp, func(r *pooledRun) error { return r.powerOff(ctx, c, primary) })
}

// powerOff boots the host again as soon as clients can write.
func (r *pooledRun) powerOff(ctx context.Context, c *cluster, primary string) error {
	r.injected = r.history.Now()
	powerOn, err := c.powerCycle(ctx, primary)
	if err == nil {
		err = r.awaitServed(ctx, true)
	}
	start := time.Now()
	if err := errors.Join(err, powerOn()); err != nil {
		return err
	}
	if err := c.awaitRedundant(ctx, otherDataNode(primary)); err != nil {
		return err
	}
	r.figures[figureRejoin] = time.Since(start).Seconds()
	r.figures[figureFetchedMB], err = networkMB(c.hosts().Host(primary), bytesReceived)
	return err
}

const hasSyncReplicaSQL = "SELECT count(*) = 1 FROM pg_stat_replication WHERE state = 'streaming' AND sync_state = 'sync'"

// awaitRedundant waits until the system and PostgreSQL itself report a synchronous replica.
func (c *cluster) awaitRedundant(ctx context.Context, primary string) error {
	if _, err := c.awaitHealthy(ctx); err != nil {
		return err
	}
	return c.awaitTrue(ctx, primary, hasSyncReplicaSQL)
}

// measurePooled runs the pool, calls inject, which must move the primary, and waits for redundancy and the former throughput.
func (c *cluster) measurePooled(ctx context.Context, primary string, warmUp time.Duration, inject func(*pooledRun) error) (figures, error) {
	successor, first := otherDataNode(primary), c.ids.Add(1)
	r := &pooledRun{figures: figures{}}
	var err error
	r.figures[figureWALDirMB], err = c.queryNumber(ctx, successor, "SELECT sum(size) / 1e6 FROM pg_ls_waldir()")
	if err != nil {
		return nil, err
	}
	r.workload, err = c.startPool(ctx, primary)
	if err != nil {
		return nil, err
	}
	defer r.stop()
	if c.data == pgbenchData {
		defer c.startReader(ctx, successor)()
		if err := sleep(ctx, warmUp-clientInterval); err != nil {
			return nil, err
		}
	}
	rate, cpu, err := r.measureRate(ctx)
	if err == nil {
		err = inject(r)
	}
	if err == nil {
		err = c.awaitRedundant(ctx, successor)
	}
	redundant := r.history.Now()
	if err := errors.Join(err, r.awaitServed(ctx, true)); err != nil {
		return nil, err
	}
	var run Run
	run.evaluate(scenario{}, primary, r.history.Ops(), nil, r.injected, r.history.Now())
	outageStart := r.injected + time.Duration(run.After*Millis(time.Millisecond))
	err = testbed.Until(ctx, "the former throughput", func() error {
		at, ok := throughputRestored(r.acknowledgements(outageStart+time.Millisecond), rate)
		if !ok {
			return fmt.Errorf("no second had 90 %% of %.0f writes", rate)
		}
		r.figures[figureThroughput] = (at - outageStart).Seconds()
		return nil
	})
	if err != nil {
		return nil, err
	}
	r.stop()
	have, err := c.rowIDs(ctx, successor, first)
	if err != nil {
		return nil, err
	}
	f, ops := r.figures, r.history.Ops()
	f[costTPS], f[figureMachineCPUUse], f[figureRedundant] = rate, 100*cpu, (redundant - outageStart).Seconds()
	f[figureDowntime], f[figureSplitBrain] = float64(run.Gap)/1000, float64(run.SplitBrain)/1000
	f[figureErrors], f[figureLost] = float64(run.Errors), float64(len(faults.LostRows(ops, have)))
	logf("the longest gap began at %s", time.Now().Add(outageStart-r.history.Now()).Format("15:04:05.000"))
	return f, appendLines(filepath.Join(c.dir, busyProfile+".jsonl"), ops...)
}

// throughputRestored returns the start of the first second with at least 90 % of rate acknowledgements.
func throughputRestored(acks []time.Duration, rate float64) (time.Duration, bool) {
	for i, at := range acks {
		if n, _ := slices.BinarySearch(acks[i:], at+time.Second); float64(n) >= 0.9*rate {
			return at, true
		}
	}
	return 0, false
}

// startPool starts the sessions. In a filled cluster it first fills shared_buffers, and starts each run at a checkpoint.
func (c *cluster) startPool(ctx context.Context, primary string) (*workload, error) {
	replica := otherDataNode(primary)
	if err := c.createTables(ctx, primary); err != nil {
		return nil, err
	}
	if c.data != pgbenchData {
		return c.startSessions(ctx, replica, "", idleDelay)
	}
	for _, h := range []string{primary, replica} {
		if _, err := c.psql(ctx, h, "CHECKPOINT", "SELECT pg_prewarm('pgbench_accounts'), pg_prewarm('pgbench_accounts_pkey')"); err != nil {
			return nil, err
		}
	}
	return c.startSessions(ctx, replica, tpcbSQL, busyDelay)
}

// startSessions starts the probers and a pool that connects through the replica's host. See [faults.Target] for with and delay.
func (c *cluster) startSessions(ctx context.Context, replica, with string, delay time.Duration) (*workload, error) {
	t, err := c.target(replica, readWritePort, c.hosts().Dial)
	if err != nil {
		return nil, err
	}
	t.Pooled, t.With, t.Delay = true, with, delay
	t.Timeout, t.Config.ConnectTimeout = clientTimeout, clientTimeout
	w, err := c.startProbers()
	if err != nil {
		return nil, err
	}
	for i := 0; i < poolSize && err == nil; i++ {
		w.add(fmt.Sprintf("%s session %d", replica, i+1), t)
		err = sleep(ctx, t.Delay/poolSize)
	}
	if err := errors.Join(err, w.awaitServed(ctx, true)); err != nil {
		w.stop()
		return nil, err
	}
	return w, nil
}

// startReader repeats a range query on a host until stop is called. The reader reconnects after an error.
func (c *cluster) startReader(ctx context.Context, host string) (stop func()) {
	const rows, pause = 10_000, 100 * time.Millisecond
	ctx, cancel := context.WithCancel(ctx)
	var done sync.WaitGroup
	done.Go(func() {
		for sleep(ctx, pause) == nil {
			conn, err := c.session(ctx, host)
			if err != nil {
				continue
			}
			for from := 0; err == nil && sleep(ctx, pause) == nil; from = (from + rows) % busyAccounts {
				_, err = conn.Exec(ctx, "SELECT sum(abalance) FROM pgbench_accounts WHERE aid BETWEEN $1 AND $2", from, from+rows)
			}
			_ = conn.Close(ctx) // the session has failed, or the run is over
		}
	})
	return func() {
		cancel()
		done.Wait()
	}
}
