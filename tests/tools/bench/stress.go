package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/tests/kit/lab"
)

const (
	// stressRow selects all stress scenarios in ROWS.
	stressRow = "stress"

	// stressPrefix, followed by a timing profile, names a cluster for stress runs.
	stressPrefix = "pgha-"

	etcdVolume = "/var/lib/pgha/etcd"
)

// stressProfiles are the timing profiles for hosts in one site.
var stressProfiles = []string{"fast", "instant", "steady"}

// Stress is the result of a stress run, stored as a line of the results. System includes the profile.
type Stress struct {
	Run
	Alarms
}

// Alarms counts a cluster's reactions to perceived failures.
type Alarms struct {
	Promotions   int `json:"promotions"` // of a replica to primary
	GateClosures int `json:"gate_shut"`  // how often the kernel fenced a primary
}

// String formats the result for the progress log.
func (s Stress) String() string { return fmt.Sprintf("%s; %s", s.Alarms, s.Run) }

// String names the kinds of alarms, or says that there are none.
func (a Alarms) String() string {
	if a == (Alarms{}) {
		return "none"
	}
	var parts []string
	for _, p := range []struct {
		n     int
		label string
	}{{a.Promotions, "failover"}, {a.GateClosures, "fenced"}} {
		switch {
		case p.n == 1:
			parts = append(parts, p.label)
		case p.n > 1:
			parts = append(parts, fmt.Sprintf("%d× %s", p.n, p.label))
		}
	}
	return strings.Join(parts, ", ")
}

// newStressSystem returns pgha with a timing profile, on hosts with a dedicated etcd disk.
func newStressSystem(ctx context.Context, dir, bin, profile string) (system, error) {
	s, err := newPgha(ctx, dir, bin, allHosts)
	if err != nil {
		return nil, err
	}
	s.options.Volumes = []lab.Volume{{Path: etcdVolume, Bytes: 512 << 20}}
	s.initArgs = []string{"--profile", profile}
	return s, nil
}

// alarms aggregates the data nodes' counters.
func (c *cluster) alarms(ctx context.Context) (Alarms, error) {
	var a Alarms
	for _, h := range dataHosts {
		r, err := api.NewLocal(config.Paths{Run: c.hosts().Host(h).Path("/run/pgha")}).Report(ctx)
		if err != nil {
			return a, fmt.Errorf("ask %s for its alarms: %w", h, err)
		}
		a.Promotions = max(a.Promotions, r.Postgres.Timeline)
		if r.Gate != nil {
			a.GateClosures += int(r.Gate.Fenced)
		}
	}
	return a, nil
}

// measureStress runs a stress scenario on the only cluster.
func (h *harness) measureStress(ctx context.Context, name string, s scenario) (Stress, error) {
	if err := h.dropOthers(name); err != nil {
		return Stress{}, err
	}
	c, err := h.cluster(ctx, name)
	if err != nil {
		return Stress{}, err
	}
	before, err := c.alarms(ctx)
	if err != nil {
		return Stress{}, errors.Join(err, h.drop(name))
	}
	r, err := c.measure(ctx, s)
	if err != nil {
		return Stress{}, errors.Join(err, h.drop(name))
	}
	after, err := c.alarms(ctx)
	if r.Broken != "" {
		// That is the result, whether or not all nodes answer.
		return Stress{Run: r}, h.drop(name)
	}
	return Stress{r, Alarms{after.Promotions - before.Promotions, after.GateClosures - before.GateClosures}}, err
}

// pendingStressTasks returns the remaining tasks, by profile. Each runs once, regardless of RUNS.
func (p *progress) pendingStressTasks(o options) []task {
	var tasks []task
	for _, profile := range stressProfiles {
		if o.profile != "" && profile != o.profile {
			continue
		}
		name := stressPrefix + profile
		for _, s := range o.stresses {
			if p.stressResult(name, s.name) != nil {
				continue
			}
			tasks = append(tasks, task{name, s.name, func(ctx context.Context, h *harness) (string, error) {
				r, err := h.measureStress(ctx, name, s)
				if err != nil {
					return "", err
				}
				r.On = o.environment
				p.Stresses = append(p.Stresses, r)
				return r.String(), appendLines(filepath.Join(p.dir, stressFile), r)
			}})
		}
	}
	return tasks
}

// stressResult returns nil if the scenario has not been measured.
func (r results) stressResult(system, row string) *Stress {
	for i, s := range r.Stresses {
		if s.System == system && s.Row == row {
			return &r.Stresses[i]
		}
	}
	return nil
}

// stressTable renders the false alarms.
func (r results) stressTable() string {
	if len(r.Stresses) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("\n| slowdown (false alarms; downtime) |")
	for _, profile := range stressProfiles {
		fmt.Fprintf(&b, " `%s` |", profile)
	}
	b.WriteString("\n|---|" + strings.Repeat("---|", len(stressProfiles)) + "\n")
	for _, s := range stresses {
		cells, hasResults := "", false
		for _, profile := range stressProfiles {
			result := r.stressResult(stressPrefix+profile, s.name)
			hasResults = hasResults || result != nil
			cells += " " + stressCell(result) + " |"
		}
		if hasResults {
			fmt.Fprintf(&b, "| %s |%s\n", s.title, cells)
		}
	}
	return b.String()
}

// stressCell formats a profile's alarms and write outage under a stress.
func stressCell(result *Stress) string {
	switch {
	case result == nil:
		return "–"
	case result.Broken != "":
		return fmt.Sprintf("**no recovery** within %s", waitTimeout)
	}
	text := fmt.Sprintf("%s; %s s", result.Alarms, formatSeconds(float64(result.Gap)))
	if result.Lost > 0 {
		text += fmt.Sprintf("; **%d writes lost**", result.Lost)
	}
	if result.SplitBrain > 0 {
		text += fmt.Sprintf("; **split-brain** for %s s", formatSeconds(float64(result.SplitBrain)))
	}
	return text
}
