package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/internal/base/host"
	"pgha/tests/testbed"
)

// pathRow selects the cost of a query's path in ROWS.
const pathRow = "path"

const (
	// costRatio is a rate on one route divided by the rate on its reference, and costReference is that second rate.
	costRatio, costReference = "path_ratio", "path_reference"
	pathTime                 = 2 * time.Second
	loadScale                = 10
	// targetPairFactor multiplies the pairs of the ratios that have a target, because single pairs scatter by 10 %.
	targetPairFactor = 5
	// The ports of a PgBouncer with its default settings, and of one with pgha's reset query.
	plainPoolerPort, resettingPoolerPort = 6432, 6433
)

// pathLoad is a load whose rate is compared between routes. Without pgbench's arguments it is a COPY.
type pathLoad struct {
	name, unit string
	pgbench    []string
	targeted   bool // has a target, and is also measured through the poolers
}

var pathLoads = []pathLoad{
	{"reads, 8 clients", "/s", []string{"--select-only", "--client=8", "--jobs=2"}, true},
	{"reads, 1 client", "/s", []string{"--select-only"}, true},
	{"writes, 8 clients", "/s", []string{"--skip-some-updates", "--client=8", "--jobs=2"}, true},
	{"new connections, 8 clients", "/s", []string{"--select-only", "--connect", "--client=8", "--jobs=2"}, false},
	{"COPY of 300 MB", " MB/s", nil, false},
}

// pathRoute is a port of the primary's host, and the port with which it is compared.
type pathRoute struct {
	system, name    string
	port, reference int
	pooled          bool
}

var pathRoutes = []pathRoute{
	{"pgha", "pgha ÷ direct", readWritePort, postgresPort, false},
	{"stock", "packages' HAProxy ÷ direct", readWritePort, postgresPort, false},
	{"pgha", "pgha's pooler ÷ plain PgBouncer", readWritePort, plainPoolerPort, true},
	{"pgha", "with pgha's reset query ÷ plain PgBouncer", resettingPoolerPort, plainPoolerPort, true},
}

// pairs returns how often a load is measured on the route.
func (r pathRoute) pairs(l pathLoad, runs int) int {
	switch {
	case r.pooled && !l.targeted:
		return 0
	case r == pathRoutes[0] && l.targeted:
		return runs * targetPairFactor
	}
	return runs
}

func (r pathRoute) subject(l pathLoad) string { return l.name + ": " + r.name }

// pendingPathTasks returns one task for each route that lacks pairs. A task measures all its pairs on one cluster.
func (p *progress) pendingPathTasks(o options) (tasks []task) {
	for _, route := range pathRoutes {
		if !o.path || !slices.Contains(o.systems, route.system) || len(p.cost(route.system, costRatio, route.subject(pathLoads[0]))) > 0 {
			continue
		}
		tasks = append(tasks, task{route.system, route.name, func(ctx context.Context, h *harness) (string, error) {
			costs, err := h.measurePath(ctx, route, o.runs)
			if err = errors.Join(err, h.drop(route.system)); err != nil {
				return "", err
			}
			return fmt.Sprintf("%d pairs", len(costs)/2), p.addCosts(o.label(route.system, costs))
		}})
	}
	return tasks
}

func (h *harness) measurePath(ctx context.Context, route pathRoute, runs int) (costs []Cost, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	c, err := h.cluster(ctx, route.system)
	if err != nil {
		return nil, err
	}
	primary, err := c.preparePath(ctx, route)
	if err != nil {
		return nil, err
	}
	for _, load := range pathLoads {
		for pair := range route.pairs(load, runs) {
			ports, rates := []int{route.port, route.reference}, map[int]float64{}
			if pair%2 == 1 {
				slices.Reverse(ports)
			}
			for _, port := range ports {
				rates[port], err = c.measureRate(ctx, primary, port, load, route.pooled)
				if err != nil {
					return nil, err
				}
			}
			costs = append(costs, Cost{Metric: costRatio, Subject: route.subject(load), Value: rates[route.port] / rates[route.reference]},
				Cost{Metric: costReference, Subject: route.subject(load), Value: rates[route.reference]})
		}
	}
	return costs, nil
}

// preparePath fills the database and lets the clients reach the reference.
func (c *cluster) preparePath(ctx context.Context, route pathRoute) (primary string, err error) {
	primary, err = c.awaitHealthy(ctx)
	if err == nil {
		err = c.pgbench(ctx, primary, postgresPort, "--initialize", "--quiet", "--scale", strconv.Itoa(loadScale))
	}
	if err == nil {
		_, err = c.psql(ctx, primary, "CHECKPOINT")
	}
	s, isPgha := c.system.(*pghaSystem)
	switch {
	case err != nil || !isPgha:
		return primary, err
	case !route.pooled:
		_, err = s.Pgha(ctx, primary, "firewall", "allow", "--yes", fmt.Sprintf("tcp/%d from %s", postgresPort, s.Lab.Subnet()))
		return primary, err
	}
	if err := s.setConfig(ctx, primary, "pooler=transaction"); err != nil {
		return "", err
	}
	reset, err := s.Host(primary).Run(ctx, "grep", "^server_reset_query", "/var/lib/pgha/pooler/pgbouncer.ini")
	if err != nil {
		return "", err
	}
	return primary, errors.Join(c.startPooler(ctx, primary, plainPoolerPort, ""), c.startPooler(ctx, primary, resettingPoolerPort, reset))
}

