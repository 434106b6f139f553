package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pgha/internal/base/host"
	"pgha/internal/base/procstat"
	"pgha/internal/lab"
	"pgha/internal/lab/testbed"
)

// Cost is one figure of what a system takes: a line of the results.
type Cost struct {
	System string    `json:"system"`
	What   string    `json:"what"`
	Of     string    `json:"of,omitempty"`
	Value  float64   `json:"value"`
	Date   time.Time `json:"date"`
	On     string    `json:"on"`
}

const (
	// settleTime is how long a new cluster is left alone before it counts as idle: pgha's
	// nodes look more often at everything for 30 s after something has happened, and keep
	// their first snapshot after a minute.
	settleTime = 75 * time.Second
	// idleTime is how long an idle cluster is watched for one figure: etcd writes its
	// database every 30 s and a snapshot every 50 s, so a shorter time has too many of them
	// or too few. loadTime is how long pgbench runs for one.
	idleTime, loadTime = 150 * time.Second, 10 * time.Second
	// loadClients keep their sessions: what is measured is the way, not the log-in.
	loadClients = 8
	loadScale   = 10
)

// What is measured: of a host, of the cluster, of the program, and of a load and
// its way.
const (
	costMemory, costCPU         = "memory_mb", "cpu_percent"
	costOwnMemory               = "own_memory_mb"
	costEtcdWrites, costNetwork = "etcd_writes_mb_per_hour", "network_mb_per_hour"
	costBinary                  = "binary_mb"
	costInit, costJoin          = "init_seconds", "join_seconds"
	costTPS, costP50, costP99   = "tps", "p50_ms", "p99_ms"
)

// Hosts by what they are for.
const onPrimary, onReplica, onWitness = "primary", "replica", "witness"

// figures are the rows of the page's table of costs.
var figures = []struct {
	title, unit string
	what, of    string
}{
	{"writes a second, straight to PostgreSQL", "", costTPS, loadOf("writes", "straight")},
	{"writes a second, through HAProxy", "", costTPS, loadOf("writes", "through HAProxy")},
	{"a write straight to PostgreSQL, median", " ms", costP50, loadOf("writes", "straight")},
	{"a write straight to PostgreSQL, 99th percentile", " ms", costP99, loadOf("writes", "straight")},
	{"a write through HAProxy, median", " ms", costP50, loadOf("writes", "through HAProxy")},
	{"a write through HAProxy, 99th percentile", " ms", costP99, loadOf("writes", "through HAProxy")},
	{"reads a second, straight to PostgreSQL", "", costTPS, loadOf("reads", "straight")},
	{"reads a second, through HAProxy", "", costTPS, loadOf("reads", "through HAProxy")},
	{"CPU on the idle primary, of one core", " %", costCPU, onPrimary},
	{"CPU on the idle replica", " %", costCPU, onReplica},
	{"CPU on the witness", " %", costCPU, onWitness},
	{"CPU on the primary under writes through HAProxy", " %", costCPU, onPrimary + under(loadOf("writes", "through HAProxy"))},
	{"CPU on the witness meanwhile", " %", costCPU, onWitness + under(loadOf("writes", "through HAProxy"))},
	{"memory on the primary", " MB", costMemory, onPrimary},
	{"memory on the primary under writes through HAProxy", " MB", costMemory, onPrimary + under(loadOf("writes", "through HAProxy"))},
	{"memory on the replica", " MB", costMemory, onReplica},
	{"memory on the witness", " MB", costMemory, onWitness},
	{"memory without the pages of programs' files, on the primary", " MB", costOwnMemory, onPrimary},
	{"the same on the witness", " MB", costOwnMemory, onWitness},
	{"what all etcd members write to disk in an hour", " MB", costEtcdWrites, ""},
	{"what all hosts send in an hour", " MB", costNetwork, ""},
	{"size of the program", " MB", costBinary, ""},
	{"`pgha init`, until the first node takes writes", " s", costInit, ""},
	{"both `pgha join`, until any node may be lost", " s", costJoin, ""},
}

// costs is the table of what the systems take.
func (r results) costs() string {
	var b strings.Builder
	b.WriteString("| cost | pgha | packages |\n|---|--:|--:|\n")
	for _, f := range figures {
		ours, stock := r.cost("pgha", f.what, f.of), r.cost("stock", f.what, f.of)
		if len(ours)+len(stock) == 0 {
			continue
		}
		fmt.Fprintf(&b, "| %s | %s | %s |\n", f.title, ours.show(f.unit, short), stock.show(f.unit, short))
	}
	return b.String()
}

