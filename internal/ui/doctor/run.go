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
	"pgha/internal/base/diskcheck"
	"pgha/internal/base/host"
	"pgha/internal/model/config"
	"pgha/systemd"
)

// runTimeout limits the whole run. The nodes' own timeouts are shorter.
const runTimeout = 20 * time.Second

// Source collects the facts of the nodes. The daemon and *api.Local implement it.
type Source interface {
	Examinations(ctx context.Context, names ...string) (api.Examinations, error)
}

// Run checks the named nodes, or all nodes, through a running daemon. It takes a few seconds.
func Run(ctx context.Context, src Source, names ...string) (Report, error) {
	start := time.Now()
	ctx, cancel := context.WithTimeout(ctx, runTimeout)
	defer cancel()
	found, err := src.Examinations(ctx, names...)
	if err != nil {
		return Report{}, err
	}
	r := Evaluate(newObservation(found, start))
	r.Took = time.Since(start)
	return r, nil
}

// newObservation decodes the nodes' responses.
func newObservation(e api.Examinations, at time.Time) *Observation {
	o := &Observation{At: at, LocalNode: e.Status.SeenBy, Cluster: e.Status.Cluster, Status: e.Status,
		Members: e.Members, Nodes: map[string]*Facts{}, NodeErrors: map[string]string{}}
	for name, n := range e.Nodes {
		f := &Facts{}
		switch err := json.Unmarshal(n.Facts, f); {
		case n.Error != "":
			o.NodeErrors[name] = n.Error
		case err != nil:
			o.NodeErrors[name] = "its answer cannot be read: " + err.Error()
		default:
			o.Nodes[name] = f
		}
	}
	return o
}

// RunLocal checks the cluster through the local daemon, or only this host if the daemon does not answer. It fails if the host is
// not a node or the daemon refuses the request. checkStart returns why the daemon would not start.
func RunLocal(ctx context.Context, p config.Paths, checkStart func(config.Paths) error, names ...string) (Report, error) {
	r, err := Run(ctx, api.NewLocal(p), names...)
	hangs := errors.Is(err, context.DeadlineExceeded)
	if err == nil || ctx.Err() != nil || !hangs && !errors.Is(err, api.ErrNotRunning) {
		return r, err
	}
	start := time.Now()
	failedDisks := config.DescribeFailedDisks(ctx, p)
	s, err := loadLocalNode(p, nil)
	if err != nil && failedDisks != "" {
		return Report{}, fmt.Errorf("%w; this host has a failed disk: %s: %s", err, failedDisks, diskcheck.Remedy)
	}
	if err != nil {
		return Report{}, err
	}
	o := &Observation{At: start, LocalNode: s.state.Node, Cluster: s.state.ClusterName, Members: s.members,
		Nodes: map[string]*Facts{}, NodeErrors: map[string]string{}}
	o.Down = s.diagnoseDaemon(ctx, hangs)
	o.Down.Disks = failedDisks
	if !hangs && failedDisks == "" {
		if err := checkStart(p); err != nil {
			o.Down.Config = err.Error()
		}
	}
	if len(names) == 0 || slices.Contains(names, s.state.Node) {
		o.Nodes[s.state.Node] = collectSources(ctx, s, sources)
	}
	r = Evaluate(o)
	r.Took = time.Since(start)
	return r, nil
}

// diagnoseDaemon finds out why the daemon does not answer.
func (n *localNode) diagnoseDaemon(ctx context.Context, hangs bool) *DaemonFailure {
	d := &DaemonFailure{Hangs: hangs, Cause: "the daemon was not started, or has exited"}
	if r := n.state.Removed; r != nil {
		d.Removed = r.Text(n.state.ClusterName)
	}
	var taken []string
	for _, port := range n.cfg.Ports.Of("pgha") {
		proc, pid, found, _ := host.PortOwner(port) // an error finds no owner
		if found && !hangs {
			taken = append(taken, fmt.Sprintf("port %d is taken by %s (pid %d)", port, proc, pid))
		}
	}
	d.Taken = strings.Join(taken, ", ")
	stopped := false
	d.Foreground = !systemd.Available()
	if !d.Foreground {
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
	if !stopped { // after a clean stop, the last error may be stale
		d.LastError = n.paths.LogFiles().LastError(n.state.CreatedAt)
	}
	return d
}
