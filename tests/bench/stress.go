package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/lab"
	settings "pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

const (
	// stressRow stands for all stresses among the names of rows.
	stressRow = "stress"

	// underStress begins the names of clusters that are put through stresses; the
	// profile of their timers follows.
	underStress = "pgha-"

	etcdVolume = "/var/lib/pgha/etcd"
)

// profiles of pgha's timers.
var profiles = settings.Profiles

// Stress is a stress, done once to a cluster with one profile, which its system
// names: a line of the results.
type Stress struct {
	Run
	Alarms
}

// Alarms are what a cluster has taken for a loss so far.
type Alarms struct {
	Promotions int `json:"promotions"` // of a PostgreSQL to the primary
	Shut       int `json:"gate_shut"`  // how often a kernel has shut clients out of one
}

// String is the line that the progress shows.
func (s Stress) String() string { return fmt.Sprintf("%s; %s", s.Alarms, s.Run) }

// String names the kinds of alarms, or says that there are none.
func (a Alarms) String() string {
	if a == (Alarms{}) {
		return "none"
	}
	var parts []string
	for _, p := range []struct {
		n    int
		what string
	}{{a.Promotions, "failover"}, {a.Shut, "gate shut"}} {
		switch {
		case p.n == 1:
			parts = append(parts, p.what)
		case p.n > 1:
			parts = append(parts, fmt.Sprintf("%d× %s", p.n, p.what))
		}
	}
	return strings.Join(parts, ", ")
}

// newStressed is pgha with one of its profiles, on hosts whose etcd has a disk of
// its own.
func newStressed(ctx context.Context, dir, bin, profile string) (system, error) {
	s, err := newPgha(ctx, dir, bin, allHosts)
	if err != nil {
		return nil, err
	}
	s.options.Volumes = []lab.Volume{{Path: etcdVolume, Bytes: 512 << 20}}
	s.initArgs = []string{"--profile", profile}
	return s, nil
}

// alarms adds up what the data nodes have counted.
func (c *cluster) alarms(ctx context.Context) (Alarms, error) {
	var a Alarms
	for _, h := range dataHosts {
		r, err := api.NewLocal(config.Paths{Run: c.hosts().Host(h).Path("/run/pgha")}).Report(ctx)
		if err != nil {
			return a, fmt.Errorf("ask %s for its alarms: %w", h, err)
		}
		a.Promotions = max(a.Promotions, r.Postgres.Timeline)
		if r.Gate != nil {
			a.Shut += int(r.Gate.Fenced)
		}
	}
	return a, nil
}

// stress does one to a cluster that is alone on the machine: another would add to
// it.
func (f *field) stress(ctx context.Context, name string, s stress) (Stress, error) {
	for other := range f.up {
		if other != name {
			if err := f.drop(other); err != nil {
				return Stress{}, err
			}
		}
	}
	c, err := f.cluster(ctx, name)
	if err != nil {
		return Stress{}, err
	}
	before, err := c.alarms(ctx)
	if err != nil {
		return Stress{}, errors.Join(err, f.drop(name))
	}
	r, err := c.measure(ctx, s.row)
	if err != nil {
		return Stress{}, errors.Join(err, f.drop(name))
	}
	after, err := c.alarms(ctx)
	if r.Broken != "" {
		// That is the result, whether or not all nodes answer.
		return Stress{Run: r}, f.drop(name)
	}
	return Stress{r, Alarms{after.Promotions - before.Promotions, after.Shut - before.Shut}}, err
}

// leftStresses are the tasks that are left, profile by profile. Each is done once,
// however many runs there are of the rest.
func (p *progress) leftStresses(o order) []task {
	var tasks []task
	for _, profile := range profiles {
		name := underStress + profile
		for _, s := range o.stresses {
			if p.stress(name, s.name) != nil {
				continue
			}
			tasks = append(tasks, task{name, s.name, func(ctx context.Context, field *field) (string, error) {
				r, err := field.stress(ctx, name, s)
				if err != nil {
					return "", err
				}
				r.On = o.on
				p.Stresses = append(p.Stresses, r)
				return r.String(), appendLines(filepath.Join(p.dir, stressFile), r)
			}})
		}
	}
	return tasks
}

// stress returns what was measured of one, nil if nothing was.
func (r results) stress(system, row string) *Stress {
	for i, s := range r.Stresses {
		if s.System == system && s.Row == row {
			return &r.Stresses[i]
		}
	}
	return nil
}

// underStress is the table of false alarms.
func (r results) underStress() string {
	var b strings.Builder
	b.WriteString("| what is slow, and nothing is lost |")
	for _, profile := range profiles {
		fmt.Fprintf(&b, " `%s` |", profile)
	}
	b.WriteString("\n|---|" + strings.Repeat("---|", len(profiles)) + "\n")
	for _, s := range stresses {
		cells, some := "", false
		for _, profile := range profiles {
			one := r.stress(underStress+profile, s.name)
			some = some || one != nil
			cells += " " + s.cell(profile, one) + " |"
		}
		if some {
			fmt.Fprintf(&b, "| %s |%s\n", s.title, cells)
		}
	}
	return b.String()
}

// cell says what a profile has made of a stress, and for how long nobody wrote.
func (s stress) cell(profile string, one *Stress) string {
	switch {
	case one == nil:
		return "–"
	case one.Broken != "":
		return fmt.Sprintf("**not whole again** within %s", patience)
	}
	text := fmt.Sprintf("%s; %s s", one.Alarms, seconds(float64(one.Gap)))
	if one.Lost > 0 {
		text += fmt.Sprintf("; **%d writes lost**", one.Lost)
	}
	if one.Two > 0 {
		text += fmt.Sprintf("; **two primaries** for %s s", seconds(float64(one.Two)))
	}
	if one.Alarms != (Alarms{}) && s.stall > 0 && s.stall < calm[profile] {
		return "**missed**: " + text
	}
	return text
}

// calm is below which stall of etcd's disks a profile is to see no loss.
var calm = map[string]time.Duration{"fast": time.Second, "steady": 3 * time.Second}
