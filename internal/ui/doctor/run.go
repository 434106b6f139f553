package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/config"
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
	down, err := DiagnoseDaemon(ctx, p, checkStart, hangs)
	if err != nil {
		return Report{}, err
	}
	s, err := loadLocalNode(p, nil)
	if err != nil { // the other checks need the node's state
		return Report{}, down.Err()
	}
	o := &Observation{At: start, LocalNode: s.state.Node, Cluster: s.state.ClusterName, Members: s.members, Down: down,
		Nodes: map[string]*Facts{}, NodeErrors: map[string]string{}}
	if len(names) == 0 || slices.Contains(names, s.state.Node) {
		o.Nodes[s.state.Node] = collectSources(ctx, s, sources)
	}
	r = Evaluate(o)
	r.Took = time.Since(start)
	return r, nil
}