const mega = 1e6

// usage is what a cluster and its hosts have taken so far, PostgreSQL excepted.
type usage struct {
	at      time.Time
	cpu     map[string]time.Duration // by what the host is for
	memory  map[string]float64       // now, in MB
	own     map[string]float64       // of that, what no file holds
	etcd    float64                  // written by the processes that have etcd in them, in MB
	network float64                  // sent by all hosts, in MB
}

// hasEtcd says whether a process has an etcd member in it.
func hasEtcd(p lab.Proc) bool { return p.Comm == "etcd" || isDaemon(p) }

// isDaemon matches pgha, and not its commands that come and go.
func isDaemon(p lab.Proc) bool { return runs(p, "run", "init", "join") }

// isHeart matches the part of pgha that outlives the daemon.
func isHeart(p lab.Proc) bool { return runs(p, "heart") }

func runs(p lab.Proc, commands ...string) bool {
	return p.Comm == "pgha" && len(p.Cmdline) > 1 && slices.Contains(commands, p.Cmdline[1])
}

func (c *cluster) usage(primary string) (usage, error) {
	u := usage{at: time.Now(), cpu: map[string]time.Duration{}, memory: map[string]float64{}, own: map[string]float64{}}
	for _, h := range c.hosts().Hosts() {
		procs, err := h.Processes()
		if err != nil {
			return u, err
		}
		place := map[string]string{primary: onPrimary, other(primary): onReplica, witness: onWitness}[h.Name()]
		for _, p := range procs {
			if !hasEtcd(p) && !isHeart(p) && !isPatroni(p) && p.Comm != "haproxy" {
				continue
			}
			of, err := procstat.ReadUsage(p.PID, 0)
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
				continue // it has just ended
			}
			if err != nil {
				return u, err
			}
			u.cpu[place] += of.CPU
			u.own[place] += float64(of.Memory-of.Shared) / mega
			if isHeart(p) { // the daemon's program once more
				of.Memory -= of.Shared
			}
			u.memory[place] += float64(of.Memory) / mega
			if !hasEtcd(p) {
				continue
			}
			n, err := written(p.PID)
			if err != nil {
				return u, err
			}
			u.etcd += n
		}
		sent, err := sent(h)
		if err != nil {
			return u, err
		}
		u.network += sent
	}
	return u, nil
}

// written is what a process has had the disk write, in MB.
func written(pid int) (float64, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return 0, fmt.Errorf("read what was written: %w", err)
	}
	_, rest, _ := strings.Cut(string(data), "\nwrite_bytes: ")
	line, _, _ := strings.Cut(rest, "\n")
	n, err := strconv.ParseFloat(line, 64)
	if err != nil {
		return 0, fmt.Errorf("read what was written: %w", err)
	}
	return n / mega, nil
}

// sent is what a host has sent to others, in MB.
func sent(h *lab.Host) (float64, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", h.PID()))
	if err != nil {
		return 0, fmt.Errorf("read traffic of %s: %w", h.Name(), err)
	}
	_, rest, _ := strings.Cut(string(data), "eth0:")
	fields := strings.Fields(rest)
	if len(fields) < 9 {
		return 0, fmt.Errorf("read traffic of %s: no eth0 in %q", h.Name(), data)
	}
	n, err := strconv.ParseFloat(fields[8], 64) // after eight of what was received
	if err != nil {
		return 0, fmt.Errorf("read traffic of %s: %w", h.Name(), err)
	}
	return n / mega, nil
}

// cost returns what was measured of one thing.
func (r results) cost(system, what, of string) sample {
	var values []float64
	for _, c := range r.Costs {
		if c.System == system && c.What == what && c.Of == of {
			values = append(values, c.Value)
		}
	}
	return newSample(values)
}

// idle watches a cluster that nobody uses.
func (c *cluster) idle(ctx context.Context, primary string) ([]Cost, error) {
	if err := wait(ctx, settleTime); err != nil {
		return nil, err
	}
	before, err := c.usage(primary)
	if err == nil {
		err = wait(ctx, idleTime)
	}
	if err != nil {
		return nil, err
	}
	after, err := c.usage(primary)
	if err != nil {
		return nil, err
	}
	d := after.at.Sub(before.at)
	return append(after.hosts(before, ""),
		Cost{What: costEtcdWrites, Value: (after.etcd - before.etcd) / d.Hours()},
		Cost{What: costNetwork, Value: (after.network - before.network) / d.Hours()}), nil
}

