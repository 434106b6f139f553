package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"pgha/tests/kit/testbed"
)

// pathRow selects the cost of a query's path in ROWS.
const pathRow = "path"

// routeSettleTime lets the bypass follow a changed setting, because a session keeps the route on which it began.
const routeSettleTime = 5 * time.Second

// Values of Cost.Metric.
const (
	costRatio        = "path_ratio"     // pgha's rate ÷ the reference's
	costNoise        = "path_noise"     // the rate of a second client of the reference ÷ that of the first
	costReference    = "path_reference" // transactions per second
	costPathCPU      = "path_cpu_us"    // per transaction
	costReferenceCPU = "path_reference_cpu_us"
)

// pathLoad is a run of pgbench.
type pathLoad struct {
	name    string
	goal    float64 // the lowest acceptable ratio, or 0
	pgbench string  // arguments
	script  string  // for --file=-
}

// The goals of the default route, and of the pooler against a PgBouncer with the same reset.
const directGoal, shortReadGoal, poolerGoal = 0.95, 0.93, 0.9

// comparisons doubles the runs for a goal that is close to the noise.
func (l pathLoad) comparisons(runs int) int {
	if l.goal > 0 {
		return 2 * runs
	}
	return runs
}

// pathRoute is a way from port 5432 of the primary's host to PostgreSQL.
type pathRoute struct {
	name          string
	settings      []string // of pgha
	referencePort int
	minPgBouncer  string // version
	loads         []pathLoad
	hasPrices     bool // also measure priceSteps
}

const (
	eightReaders = "--select-only --client=8 --jobs=2"
	eightWriters = "--skip-some-updates --client=8 --jobs=2"
	prepared     = " --protocol=prepared"
	unprepared   = " --protocol=extended"

	joinScript = `\set a random(1, 400000)
SELECT * FROM pgbench_accounts JOIN pgbench_branches USING (bid) WHERE aid > :a ORDER BY aid LIMIT 20`
)

// pathRoutes share one cluster, in this order.
var pathRoutes = []pathRoute{
	{name: "default", referencePort: postgresPort, hasPrices: true, loads: []pathLoad{
		{name: "a join of 20 rows, 8 clients", goal: directGoal, pgbench: "--file=- --client=8 --jobs=2", script: joinScript},
		{name: "reads, 8 clients", goal: shortReadGoal, pgbench: eightReaders + prepared},
		{name: "reads, 1 client", goal: shortReadGoal, pgbench: "--select-only" + prepared},
		{name: "writes, 8 clients", goal: directGoal, pgbench: eightWriters + prepared},
		{name: "new connections, 1 client", pgbench: "--select-only --connect" + unprepared},
		{name: "results of 1 MB, 1 client", pgbench: "--file=-" + prepared, script: "SELECT repeat('x', 999) FROM generate_series(1, 1000)"},
	}},
	{name: "through HAProxy", settings: []string{"bypass=off"}, referencePort: postgresPort, loads: []pathLoad{
		{name: "reads, 8 clients", pgbench: eightReaders + prepared},
		{name: "writes, 8 clients", pgbench: eightWriters + prepared},
	}},
	{name: "pooler", settings: []string{"bypass=on", "pooler=transaction"}, referencePort: plainPoolerPort, loads: []pathLoad{
		{name: "reads, 8 clients", pgbench: eightReaders + unprepared},
		{name: "the same with its own `application_name`", pgbench: eightReaders + unprepared + " application_name=own"},
		{name: "writes, 8 clients", pgbench: eightWriters + unprepared},
	}},
	{name: "pooler; plain has the same reset", settings: []string{"bypass=on", "pooler=transaction"}, referencePort: resettingPoolerPort,
		loads: []pathLoad{
			{name: "reads, 8 clients", goal: poolerGoal, pgbench: eightReaders + unprepared},
			{name: "the same with its own `application_name`", goal: poolerGoal,
				pgbench: eightReaders + unprepared + " application_name=own"},
		}},
	{name: "pooler, `pool_reset=off`", settings: []string{"bypass=on", "pooler=transaction", "pool_reset=off"},
		referencePort: plainPoolerPort, minPgBouncer: "1.24", // the first to keep prepared statements by default
		loads: []pathLoad{{name: "prepared reads, 8 clients", pgbench: eightReaders + prepared}}},
}

func (r pathRoute) subject(l pathLoad) string { return r.name + ": " + l.name }

// pendingPathTasks returns one task for all routes that have no results yet.
func (p *progress) pendingPathTasks(o options) []task {
	routes := slices.DeleteFunc(slices.Clone(pathRoutes), func(r pathRoute) bool {
		return len(p.cost("pgha", costRatio, r.subject(r.loads[0]))) > 0
	})
	if !o.path || !slices.Contains(o.systems, "pgha") || len(routes) == 0 {
		return nil
	}
	return []task{{"pgha", pathRow, func(ctx context.Context, h *harness) (string, error) {
		if err := h.close(); err != nil { // other rows have changed their clusters
			return "", err
		}
		err := p.measurePaths(ctx, h, o, routes)
		return "done", errors.Join(err, h.close())
	}}}
}