// startPooler runs a PgBouncer in front of the host's PostgreSQL until ctx ends. Like pgha's, it uses TLS on both sides.
func (c *cluster) startPooler(ctx context.Context, name string, port int, settings string) error {
	h := c.hosts().Host(name)
	bundle, err := c.psql(ctx, name, "SHOW ssl_cert_file")
	if err != nil {
		return err
	}
	path := fmt.Sprintf("/run/pooler-%d", port)
	text := fmt.Sprintf("[databases]\n* = host=%s port=%d\n[pgbouncer]\nlisten_addr = *\nlisten_port = %d\nunix_socket_dir =\n"+
		"pool_mode = transaction\nauth_type = scram-sha-256\nauth_file = %s.users\nserver_tls_sslmode = require\n"+
		"client_tls_sslmode = require\nclient_tls_cert_file = %[5]s\nclient_tls_key_file = %[5]s\n%s\n",
		h.Addr(), postgresPort, port, path, bundle, settings)
	users := fmt.Sprintf("%q %q\n", testbed.AppUser, testbed.AppPassword)
	err = errors.Join(os.WriteFile(h.Path(path+".ini"), []byte(text), 0o644), os.WriteFile(h.Path(path+".users"), []byte(users), 0o644))
	if err != nil {
		return err
	}
	cmd := h.CommandAs(ctx, "postgres", "/usr/sbin/pgbouncer", path+".ini")
	if err := cmd.Start(); err != nil {
		return err
	}
	go func() { _ = cmd.Wait() }() // it ends with ctx
	return testbed.Until(ctx, "a plain PgBouncer", func() error {
		_, err := c.runClient(ctx, name, port, "psql", "-Xc", "SELECT 1")
		return err
	})
}

// runClient runs one of PostgreSQL's programs where the applications are, which is not a node.
func (c *cluster) runClient(ctx context.Context, name string, port int, program string, args ...string) (string, error) {
	servers, err := host.PostgresBinDirs()
	if err != nil || len(servers) == 0 {
		return "", errors.Join(errNoPostgres, err)
	}
	env := []string{"OPENSSL_CONF=" + os.DevNull, "PGSSLMODE=require", "PGHOST=" + c.hosts().Host(name).Addr().String(),
		"PGPORT=" + strconv.Itoa(port), "PGUSER=" + testbed.AppUser, "PGPASSWORD=" + testbed.AppPassword,
		"PGDATABASE=" + testbed.AppDatabase, filepath.Join(servers[0].BinDir, program)}
	out, err := c.hosts().Command(ctx, "env", append(env, args...)...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w: %s", program, err, out)
	}
	return string(out), nil
}

var ratePattern = regexp.MustCompile(`(?m)^tps = ([0-9.]+)`)

func (c *cluster) measureRate(ctx context.Context, name string, port int, load pathLoad, pooled bool) (float64, error) {
	if load.pgbench == nil {
		const megabytes = 300
		start := time.Now()
		_, err := c.runClient(ctx, name, port, "psql", "-Xo", os.DevNull, "-c",
			fmt.Sprintf("COPY (SELECT repeat('x', 999) FROM generate_series(1, %d)) TO STDOUT", megabytes*1000))
		return megabytes / time.Since(start).Seconds(), err
	}
	protocol := "--protocol=prepared"
	if pooled || slices.Contains(load.pgbench, "--connect") {
		protocol = "--protocol=extended"
	}
	out, err := c.runClient(ctx, name, port, "pgbench",
		append([]string{"--no-vacuum", "--time=" + formatInt(pathTime.Seconds()), protocol}, load.pgbench...)...)
	rate := ratePattern.FindStringSubmatch(out)
	if rate == nil {
		return 0, errors.Join(err, fmt.Errorf("pgbench printed no rate: %s", out))
	}
	return strconv.ParseFloat(rate[1], 64)
}

// pathSection renders the measurements of ROWS=path.
func (r results) pathSection() string {
	var b strings.Builder
	for _, route := range pathRoutes {
		title := route.name
		for _, load := range pathLoads {
			ratios := r.cost(route.system, costRatio, route.subject(load))
			if len(ratios) == 0 {
				continue
			}
			fmt.Fprintf(&b, "| %s | %s | %d | %s | %s%s |\n", title, load.name, len(ratios), ratios.summary("", formatShort),
				formatInt(r.cost(route.system, costReference, route.subject(load)).median()), load.unit)
			title = ""
		}
	}
	return table("| route | load | pairs | ratio | rate of the reference |\n|---|---|--:|--:|--:|", b.String())
}
