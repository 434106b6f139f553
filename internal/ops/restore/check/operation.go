package check

import (
	"context"
	"errors"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/sidecopy"
	"pgha/internal/ops/restore/target"
	"pgha/internal/ops/restore/worker"
	"pgha/internal/ops/switchover"
)

// Task restores the latest state into a scratch directory, reads all of it, and deletes it. Findings are in the result; an
// error means that the check could not run.
var Task = node.Task[Request, api.RestoreCheck]{Name: "check-restore"}

// Request is the argument of [Task].
type Request struct {
	// Routine means that no operator waits for the check.
	Routine bool `json:"routine,omitzero"`
}

// Operation runs [Task] on the best node and stores the result.
var Operation = ops.Long(ops.Implement(api.OpBackupCheck, ops.DataNode, planCheck, runCheck), ops.Always("pgha backup check --now"))

// chooseChecker chooses a node with enough free space for a restore check, preferring replicas.
func chooseChecker(ctx context.Context, n *node.Node) (c sidecopy.Survey, name string, err error) {
	active := n.World().PromotableNodes()
	c = sidecopy.Survey{DataNodes: node.MemberNames(active)}
	if o, _, err := switchover.Observe(ctx, n); err == nil {
		c.Leader = o.Leader
	}
	c.Statuses = sidecopy.InspectTask.RunOnMembers(ctx, n, active, sidecopy.InspectRequest{To: new(target.Latest())})
	name, err = decideChecker(c)
	return c, name, err
}

// decideChecker chooses a node that can restore the latest state, preferably a replica. If none can, a node that has answered with a
// refusal runs the check, so that its result has the reason.
func decideChecker(s sidecopy.Survey) (string, error) {
	var firstRefusing string
	for _, name := range s.ReplicasFirst() {
		err := s.Statuses[name].Err
		if err == nil {
			return name, nil
		}
		if firstRefusing == "" && errors.As(err, new(*cluster.Error)) {
			firstRefusing = name
		}
	}
	if firstRefusing == "" {
		return "", cluster.Errorf(cluster.CodeUnavailable, "no data node is reachable for the restore: see pgha status")
	}
	return firstRefusing, nil
}

func planCheck(ctx context.Context, n *node.Node, _ node.None) (api.Plan, error) {
	c, name, err := chooseChecker(ctx, n)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: "Restore the newest state on " + name + " and verify it"}
	if err := c.Statuses[name].Err; err != nil {
		p.Warning = err.Error()
	}
	p.Steps = []string{
		"The backup is restored into a separate directory and started as a temporary instance.",
		"The instance must contain the newest heartbeat, and every table and index is read.",
		"The instance is then deleted. The result and duration are recorded.",
	}
	return p, nil
}

func runCheck(ctx context.Context, n *node.Node, run *ops.Run, _ node.None) (api.RestoreCheck, error) {
	c, name, err := chooseChecker(ctx, n)
	if err != nil {
		return api.RestoreCheck{}, err
	}
	m, err := n.Member(name)
	if err != nil {
		return api.RestoreCheck{}, err
	}
	archivewal.OrWarn(ctx, n, c.Leader, run)
	run.IfAborted("%s deletes its temporary instance, and the result of the previous check is kept", name)
	run.Report("%s: restoring the newest state", name)
	req := Request{Routine: node.IsRoutineOn(ctx, m)}
	out, err := worker.WithNodeProgress(ctx, n, run, m, func() (api.RestoreCheck, error) { return Task.RunOn(ctx, n, m, req) })
	if err != nil {
		return out, message.NodeError(name, err)
	}
	if out.Problem != "" || out.FilesOnly != "" {
		last, err := Last(ctx, n)
		if err != nil {
			return out, err
		}
		out = CarryOver(last, out)
	}
	if err := Save(ctx, n, out); err != nil {
		return out, err
	}
	run.IfAborted("")
	run.Report("%s", out.Words())
	n.Event(api.EventOperation, name, run.Actor(), "restore check: %s", out.Words())
	return out, nil
}