// hosts is what each host has taken since before, idle or under a load.
func (u usage) hosts(before usage, load string) (costs []Cost) {
	for _, h := range []string{onPrimary, onReplica, onWitness} {
		costs = append(costs, Cost{What: costMemory, Of: h + load, Value: u.memory[h]}, Cost{What: costOwnMemory, Of: h + load, Value: u.own[h]},
			Cost{What: costCPU, Of: h + load, Value: 100 * (u.cpu[h] - before.cpu[h]).Seconds() / u.at.Sub(before.at).Seconds()})
	}
	return costs
}

// ways lead from a client to PostgreSQL.
var ways = []struct {
	name string
	port int
}{{"through HAProxy", readWritePort}, {"straight", postgresPort}}

// loads are pgbench's own.
var loads = []struct {
	name string
	args []string
}{{"reads", []string{"--select-only"}}, {"writes", nil}}

func loadOf(load, way string) string { return load + " " + way }

func under(load string) string { return " under " + load }

// load has pgbench work on the primary by each way in turns, from the witness's
// host, which the firewall lets through to PostgreSQL.
func (c *cluster) load(ctx context.Context, primary string) ([]Cost, error) {
	if err := c.pgbench(ctx, primary, postgresPort, "--initialize", "--quiet", "--scale", strconv.Itoa(loadScale)); err != nil {
		return nil, err
	}
	var costs []Cost
	for _, l := range loads {
		for _, w := range ways {
			args := append([]string{"--client", strconv.Itoa(loadClients), "--jobs", "2", "--time", whole(loadTime.Seconds()), "--no-vacuum",
				"--log", "--log-prefix", benchLog}, l.args...)
			of := loadOf(l.name, w.name)
			before, err := c.usage(primary)
			if err == nil {
				err = c.pgbench(ctx, primary, w.port, args...)
			}
			if err != nil {
				return nil, err
			}
			after, err := c.usage(primary)
			if err != nil {
				return nil, err
			}
			costs = append(costs, after.hosts(before, under(of))...)
			took, err := c.latencies()
			if err != nil {
				return nil, err
			}
			costs = append(costs, Cost{What: costTPS, Of: of, Value: float64(len(took)) / loadTime.Seconds()},
				Cost{What: costP50, Of: of, Value: took.part(0.5)}, Cost{What: costP99, Of: of, Value: took.part(0.99)})
		}
	}
	return costs, nil
}

// benchLog is where pgbench writes how long each transaction took.
const benchLog = "/run/pgbench"

func (c *cluster) pgbench(ctx context.Context, primary string, port int, args ...string) error {
	servers, err := host.PostgresBinDirs()
	if err != nil || len(servers) == 0 {
		return errors.Join(errNoPostgres, err)
	}
	env := []string{"PGPASSWORD=" + testbed.AppPassword, "PGSSLMODE=require", filepath.Join(servers[0].BinDir, "pgbench"),
		"--host", c.hosts().Host(primary).Addr().String(), "--port", strconv.Itoa(port), "--username", testbed.AppUser}
	_, err = c.hosts().Host(witness).Run(ctx, "env", append(append(env, args...), testbed.AppDatabase)...)
	return err
}

// latencies reads pgbench's logs, in milliseconds, and removes them.
func (c *cluster) latencies() (sample, error) {
	files, err := filepath.Glob(c.hosts().Host(witness).Path(benchLog) + ".*")
	if err != nil {
		return nil, fmt.Errorf("find pgbench's logs: %w", err)
	}
	var took []float64
	for _, file := range files {
		f, err := os.Open(file)
		if err != nil {
			return nil, fmt.Errorf("read pgbench's log: %w", err)
		}
		for lines := bufio.NewScanner(f); lines.Scan(); {
			fields := strings.Fields(lines.Text()) // client, number, microseconds, …
			if len(fields) < 3 {
				continue
			}
			us, err := strconv.ParseFloat(fields[2], 64)
			if err != nil {
				return nil, errors.Join(fmt.Errorf("read pgbench's log: %w", err), f.Close())
			}
			took = append(took, us/1000)
		}
		if err := errors.Join(f.Close(), os.Remove(file)); err != nil {
			return nil, fmt.Errorf("read pgbench's log: %w", err)
		}
	}
	if len(took) == 0 {
		return nil, errors.New("pgbench has done nothing")
	}
	return newSample(took), nil
}
