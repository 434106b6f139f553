package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"
)

// scaleRow selects all scaling steps in ROWS: more data nodes, clients and data.
const scaleRow = "scale"

const scaleFile = "scale.jsonl"

// maxScaleRuns limits the runs per fault and step.
const maxScaleRuns = minRuns

// ScaleRun is a run on a cluster that is scaled up in one dimension, stored as a line of the results.
type ScaleRun struct {
	Step string `json:"of"` // a step's name, cloneStep or backupStep
	Run
	Clone  *Clone  `json:"clone,omitempty"`
	Backup *Backup `json:"backup,omitempty"`
}

// scaleStep is a cluster size and a client load.
type scaleStep struct {
	name, title string
	hosts       []string
	demand      demand
}

// scaleSteps with the same hosts are adjacent and share a cluster.
var scaleSteps = []scaleStep{
	{name: "nodes-2", title: "2 data nodes and a witness", hosts: allHosts, demand: defaultDemand},
	{name: "connections-10", title: "10 new connections per second", hosts: allHosts, demand: connectsPerSecond(10)},
	{name: "connections-50", title: "50 new connections per second", hosts: allHosts, demand: connectsPerSecond(50)},
	{name: "connections-200", title: "200 new connections per second", hosts: allHosts, demand: connectsPerSecond(200)},
	{name: "sessions-1000", title: "1,000 sessions, each with a write every 3 s",
		hosts: allHosts, demand: demand{clients: 1000, keepSessions: true}},
	{name: "connections-50-pooler", title: "50 new connections per second, with the pooler",
		hosts: allHosts, demand: withPooler(connectsPerSecond(50))},
	{name: "connections-200-pooler", title: "200 new connections per second, with the pooler",
		hosts: allHosts, demand: withPooler(connectsPerSecond(200))},
	{name: "sessions-1000-pooler", title: "1,000 sessions, with the pooler", hosts: allHosts,
		demand: withPooler(demand{clients: 1000, keepSessions: true})},
	{name: "nodes-3", title: "3 data nodes", hosts: dataNodes(3), demand: defaultDemand},
	{name: "nodes-5", title: "5 data nodes", hosts: dataNodes(5), demand: defaultDemand},
	{name: "nodes-7", title: "7 data nodes", hosts: dataNodes(7), demand: defaultDemand},
}

var defaultDemand = demand{clients: defaultClients}

// connectsPerSecond returns a demand with the given total connection rate.
func connectsPerSecond(rate float64) demand {
	return demand{clients: int(rate * clientInterval.Seconds())}
}

func withPooler(d demand) demand {
	d.pooled = true
	return d
}

func dataNodes(n int) (names []string) {
	for i := range n {
		names = append(names, fmt.Sprintf("n%d", i+1))
	}
	return names
}

// targetRate returns the writes per second if no client is delayed.
func (d demand) targetRate() float64 { return float64(d.clients) / clientInterval.Seconds() }

// scaleScenarios returns the faults injected at each step.
func scaleScenarios() []scenario {
	return slices.DeleteFunc(slices.Clone(scenarios), func(f scenario) bool { return f.name != "switchover" && f.name != "power-off" })
}

func (r results) scaleRunsFor(stepName, fault string) (runs []Run) {
	for _, g := range r.ScaleRuns {
		if g.Step == stepName && g.Row == fault {
			runs = append(runs, g.Run)
		}
	}
	return runs
}

// stepNames returns the names of the steps that a name in ROWS stands for.
func stepNames(row string) (names []string) {
	for _, s := range scaleSteps {
		names = append(names, s.name)
	}
	names = append(names, cloneStep, backupStep)
	if row == scaleRow {
		return names
	}
	return slices.DeleteFunc(names, func(name string) bool { return name != row })
}

// skipReason returns why a step is too large for this machine, or "".
func (r results) skipReason(stepName string) string {
	for _, g := range r.ScaleRuns {
		if g.Step == stepName && g.Broken != "" {
			return g.Broken
		}
	}
	return ""
}

func (p *progress) pendingScaleTasks(o options) (tasks []task) {
	for _, s := range scaleSteps {
		for _, f := range scaleScenarios() {
			if slices.Contains(o.scaleSteps, s.name) && p.skipReason(s.name) == "" &&
				len(p.scaleRunsFor(s.name, f.name)) < min(o.runs, maxScaleRuns) {
				tasks = append(tasks, task{"pgha", s.name + " " + f.name, func(ctx context.Context, h *harness) (string, error) {
					return p.runScaleStep(ctx, h, o, s, f)
				}})
			}
		}
	}
	if slices.Contains(o.scaleSteps, cloneStep) && len(p.scaleRunsFor(cloneStep, cloneStep)) == 0 {
		tasks = append(tasks, task{"pgha", cloneStep, func(ctx context.Context, h *harness) (string, error) {
			g, err := h.measureClone(ctx, o.sizeGB)
			if err != nil {
				return "", err
			}
			g.On = o.environment
			return g.String() + "; " + g.Clone.String(), p.addScaleRuns(g)
		}})
	}
	if slices.Contains(o.scaleSteps, backupStep) && len(p.scaleRunsFor(backupStep, backupCases[0].name)) == 0 {
		tasks = append(tasks, task{"pgha", backupStep, func(ctx context.Context, h *harness) (string, error) {
			all, err := h.measureBackups(ctx, o.sizeGB)
			if err != nil {
				return "", err
			}
			for i := range all {
				all[i].On = o.environment
			}
			return fmt.Sprintf("%d copies", len(all)), p.addScaleRuns(all...)
		}})
	}
	return tasks
}

