package doctor

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/config"
	"pgha/systemd"
)

// runTimeout bounds the whole examination; the nodes answer within less.
const runTimeout = 20 * time.Second

// Source has the nodes look at themselves; *node.Node and *api.Local do.
type Source interface {
	Examinations(ctx context.Context, names ...string) (api.Examinations, error)
}

// Run examines the cluster through a daemon that runs: all nodes, or those with
// these names. It takes a few seconds.
func Run(ctx context.Context, src Source, names ...string) (Report, error) {
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	found, err := src.Examinations(ctx, names...)
	if err != nil {
		return Report{}, err
	}
	r := Judge(observe(found, start))
	r.Took = time.Since(start)
	return r, nil
}

// observe puts the answers side by side.
func observe(e api.Examinations, at time.Time) *Observation {
	o := &Observation{At: at, Here: e.Status.SeenBy, Cluster: e.Status.Cluster, Status: e.Status, Members: e.Members, Nodes: map[string]*Facts{}, Silent: map[string]string{}}
	for name, n := range e.Nodes {
		f := &Facts{}
		switch err := json.Unmarshal(n.Facts, f); {
		case n.Error != "":
			o.Silent[name] = n.Error
		case err != nil:
			o.Silent[name] = "its answer cannot be read: " + err.Error()
		default:
			o.Nodes[name] = f
		}
	}
	return o
}

// Here examines the cluster from this host: through its daemon, or this host alone
// when the daemon does not answer. It fails on a host that is no node, and when the
// daemon refuses.
func Here(ctx context.Context, p config.Paths, names ...string) (Report, error) {
	r, err := Run(ctx, api.NewLocal(p), names...)
	hangs := errors.Is(err, context.DeadlineExceeded)
	if err == nil || ctx.Err() != nil || !hangs && !errors.Is(err, api.ErrNotRunning) {
		return r, err
	}
	start := time.Now()
	s, err := newSubject(p, nil)
	if err != nil {
		return Report{}, err
	}
	o := &Observation{At: start, Here: s.state.Node, Cluster: s.state.ClusterName, Members: s.members, Nodes: map[string]*Facts{}, Silent: map[string]string{}}
	o.Down = s.down(ctx, hangs)
	if len(names) == 0 || slices.Contains(names, s.state.Node) {
		o.Nodes[s.state.Node] = look(ctx, s, sources)
	}
	r = Judge(o)
	r.Took = time.Since(start)
	return r, nil
}

// down looks for what keeps the daemon from running.
func (s *subject) down(ctx context.Context, hangs bool) *Down {
	d := &Down{Hangs: hangs, Cause: "it was not started, or has ended"}
	if r := s.state.Removed; r != nil {
		d.Removed = r.Text(s.state.ClusterName)
	}
	if s.cfgErr != nil {
		d.Config = s.cfgErr.Error()
	}
	var taken []string
	for _, port := range s.cfg.Ports.Of("pgha") {
		if proc, pid, found, err := host.PortOwner(port); err == nil && found && !hangs {
			taken = append(taken, fmt.Sprintf("port %d is taken by %s (pid %d)", port, proc, pid))
		}
	}
	d.Taken = strings.Join(taken, ", ")
	stopped := false
	if d.Foreground = !systemd.Available(); !d.Foreground {
		st, err := systemd.State(ctx)
		if err != nil {
			d.Cause = err.Error()
		} else {
			stopped = st.ActiveState == "inactive" && cmp.Or(st.Result, "success") == "success"
			d.Cause = fmt.Sprintf("its unit is %s, %s", st.ActiveState, st.SubState)
			if stopped {
				d.Cause = "its unit was stopped"
			}
		}
	}
	if !stopped { // the last error may be from long before
		d.LastError = s.paths.LogFiles().LastError(s.state.CreatedAt)
	}
	return d
}

func sorted(names []string) []string {
	out := slices.Clone(names)
	slices.Sort(out)
	return out
}
