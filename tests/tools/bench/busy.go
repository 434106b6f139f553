package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// busyProfile selects all busyRows in ROWS.
const busyProfile = "busy"

// busyScale is pgbench's scale factor for a database of 2.2 GB.
const busyScale, busyAccounts = 140, busyScale * 100_000

// busyParameters apply to all systems. They are pgha's defaults for 2 GB of memory and a disk of 80 GB.
var busyParameters = map[string]string{"shared_buffers": "512MB", "max_wal_size": "4GB", "min_wal_size": "1GB", "wal_keep_size": "1GB"}

// figures are the results of one run of a busyRow or a largeRow. Each is stored as a Cost, with the key as its metric.
type figures map[string]float64

// dataSet is the content of a cluster's database.
type dataSet int

const (
	noData dataSet = iota
	pgbenchData
	orderData
)

// busyRow is a measurement of the busy profile.
type busyRow struct {
	name, title string
	data        dataSet
	alsoTuned   bool
	measure     func(c *cluster, ctx context.Context, primary string) (figures, error)
}

// Names of busyRows.
const (
	idleSwitchover, busySwitchover = "idle-switchover", "busy-switchover"
	busyBacklog, busyPowerOff      = "busy-backlog", "busy-power-off"
)

var busyRows = []busyRow{
	{name: idleSwitchover, title: "switchover, idle", alsoTuned: true, measure: (*cluster).measurePooledSwitchover},
	{name: busySwitchover, title: "switchover, busy", data: pgbenchData, alsoTuned: true, measure: (*cluster).measurePooledSwitchover},
	{name: busyBacklog, title: "switchover, busy, with a replay backlog", data: pgbenchData, measure: (*cluster).measureBacklogSwitchover},
	{name: busyPowerOff, title: "power-off, busy", data: pgbenchData, alsoTuned: true, measure: (*cluster).measurePooledPowerOff},
	{name: ratesRow, data: orderData, measure: (*cluster).measureRates},
}

func busyRowsNamed(name string) []busyRow {
	return slices.DeleteFunc(slices.Clone(busyRows), func(r busyRow) bool { return name != busyProfile && r.name != name })
}

// figureDatabaseMB is recorded by every run.
const figureDatabaseMB = "database_mb"

const databaseSizeSQL = "SELECT pg_database_size(current_database())"

// pendingBusyTasks returns the remaining runs, system by system, so that only one large database needs the disk and the page cache.
func (p *progress) pendingBusyTasks(o options) (tasks []task) {
	for _, name := range o.systems {
		for _, row := range o.busy {
			for round := range o.runs {
				if !isMeasured(name, row.alsoTuned) || len(p.cost(name, figureDatabaseMB, row.name)) > round {
					continue
				}
				tasks = append(tasks, task{name, row.name, func(ctx context.Context, h *harness) (string, error) {
					f, err := h.measureBusy(ctx, name, row, faultDelay(name, round, o.runs))
					if err != nil {
						return "", errors.Join(err, h.drop(name))
					}
					return p.addFigures(o, name, row.name, f)
				}})
			}
		}
	}
	return tasks
}

// addFigures saves a run, and returns its summary.
func (p *progress) addFigures(o options, system, row string, f figures) (string, error) {
	var costs []Cost
	var summary []string
	for _, metric := range slices.Sorted(maps.Keys(f)) {
		costs = append(costs, Cost{Metric: metric, Subject: row, Value: f[metric]})
		summary = append(summary, metric+" "+formatShort(f[metric]))
	}
	return strings.Join(summary, ", "), p.addCosts(o.label(system, costs))
}

// busyTimeout covers filling the database and one run.
const busyTimeout = 15 * time.Minute

func (h *harness) measureBusy(ctx context.Context, name string, row busyRow, delay time.Duration) (figures, error) {
	ctx, cancel := context.WithTimeout(ctx, busyTimeout)
	defer cancel()
	if err := h.dropOthers(name); err != nil {
		return nil, err
	}
	if c := h.clusters[name]; c != nil && (c.instant || c.data != noData && c.data != row.data) {
		if err := h.drop(name); err != nil {
			return nil, err
		}
	}
	c, err := h.cluster(ctx, name)
	if err == nil && c.data != row.data {
		err = c.load(ctx, row.data)
	}
	if err != nil {
		return nil, err
	}
	primary, err := c.awaitHealthy(ctx)
	if err != nil {
		return nil, err
	}
	size, err := c.queryNumber(ctx, primary, databaseSizeSQL)
	if err != nil {
		return nil, err
	}
	syscall.Sync() // keep the previous run's writeback out of this one
	if err := sleep(ctx, delay); err != nil {
		return nil, err
	}
	f, err := row.measure(c, ctx, primary)
	if err != nil {
		return nil, err
	}
	f[figureDatabaseMB] = size / mega
	return f, nil
}

// load fills an empty database.
func (c *cluster) load(ctx context.Context, data dataSet) error {
	start, fill := time.Now(), c.fillBusyDatabase
	if data == orderData {
		fill = c.fillOrders
	}
	if err := fill(ctx); err != nil {
		return fmt.Errorf("fill the database: %w", err)
	}
	c.data = data
	logf("%-5s is filled after %s", c.name, time.Since(start).Round(time.Second))
	return nil
}

// fillBusyDatabase creates pgbench's tables, which also fills pg_wal, and enables backups.
func (c *cluster) fillBusyDatabase(ctx context.Context) error {
	for _, step := range []func(primary string) error{
		func(primary string) error { return c.setParameters(ctx, primary, busyParameters) },
		func(primary string) error {
			return c.pgbench(ctx, primary, postgresPort, "--initialize", "--quiet", "--scale", strconv.Itoa(busyScale))
		},
		func(primary string) error {
			_, err := c.psql(ctx, primary, "CREATE EXTENSION pg_prewarm", "CREATE TABLE report ()", "GRANT SELECT ON report TO PUBLIC")
			return err
		},
		func(primary string) error { return c.ensureBackups(ctx, primary) },
	} {
		primary, err := c.awaitHealthy(ctx)
		if err == nil {
			err = step(primary)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (c *cluster) queryNumber(ctx context.Context, host, query string) (float64, error) {
	out, err := c.psql(ctx, host, query)
	if err != nil {
		return 0, err
	}
	return strconv.ParseFloat(out, 64)
}

// writeToBothDisks runs a statement and waits until the data files of both nodes contain its changes.
func (c *cluster) writeToBothDisks(ctx context.Context, primary, statement string) error {
	lsn, err := c.psql(ctx, primary, statement, "CHECKPOINT", "SELECT pg_current_wal_flush_lsn()")
	if err == nil {
		err = c.awaitTrue(ctx, otherDataNode(primary), "SELECT pg_last_wal_replay_lsn() >= '"+lsn+"'")
	}
	if err == nil {
		_, err = c.psql(ctx, otherDataNode(primary), "CHECKPOINT")
	}
	return err
}