// runScaleStep performs the remaining runs of a fault at a step.
func (p *progress) runScaleStep(ctx context.Context, h *harness, o options, s scaleStep, fault scenario) (string, error) {
	if len(p.scaleRunsFor(s.name, idleRow)) == 0 && !h.hasCluster(s.hosts) {
		r, err := h.measureIdleStep(ctx, s)
		if err != nil {
			return "", err
		}
		r.On = o.environment
		if err := p.addScaleRuns(ScaleRun{Step: s.name, Run: r}); err != nil {
			return "", err
		}
	}
	if reason := p.skipReason(s.name); reason != "" {
		return "not done: " + reason, nil
	}
	var summaries []string
	for p.skipReason(s.name) == "" && len(p.scaleRunsFor(s.name, fault.name)) < min(o.runs, maxScaleRuns) {
		r, err := h.measureStep(ctx, s, fault)
		if errors.Is(err, errNotServed) && ctx.Err() == nil { // too many clients for the machine
			r, err = Run{System: "pgha", Row: idleRow, Date: time.Now().UTC(), Broken: errNotServed.Error()}, nil
		}
		if err != nil {
			return "", err
		}
		r.On = o.environment
		summaries = append(summaries, r.String())
		if err := p.addScaleRuns(ScaleRun{Step: s.name, Run: r}); err != nil {
			return "", err
		}
	}
	return strings.Join(summaries, "; then "), nil
}

// addScaleRuns saves runs immediately.
func (p *progress) addScaleRuns(g ...ScaleRun) error {
	p.ScaleRuns = append(p.ScaleRuns, g...)
	return appendLines(filepath.Join(p.dir, scaleFile), g...)
}

// hasCluster reports whether a pgha cluster with exactly these hosts is running.
func (h *harness) hasCluster(hosts []string) bool {
	c := h.clusters["pgha"]
	return c != nil && slices.Equal(c.system.(*pghaSystem).hostNames, hosts)
}

const (
	// idleRow names the run that measures a step's new, idle cluster.
	idleRow = "idle"
	// idleSampleTime starts after the last node has joined.
	idleSampleTime = 10 * time.Second
	// bringUpTimeout is ample if the machine can handle the step's hosts.
	bringUpTimeout = 150 * time.Second
	// maxIdleCPU limits an idle cluster's CPU utilization. Above it hosts starve each other, and a fault would measure only that.
	maxIdleCPU = 0.9
)

// measureIdleStep creates a step's cluster and measures its CPU utilization.
func (h *harness) measureIdleStep(ctx context.Context, s scaleStep) (r Run, err error) {
	r = Run{System: "pgha", Row: idleRow, Date: time.Now().UTC()}
	if err := h.close(); err != nil {
		return r, err
	}
	before, err := readCPUTicks()
	if err != nil {
		return r, err
	}
	upCtx, cancel := context.WithTimeoutCause(ctx, bringUpTimeout, fmt.Errorf("not within %s", bringUpTimeout))
	defer cancel()
	_, upErr := h.bringUp(upCtx, "pgha", s.hosts)
	if ctx.Err() != nil || upErr != nil && upCtx.Err() == nil {
		return r, upErr
	}
	if upErr == nil {
		if before, err = readCPUTicks(); err == nil {
			err = sleep(ctx, idleSampleTime)
		}
		if err != nil {
			return r, err
		}
	}
	after, err := readCPUTicks()
	r.Busy = after.busySince(before)
	switch {
	case upErr != nil:
		r.Broken = fmt.Sprintf("the cluster was not ready after %s", bringUpTimeout)
	case r.Busy > maxIdleCPU:
		r.Broken = "the idle cluster leaves no CPU time for clients"
	}
	return r, err
}

// stepTimeout bounds a run, so that a step too large for the machine does not use up the time budget.
const stepTimeout = 2 * time.Minute

// measureStep injects a fault into a step's cluster, creating it if needed.
func (h *harness) measureStep(ctx context.Context, s scaleStep, fault scenario) (Run, error) {
	if !h.hasCluster(s.hosts) {
		if err := h.close(); err != nil {
			return Run{}, err
		}
		if _, err := h.bringUp(ctx, "pgha", s.hosts); err != nil {
			return Run{}, err
		}
	}
	c := h.clusters["pgha"]
	c.demand, c.runTimeout = s.demand, stepTimeout
	if c.demand.clients > defaultClients {
		if err := c.raiseMaxConnections(ctx); err != nil {
			return Run{}, err
		}
	}
	if c.pooled != s.demand.pooled {
		pooler := "pooler=off"
		if s.demand.pooled {
			pooler = "pooler=transaction"
		}
		if err := c.system.(*pghaSystem).setConfig(ctx, c.dataNodes()[0], pooler); err != nil {
			return Run{}, err
		}
		c.pooled = s.demand.pooled
	}
	return h.measure(ctx, "pgha", fault)
}

// maxConnections exceeds the needs of every step. Lab hosts default to 60.
const maxConnections = 1500

func (c *cluster) raiseMaxConnections(ctx context.Context) error {
	return c.setParameters(ctx, c.dataNodes()[0], map[string]string{"max_connections": strconv.Itoa(maxConnections)})
}
