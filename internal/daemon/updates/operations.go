package updates

import (
	"context"
	"errors"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
)

// prepareReboot returns a rolling reboot and the revision that it replaces, or a refusal.
func (m *Manager) prepareReboot(ctx context.Context, by string) (api.UpdateRun, int64, error) {
	last, rev, err := m.state.Fetch(ctx)
	switch {
	case err != nil:
		return last, 0, err
	case last.IsRunning():
		return last, 0, cluster.Errorf(cluster.CodeConflict, "%s: wait, or stop the run with pgha updates cancel", last)
	case last.HasOpenFailure():
		return last, 0, cluster.Errorf(cluster.CodeConflict, "%s: fix the cause that pgha status shows, then pgha updates acknowledge", last)
	}
	o := m.observe(ctx)
	if reason := o.blocker(); reason != "" {
		return last, 0, cluster.Errorf(cluster.CodeConflict, "no host was rebooted, because %s: see pgha help maintenance-window", reason)
	}
	r := newRun(o, by, last.Window)
	r.RebootOnly = true
	return r, rev, nil
}

func (m *Manager) planReboot(ctx context.Context, _ *node.Node, _ struct{}) (api.Plan, error) {
	r, _, err := m.prepareReboot(ctx, "")
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{
		Title:   "Reboot all hosts, one at a time",
		Clients: "Sessions are disconnected at the switchover, and when the host that they connect through reboots.",
		Warning: "While a host reboots, the loss of another node may stop all writes.",
	}
	last := len(r.Nodes) - 1
	for _, name := range r.Nodes[:last] {
		p.Steps = append(p.Steps, name+" reboots; the next host waits until the cluster is healthy.")
	}
	p.Steps = append(p.Steps, r.Nodes[last]+" switches the primary over, and reboots.")
	p.Steps = append(p.Steps, "Each data node writes a checkpoint first, however long that takes, so that its shutdown fits systemd's deadline.")
	p.Steps = append(p.Steps, switchover.DescribeEndedWork(ctx, m.n, m.n.DataNodes()...)...)
	return p, nil
}

func (m *Manager) startReboot(ctx context.Context, _ *node.Node, op *ops.Run, _ struct{}) (api.UpdateRun, error) {
	r, rev, err := m.prepareReboot(ctx, op.Actor())
	if err != nil {
		return r, err
	}
	return r, m.store(ctx, r, rev)
}

func cancelRun(r api.UpdateRun, by string) (api.UpdateRun, error) {
	if !r.IsRunning() {
		return r, cluster.Errorf(cluster.CodeConflict, "no rolling update or reboot is running: see pgha status")
	}
	return withReason(r, api.UpdateCanceled, "canceled by "+by), nil
}

func acknowledgeRun(r api.UpdateRun, _ string) (api.UpdateRun, error) {
	if r.State != api.UpdateFailed && r.State != api.UpdateIncomplete {
		return r, cluster.Errorf(cluster.CodeConflict, "there is no failed or incomplete run to acknowledge: see pgha status")
	}
	r.Acknowledged = true
	return r, nil
}

// implementChange returns an operation that applies change to the stored run. verb and effect are for its plan.
func (m *Manager) implementChange(
	name api.Op[struct{}, api.UpdateRun], verb, effect string, change func(r api.UpdateRun, by string) (api.UpdateRun, error),
) ops.Spec {
	plan := func(ctx context.Context, _ *node.Node, _ struct{}) (api.Plan, error) {
		r, _, err := m.state.Fetch(ctx)
		if err == nil {
			_, err = change(r, "")
		}
		return api.Plan{Title: verb + " the " + r.String(), Steps: []string{effect}}, err
	}
	run := func(ctx context.Context, _ *node.Node, op *ops.Run, _ struct{}) (api.UpdateRun, error) {
		for { // the primary may store a step meanwhile
			r, rev, err := m.state.Fetch(ctx)
			if err != nil {
				return r, err
			}
			if r, err = change(r, op.Actor()); err != nil {
				return r, err
			}
			if err := m.store(ctx, r, rev); !errors.Is(err, cluster.ErrConflict) {
				return r, err
			}
		}
	}
	return ops.Quick(ops.Implement(name, ops.DataNode, plan, run))
}
