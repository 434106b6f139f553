package main

import (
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
	"pgha/tests/lab"
	"pgha/tests/testbed"
)

// Cost is a single resource or performance measurement, stored as a line of the results.
type Cost struct {
	System  string    `json:"system"`
	Metric  string    `json:"what"`
	Subject string    `json:"of,omitempty"`
	Value   float64   `json:"value"`
	Date    time.Time `json:"date"`
	On      string    `json:"on"`
}

const (
	// settleTime is the wait before a new cluster counts as idle: nodes poll faster for 30 s after an event, and save their first
	// snapshot after a minute.
	settleTime = 75 * time.Second
	// idleTime is the sampling period for an idle cluster. etcd writes its database every 30 s and a snapshot every 50 s, which
	// would skew a shorter period.
	idleTime = 150 * time.Second
)

// Values of Cost.Metric.
const (
	costMemory                  = "memory_mb"
	costOwnMemory               = "own_memory_mb"
	costEtcdWrites, costNetwork = "etcd_writes_mb_per_hour", "network_mb_per_hour"
	costBinary                  = "binary_mb"
	costInit, costJoin          = "init_seconds", "join_seconds"
	costTPS                     = "tps"
)

// Host roles.
const onPrimary, onReplica, onWitness = "primary", "replica", "witness"

// costRows defines the page's cost table.
var costRows = []struct {
	title, unit string
	metric, of  string
}{
	{"memory on the primary", " MB", costMemory, onPrimary},
	{"memory on the replica", " MB", costMemory, onReplica},
	{"memory on the witness", " MB", costMemory, onWitness},
	{"memory on the primary, excluding executable files", " MB", costOwnMemory, onPrimary},
	{"memory on the witness, excluding executable files", " MB", costOwnMemory, onWitness},
	{"disk writes per hour, all etcd members", " MB", costEtcdWrites, ""},
	{"network traffic per hour, all hosts", " MB", costNetwork, ""},
	{"binary size", " MB", costBinary, ""},
	{"`pgha init`, until the first node accepts writes", " s", costInit, ""},
	{"`pgha join` on two nodes, until the cluster is highly available", " s", costJoin, ""},
}

func (r results) costTable() string {
	var b strings.Builder
	for _, f := range costRows {
		ours, stock := r.cost("pgha", f.metric, f.of), r.cost("stock", f.metric, f.of)
		if len(ours)+len(stock) == 0 {
			continue
		}
		fmt.Fprintf(&b, "| %s | %s | %s |\n", f.title, ours.summary(f.unit, formatShort), stock.summary(f.unit, formatShort))
	}
	return table("| resource | pgha | packages |\n|---|--:|--:|", b.String())
}

const mega = 1e6

// usage is a cluster's cumulative resource usage, excluding PostgreSQL.
type usage struct {
	at         time.Time
	memory     map[string]float64 // by host role; current, in MB
	anonMemory map[string]float64 // the part that is not file-backed
	etcd       float64            // disk writes of the processes that run etcd, in MB
	network    float64            // sent by all hosts, in MB
}

// hasEtcd reports whether a process runs an etcd member.
func hasEtcd(p lab.Proc) bool { return p.Comm == "etcd" || isDaemon(p) }

// isDaemon matches the pgha daemon, but not short-lived commands.
func isDaemon(p lab.Proc) bool { return runsSubcommand(p, "run", "init", "join") }

// isHeartbeat matches the heartbeat process, which outlives the daemon.
func isHeartbeat(p lab.Proc) bool { return runsSubcommand(p, "heart") }

func runsSubcommand(p lab.Proc, commands ...string) bool {
	return p.Comm == "pgha" && len(p.Cmdline) > 1 && slices.Contains(commands, p.Cmdline[1])
}

func (c *cluster) usage(primary string) (usage, error) {
	u := usage{at: time.Now(), memory: map[string]float64{}, anonMemory: map[string]float64{}}
	for _, h := range c.hosts().Hosts() {
		procs, err := h.Processes()
		if err != nil {
			return u, err
		}
		role := map[string]string{primary: onPrimary, otherDataNode(primary): onReplica, witness: onWitness}[h.Name()]
		for _, p := range procs {
			if !hasEtcd(p) && !isHeartbeat(p) && !isPatroni(p) && p.Comm != "haproxy" {
				continue
			}
			procUsage, err := procstat.ReadUsage(p.PID, 0)
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
				continue // the process just exited
			}
			if err != nil {
				return u, err
			}
			u.anonMemory[role] += float64(procUsage.Memory-procUsage.Shared) / mega
			if isHeartbeat(p) { // shares the daemon's binary
				procUsage.Memory -= procUsage.Shared
			}
			u.memory[role] += float64(procUsage.Memory) / mega
			if !hasEtcd(p) {
				continue
			}
			n, err := diskWrittenMB(p.PID)
			if err != nil {
				return u, err
			}
			u.etcd += n
		}
		sent, err := networkMB(h, bytesSent)
		if err != nil {
			return u, err
		}
		u.network += sent
	}
	return u, nil
}

func diskWrittenMB(pid int) (float64, error) {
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

// Columns of /proc/net/dev.
const bytesReceived, bytesSent = 0, 8

// networkMB returns a host's traffic since its last power-on.
func networkMB(h *lab.Host, column int) (float64, error) {
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", h.PID()))
	if err != nil {
		return 0, fmt.Errorf("read traffic of %s: %w", h.Name(), err)
	}
	_, rest, _ := strings.Cut(string(data), "eth0:")
	fields := strings.Fields(rest)
	if len(fields) <= column {
		return 0, fmt.Errorf("read traffic of %s: no eth0 in %q", h.Name(), data)
	}
	n, err := strconv.ParseFloat(fields[column], 64)
	if err != nil {
		return 0, fmt.Errorf("read traffic of %s: %w", h.Name(), err)
	}
	return n / mega, nil
}

// cost returns all measurements of a metric.
func (r results) cost(system, metric, subject string) sample {
	var values []float64
	for _, c := range r.Costs {
		if c.System == system && c.Metric == metric && c.Subject == subject {
			values = append(values, c.Value)
		}
	}
	return newSample(values)
}

func (c *cluster) measureIdle(ctx context.Context) ([]Cost, error) {
	primary, err := c.awaitHealthy(ctx)
	if err != nil {
		return nil, err
	}
	if err := sleep(ctx, settleTime); err != nil {
		return nil, err
	}
	before, err := c.usage(primary)
	if err == nil {
		err = sleep(ctx, idleTime)
	}
	if err != nil {
		return nil, err
	}
	after, err := c.usage(primary)
	if err != nil {
		return nil, err
	}
	d := after.at.Sub(before.at)
	return append(after.hostCosts(),
		Cost{Metric: costEtcdWrites, Value: (after.etcd - before.etcd) / d.Hours()},
		Cost{Metric: costNetwork, Value: (after.network - before.network) / d.Hours()}), nil
}

// hostCosts returns each host's memory.
func (u usage) hostCosts() (costs []Cost) {
	for _, h := range []string{onPrimary, onReplica, onWitness} {
		costs = append(costs, Cost{Metric: costMemory, Subject: h, Value: u.memory[h]},
			Cost{Metric: costOwnMemory, Subject: h, Value: u.anonMemory[h]})
	}
	return costs
}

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
