package main

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// Throughput is too noisy to show a difference of one percent. So the clients of all steps run at the same time on one core, where
// each change of the machine's speed hits them alike, and their CPU time is compared.
const (
	priceWarmUp, priceWindow = 2 * time.Second, 6 * time.Second
	priceSessions            = 2

	// costPrice is the reference's CPU time per transaction ÷ the step's.
	costPrice = "path_price"
)

// priceClient is the only user of its role on its server, so the titles of the processes identify its backends.
type priceClient struct {
	isPlain bool
	role    string
	options string // for PGOPTIONS
}

const (
	// socketRole connects through the Unix socket, which no nftables rule sees.
	socketRole = "postgres"

	withoutStatistics = "-c pg_stat_statements.track=none -c compute_query_id=off"
	// withPlainSettings also reverts the other settings that a read uses.
	withPlainSettings = withoutStatistics + " -c client_connection_check_interval=0 -c random_page_cost=4 -c effective_cache_size=4GB" +
		" -c effective_io_concurrency=1 -c max_parallel_workers_per_gather=2 -c log_lock_waits=off -c temp_file_limit=-1"
)

var plainClient = priceClient{isPlain: true, role: "price_plain"}

// priceSteps remove one difference between pgha and plain PostgreSQL after the other.
var priceSteps = []struct {
	title             string
	client, reference priceClient
}{
	{"pgha's defaults", priceClient{role: "price_default"}, plainClient},
	{"without `pg_stat_statements`", priceClient{role: "price_statistics", options: withoutStatistics}, plainClient},
	{"also with PostgreSQL's other defaults", priceClient{role: "price_settings", options: withPlainSettings}, plainClient},
	{"also without nftables", priceClient{role: socketRole, options: withPlainSettings}, priceClient{isPlain: true, role: socketRole}},
	{"plain ÷ plain", priceClient{isPlain: true, role: "price_control"}, plainClient},
}

var priceLoads = []pathLoad{
	{name: "a join of 20 rows", pgbench: "--file=-", script: joinScript},
	{name: "a prepared read of one row", pgbench: "--select-only" + prepared},
}

func priceSubject(step string, load pathLoad) string { return step + ": " + load.name }

func priceClients() (all []priceClient) {
	for _, step := range priceSteps {
		all = append(all, step.client)
		if !slices.Contains(all, step.reference) {
			all = append(all, step.reference)
		}
	}
	return all
}

// priceRolesSQL creates superusers, because only they may turn pg_stat_statements off.
func priceRolesSQL() (statements []string) {
	for _, client := range priceClients() {
		if client.role != socketRole {
			statements = append(statements, fmt.Sprintf("CREATE ROLE %s SUPERUSER LOGIN PASSWORD '%s'", client.role, testbed.AppPassword))
		}
	}
	return statements
}

func (c *cluster) measurePrices(ctx context.Context, primary string, runs int) (costs []Cost, err error) {
	for _, load := range priceLoads {
		load.pgbench += fmt.Sprintf(" --client=%d", priceSessions)
		for range runs {
			micros, err := c.runTogether(ctx, primary, load)
			if err != nil {
				return nil, fmt.Errorf("%s: %w", load.name, err)
			}
			for _, step := range priceSteps {
				ratio := micros[step.reference] / micros[step.client]
				costs = append(costs, Cost{Metric: costPrice, Subject: priceSubject(step.title, load), Value: ratio})
			}
		}
	}
	return costs, nil
}

// runTogether returns the CPU time per transaction of each client with its backends, in microseconds.
func (c *cluster) runTogether(ctx context.Context, primary string, load pathLoad) (map[priceClient]float64, error) {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	running, processes := map[priceClient]*slicedClient{}, map[priceClient][]int{}
	for _, client := range priceClients() {
		s, err := c.startSlicedClient(ctx, load, client.endpoint(primary))
		if err != nil {
			return nil, err
		}
		running[client] = s
		if err := s.cmd.Process.Signal(syscall.SIGCONT); err != nil {
			return nil, err
		}
	}
	if err := sleep(ctx, priceWarmUp); err != nil {
		return nil, err
	}
	for client, s := range running {
		backends, err := awaitBackends(ctx, c.hosts().Host(client.endpoint(primary).host), client.role)
		if err != nil {
			return nil, err
		}
		processes[client] = append(backends, s.cmd.Process.Pid)
		if err := pinToFirstCore(processes[client]); err != nil {
			return nil, err
		}
	}
	start := time.Now()
	before, err := sumCPUTimes(processes)
	if err != nil {
		return nil, err
	}
	if err := sleep(ctx, priceWindow); err != nil {
		return nil, err
	}
	end := time.Now()
	after, err := sumCPUTimes(processes)
	if err != nil {
		return nil, err
	}
	micros := map[priceClient]float64{}
	for client, s := range running {
		if err := s.finish(start, end); err != nil {
			return nil, err
		}
		s.totals.cpu = after[client] - before[client]
		micros[client] = s.totals.cpuMicros()
	}
	return micros, nil
}

func (p priceClient) endpoint(primary string) endpoint {
	server := endpoint{host: primary, port: readWritePort, env: []string{"PGUSER=" + p.role, "PGOPTIONS=" + p.options}}
	socketDir := pghaSocketDir
	if p.isPlain {
		server.host, server.port, socketDir = plainPrimary, postgresPort, plainDir
	}
	if p.role == socketRole {
		server.port, server.socketDir = postgresPort, socketDir
	}
	return server
}

// awaitBackends returns the processes that serve a role in the application's database, once there are exactly priceSessions.
func awaitBackends(ctx context.Context, h *lab.Host, role string) ([]int, error) {
	for {
		procs, err := h.Processes()
		if err != nil {
			return nil, err
		}
		var backends []int
		for _, p := range procs {
			if p.Comm == "postgres" && strings.Contains(strings.Join(p.Cmdline, " "), ": "+role+" "+testbed.AppDatabase+" ") {
				backends = append(backends, p.PID)
			}
		}
		if len(backends) == priceSessions {
			return backends, nil
		}
		if err := sleep(ctx, sliceTime); err != nil {
			return nil, fmt.Errorf("%s has %d sessions on %s: %w", role, len(backends), h.Name(), err)
		}
	}
}

func pinToFirstCore(pids []int) error {
	var core unix.CPUSet
	core.Set(0)
	for _, pid := range pids {
		if err := unix.SchedSetaffinity(pid, &core); err != nil {
			return fmt.Errorf("move process %d to the first core: %w", pid, err)
		}
	}
	return nil
}

// sumCPUTimes reads schedstat, because the ticks in /proc/PID/stat are too coarse.
func sumCPUTimes(processes map[priceClient][]int) (map[priceClient]time.Duration, error) {
	sums := map[priceClient]time.Duration{}
	for client, pids := range processes {
		for _, pid := range pids {
			text, err := os.ReadFile(fmt.Sprintf("/proc/%d/schedstat", pid))
			if err != nil {
				return nil, err
			}
			var used time.Duration
			if _, err := fmt.Sscan(string(text), &used); err != nil {
				return nil, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
			}
			sums[client] += used
		}
	}
	return sums, nil
}