func (p *progress) measurePaths(ctx context.Context, h *harness, o options, routes []pathRoute) error {
	c, err := h.cluster(ctx, "pgha")
	if err != nil {
		return err
	}
	primary, err := c.preparePath(ctx)
	if err != nil {
		return err
	}
	for _, route := range routes {
		if route.minPgBouncer != "" && !hasPgBouncer(ctx, route.minPgBouncer) {
			logf("not measured: %s needs PgBouncer %s: use SYSTEM=trixie", route.name, route.minPgBouncer)
			continue
		}
		costs, err := c.measureRoute(ctx, primary, route, o.runs)
		if err != nil {
			return fmt.Errorf("%s: %w", route.name, err)
		}
		if err := p.addCosts(o.label("pgha", costs)); err != nil {
			return err
		}
		logf("measured: %s", route.name)
	}
	return nil
}

func hasPgBouncer(ctx context.Context, minVersion string) bool {
	version, err := exec.CommandContext(ctx, "dpkg-query", "--show", "--showformat=${Version}", "pgbouncer").Output()
	return err == nil && exec.CommandContext(ctx, "dpkg", "--compare-versions", string(version), "ge", minVersion).Run() == nil
}

// preparePath adds the reference to the cluster's network, and gives both the same data.
func (c *cluster) preparePath(ctx context.Context) (primary string, err error) {
	ctx, cancel := context.WithTimeout(ctx, 2*waitTimeout)
	defer cancel()
	primary, err = c.awaitHealthy(ctx)
	if err != nil {
		return "", err
	}
	buffers, err := c.psql(ctx, primary, "SHOW shared_buffers")
	if err != nil {
		return "", err
	}
	if err := addPlainPair(ctx, c.hosts(), buffers); err != nil {
		return "", err
	}
	for _, name := range []string{primary, plainPrimary} {
		if err := c.pgbench(ctx, name, postgresPort, "--initialize", "--quiet", "--scale=10"); err != nil {
			return "", err
		}
	}
	statements := []string{"ALTER ROLE " + testbed.AppUser + " SET application_name = pgbench", "CHECKPOINT",
		// Both begin with all data in shared_buffers.
		"SET enable_seqscan = off", "SET enable_bitmapscan = off", "SELECT sum(abalance) FROM pgbench_accounts WHERE aid > 0"}
	statements = append(statements, priceRolesSQL()...)
	if _, err := c.psql(ctx, primary, statements...); err != nil {
		return "", err
	}
	_, err = runPsql(ctx, c.hosts().Host(plainPrimary), plainDir, statements)
	return primary, err
}

func (c *cluster) measureRoute(ctx context.Context, primary string, route pathRoute, runs int) (costs []Cost, err error) {
	if len(route.settings) > 0 {
		if err := c.system.(*pghaSystem).setConfig(ctx, primary, route.settings...); err != nil {
			return nil, err
		}
		if err := sleep(ctx, routeSettleTime); err != nil {
			return nil, err
		}
	}
	if route.hasPrices {
		costs, err = c.measurePrices(ctx, primary, runs)
		if err != nil {
			return nil, err
		}
	}
	reference := endpoint{host: plainPrimary, port: route.referencePort}
	for _, load := range route.loads {
		if err := c.awaitSamePrimary(ctx, primary); err != nil {
			return nil, err
		}
		for range load.comparisons(runs) {
			totals, err := c.alternate(ctx, load, endpoint{host: primary, port: readWritePort}, reference, reference)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", load.name, err)
			}
			costs = append(costs, pathCosts(route.subject(load), totals[0], totals[1], totals[2])...)
		}
	}
	return costs, c.awaitSamePrimary(ctx, primary)
}

func (c *cluster) awaitSamePrimary(ctx context.Context, primary string) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	current, err := c.awaitHealthy(ctx)
	if err == nil && current != primary {
		return fmt.Errorf("the primary has moved from %s to %s", primary, current)
	}
	return err
}

func pathCosts(subject string, pgha, reference, control sliceTotals) []Cost {
	return []Cost{
		{Metric: costRatio, Subject: subject, Value: pgha.rate() / reference.rate()},
		{Metric: costNoise, Subject: subject, Value: control.rate() / reference.rate()},
		{Metric: costReference, Subject: subject, Value: reference.rate()},
		{Metric: costPathCPU, Subject: subject, Value: pgha.cpuMicros()},
		{Metric: costReferenceCPU, Subject: subject, Value: reference.cpuMicros()},
	}
}
