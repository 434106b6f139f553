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
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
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
		cells, measured := "", false
		for _, system := range systemNames {
			values := r.cost(system, f.metric, f.of)
			cells += " " + values.summary(f.unit, formatShort) + " |"
			measured = measured || len(values) > 0
		}
		if measured {
			fmt.Fprintf(&b, "| %s |%s\n", f.title, cells)
		}
	}
	return table("| resource | pgha | packages | tuned packages |\n|---|--:|--:|--:|", b.String())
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

// measureSetups creates a cluster of pgha for each run, and leaves the last one running.
func (h *harness) measureSetups(ctx context.Context, o options) (costs []Cost, err error) {
	for range o.runs {
		c, err := h.onlyNewCluster(ctx, "pgha")
		if err != nil {
			return nil, err
		}
		costs = append(costs, c.setupCosts()...)
	}
	return o.label("pgha", costs), nil
}

// resourceCosts returns the memory at the end of each window, and the traffic over all of them. One window would be skewed by
// etcd's snapshot every 50 s, and by the WAL file that pgha archives every 4 minutes.
func resourceCosts(readings []usage) (costs []Cost) {
	for _, u := range readings[1:] {
		costs = append(costs, u.hostCosts()...)
	}
	first, last := readings[0], readings[len(readings)-1]
	hours := last.at.Sub(first.at).Hours()
	return append(costs,
		Cost{Metric: costEtcdWrites, Value: (last.etcd - first.etcd) / hours},
		Cost{Metric: costNetwork, Value: (last.network - first.network) / hours})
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
