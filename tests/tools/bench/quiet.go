package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"syscall"
	"time"

	"pgha/internal/base/procstat"
	"pgha/tests/kit/lab"
)

const (
	// quietRow selects the CPU time and the other resources of idle hosts in ROWS.
	quietRow = "quiet"
	// costHostCPU is in percent of one core. Its subject is a host's role, or a program on the primary's host.
	costHostCPU = "host_cpu_percent"
	// quietWindow covers the work that pgha does once a minute. The longest period of the packages is 10 s.
	quietWindow, stockQuietWindow = time.Minute, 20 * time.Second
	// quietSettleTime covers the first slow heartbeat for backups. Until its checkpoint, PostgreSQL's timed one costs WAL files too.
	quietSettleTime = 7 * time.Minute
	// pooledSystem is pgha with the pooler.
	pooledSystem = "pooled"
)

// The programs whose CPU time is listed. Each includes its exited children.
const (
	programPgha     = "pgha and etcd"
	programPostgres = "PostgreSQL"
	programPatroni  = "Patroni"
	programHAProxy  = "HAProxy"
	programOther    = "other programs"
)

func (p *progress) pendingQuietTasks(o options) []task {
	if !o.quiet || len(p.cost("pgha", costHostCPU, onPrimary)) > 0 {
		return nil
	}
	return []task{{"all", quietRow, func(ctx context.Context, h *harness) (string, error) {
		costs, err := h.measureQuiet(ctx, o)
		if err = errors.Join(err, h.close()); err != nil {
			return "", err
		}
		return fmt.Sprintf("%d figures", len(costs)), p.addCosts(costs)
	}}}
}

// measureQuiet measures the systems that quietGoals compare in the same windows. The stock packages then replace the
// tuned ones, so that each cluster has two neighbours.
func (h *harness) measureQuiet(ctx context.Context, o options) ([]Cost, error) {
	setups, err := h.measureSetups(ctx, o)
	if err != nil {
		return nil, err
	}
	compared := []string{"pgha", pooledSystem}
	if slices.Contains(o.systems, tunedSystem) {
		compared = append(compared, tunedSystem)
	}
	costs, err := h.measureWindows(ctx, o, quietSettleTime, quietWindow, compared...)
	costs = append(costs, setups...)
	if err != nil || !slices.Contains(o.systems, "stock") {
		return costs, err
	}
	if err := h.drop(tunedSystem); err != nil {
		return nil, err
	}
	stock, err := h.measureWindows(ctx, o, stockQuietWindow/2, stockQuietWindow, "stock")
	return append(costs, stock...), err
}

// measureWindows creates a cluster of each system, lets them settle, and measures one window more than there are runs.
func (h *harness) measureWindows(ctx context.Context, o options, settle, window time.Duration, systems ...string) ([]Cost, error) {
	primaries := map[string]string{}
	for _, name := range systems {
		primary, err := h.prepareQuiet(ctx, name)
		if err != nil {
			return nil, fmt.Errorf("prepare %s: %w", name, err)
		}
		primaries[name] = primary
	}
	var costs []Cost
	last, usages := map[string]cpuTimes{}, map[string][]usage{}
	for _, wait := range append([]time.Duration{settle}, slices.Repeat([]time.Duration{window}, o.runs+1)...) {
		if err := sleep(ctx, wait); err != nil {
			return nil, err
		}
		for _, name := range systems {
			now, err := h.clusters[name].readCPUTimes(primaries[name])
			if err != nil {
				return nil, err
			}
			if before, ok := last[name]; ok {
				costs = append(costs, o.label(name, now.costsSince(before))...)
			}
			last[name] = now
			u, err := h.clusters[name].usage(primaries[name])
			if err != nil {
				return nil, err
			}
			usages[name] = append(usages[name], u)
		}
	}
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	for _, name := range systems { // a broken cluster may be quiet too
		if primary, err := h.clusters[name].awaitHealthy(ctx); primary != primaries[name] {
			return nil, errors.Join(fmt.Errorf("%s did not stay healthy with the same primary", name), err)
		}
		if slices.Contains(systemNames, name) {
			costs = append(costs, o.label(name, resourceCosts(usages[name]))...)
		}
	}
	return costs, nil
}

func (h *harness) prepareQuiet(ctx context.Context, name string) (primary string, err error) {
	c, err := h.cluster(ctx, name)
	if err != nil {
		return "", err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*waitTimeout)
	defer cancel()
	primary, err = c.awaitHealthy(ctx)
	if err != nil {
		return "", err
	}
	if name == pooledSystem {
		if err := c.system.(*pghaSystem).setConfig(ctx, primary, "pooler=transaction"); err != nil {
			return "", err
		}
	}
	// etcd's leader uses more CPU time than a follower, and the packages elect any host.
	if err := c.moveEtcdLeader(ctx, witness); err != nil {
		return "", err
	}
	return primary, c.ensureBackups(ctx, primary)
}

// cpuTimes is the CPU time that a cluster has used so far.
type cpuTimes struct {
	at        time.Time
	bySubject map[string]time.Duration
}

// readCPUTimes sums all processes of each host. An exited process counts towards its parent, or towards the host's init.
func (c *cluster) readCPUTimes(primary string) (cpuTimes, error) {
	times := cpuTimes{at: time.Now(), bySubject: map[string]time.Duration{}}
	for name, role := range map[string]string{primary: onPrimary, otherDataNode(primary): onReplica, witness: onWitness} {
		procs, err := c.hosts().Host(name).Processes()
		if err != nil {
			return times, err
		}
		for _, p := range procs {
			used, err := procstat.ReadUsage(p.PID, 0)
			if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
				continue // the process just exited
			}
			if err != nil {
				return times, err
			}
			times.bySubject[role] += used.CPU
			if role == onPrimary {
				times.bySubject[programOf(p)] += used.CPU
			}
		}
	}
	return times, nil
}

func programOf(p lab.Proc) string {
	switch {
	case hasEtcd(p), isHeartbeat(p):
		return programPgha
	case p.Comm == "postgres":
		return programPostgres
	case isPatroni(p):
		return programPatroni
	case p.Comm == "haproxy":
		return programHAProxy
	}
	return programOther
}

func (t cpuTimes) costsSince(before cpuTimes) (costs []Cost) {
	for _, subject := range slices.Sorted(maps.Keys(t.bySubject)) {
		used := t.bySubject[subject] - before.bySubject[subject]
		costs = append(costs, Cost{Metric: costHostCPU, Subject: subject, Value: 100 * used.Seconds() / t.at.Sub(before.at).Seconds()})
	}
	return costs
}
