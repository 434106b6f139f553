package main

import (
	"context"
	"path/filepath"
	"slices"
)

// scaleRow selects all scaleSteps in ROWS.
const scaleRow = "scale"

const scaleFile = "scale.jsonl"

// ScaleRun is a run with many clients, stored as a line of the results.
type ScaleRun struct {
	Step string `json:"of"`
	Run
}

// scaleStep is a load of many clients.
type scaleStep struct {
	name, title string
	demand      demand
}

var scaleSteps = []scaleStep{
	{"sessions-1000", "1,000 sessions, each with a write every 3 s", demand{clients: 1000, keepSessions: true}},
	{"sessions-1000-pooler", "1,000 sessions, with the pooler", demand{clients: 1000, keepSessions: true, pooled: true}},
}

// scaleParameters admit the sessions of every step.
var scaleParameters = map[string]string{"max_connections": "1500"}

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

func scaleStepsNamed(name string) []scaleStep {
	return slices.DeleteFunc(slices.Clone(scaleSteps), func(s scaleStep) bool { return name != scaleRow && s.name != name })
}

func (p *progress) pendingScaleTasks(o options) (tasks []task) {
	for _, s := range o.scaleSteps {
		for _, f := range scaleScenarios() {
			for range o.runs - len(p.scaleRunsFor(s.name, f.name)) {
				tasks = append(tasks, task{"pgha", s.name + " " + f.name, func(ctx context.Context, h *harness) (string, error) {
					r, err := h.measureStep(ctx, s, f)
					if err != nil {
						return "", err
					}
					r.On = o.environment
					return r.String(), p.addScaleRun(ScaleRun{Step: s.name, Run: r})
				}})
			}
		}
	}
	return tasks
}

// addScaleRun saves a run immediately.
func (p *progress) addScaleRun(run ScaleRun) error {
	p.ScaleRuns = append(p.ScaleRuns, run)
	return appendLines(filepath.Join(p.dir, scaleFile), run)
}

// measureStep injects a fault into the step's cluster, which it creates if needed.
func (h *harness) measureStep(ctx context.Context, s scaleStep, fault scenario) (Run, error) {
	if c := h.clusters["pgha"]; c == nil || c.demand != s.demand {
		if err := h.createScaleCluster(ctx, s.demand); err != nil {
			return Run{}, err
		}
	}
	return h.measure(ctx, "pgha", fault)
}

func (h *harness) createScaleCluster(ctx context.Context, d demand) error {
	c, err := h.onlyNewCluster(ctx, "pgha")
	if err != nil {
		return err
	}
	if err := c.setParameters(ctx, dataHosts[0], scaleParameters); err != nil {
		return err
	}
	if d.pooled {
		if err := c.system.(*pghaSystem).setConfig(ctx, dataHosts[0], "pooler=transaction"); err != nil {
			return err
		}
	}
	c.demand = d
	return nil
}
