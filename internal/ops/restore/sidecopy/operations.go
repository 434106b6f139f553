package sidecopy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/external"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/worker"
)

// Operations returns pgha restore --beside and pgha restore drop.
func Operations() (beside, drop ops.Spec) {
	return Implement(api.OpRestoreBeside, ops.DataNode, besideArguments, planBeside, runBeside),
		ops.Implement(api.OpRestoreDrop, ops.DataNode, planDrop, runDrop)
}

func planBeside(ctx context.Context, n *node.Node, req api.BesideRequest) (api.Plan, error) {
	c, err := ChooseHost(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: fmt.Sprintf("Restore a temporary instance as of %s on %s", c.To, c.name)}
	if c.existing != nil {
		return p, nil
	}
	l := c.Statuses[c.name].Value
	p.Steps = []string{
		fmt.Sprintf("The backup from %s is copied (%s; %s free).", message.Time(l.BackupEnd), message.Bytes(l.Size), message.Bytes(l.Free)),
		"WAL is replayed up to the target.",
		fmt.Sprintf("You can query the instance on %s with pgha psql --beside, until pgha restore drop deletes it.", c.name),
	}
	losses := external.PrimaryInventory(ctx, n, c.Leader).BesideLosses()
	p.Steps, p.Details = append(p.Steps, losses.Lines...), losses.Absent
	if c.name == c.Leader {
		p.Warning = c.name + " is the primary: the temporary instance adds I/O load to its disk"
	}
	return p, nil
}

func runBeside(ctx context.Context, n *node.Node, run *ops.Run, req api.BesideRequest) (api.Beside, error) {
	c, err := ChooseHost(ctx, n, req)
	if err != nil {
		return api.Beside{}, err
	}
	if c.existing != nil {
		run.Report("%s has a temporary instance as of %s, running since %s", c.name, c.existing.To, message.Time(c.existing.Since))
		message.ReportWarning(run.Report, c.existing.Warning)
		return *c.existing, nil
	}
	member, err := n.Member(c.name)
	if err != nil {
		return api.Beside{}, err
	}
	archivewal.OrWarn(ctx, n, c.Leader, run)
	run.IfAborted("%s deletes its partial copy", c.name)
	run.Report("%s: copying the backup of %s (%s)",
		c.name, message.Time(c.Statuses[c.name].Value.BackupEnd), message.Bytes(c.Statuses[c.name].Value.Size))
	b, err := worker.WithNodeProgress(ctx, n, run, member, func() (api.Beside, error) { return StartTask.RunOn(ctx, n, member, c.To) })
	if err != nil {
		return b, message.NodeError(c.name, err)
	}
	run.IfAborted("")
	if b.Newest.IsZero() {
		run.Report("%s: the temporary instance as of %s is ready", c.name, b.To)
	} else {
		run.Report("%s: the temporary instance as of %s is ready; last commit at %s", c.name, b.To, message.Time(b.Newest))
	}
	message.ReportWarning(run.Report, b.Warning)
	n.Event(api.EventOperation, c.name, run.Actor(), "a temporary instance as of %s was restored", b.To)
	return b, nil
}

// WithCopy calls use with the host and the target of a restored copy. It then removes the copy, unless that existed before.
func WithCopy(ctx context.Context, n *node.Node, run *ops.Run, req api.BesideRequest,
	use func(member cluster.Member, to string) error,
) error {
	existing, _ := listSideInstances(ctx, n) // runBeside reports busy and unreachable nodes
	b, err := runBeside(ctx, n, run, req)
	if err != nil {
		return err
	}
	member, err := n.Member(b.Node)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(existing, func(e api.Beside) bool { return e.Node == b.Node }) {
		defer removeTemporaryCopy(ctx, n, run, member)
	}
	return use(member, b.To)
}

// removeTemporaryCopy retries briefly, because an interrupted load may still be using the copy.
func removeTemporaryCopy(ctx context.Context, n *node.Node, run *ops.Run, m cluster.Member) {
	ctx = context.WithoutCancel(ctx)
	err := poll.Retry(ctx, time.Second, 10*time.Second, func() error {
		_, err := DropTask.RunOn(ctx, n, m, node.None{})
		return err
	})
	if err != nil {
		run.Report("%s: the temporary instance was not removed (%v): run pgha restore drop", m.Name, err)
		return
	}
	run.Detail("%s: the temporary instance is removed", m.Name)
}

// listSideInstances returns the side instances of all data nodes. The error names busy and unreachable nodes.
func listSideInstances(ctx context.Context, n *node.Node) (out []api.Beside, listErr error) {
	statuses := InspectTask.RunOnAll(ctx, n, InspectRequest{})
	for _, name := range n.DataNodes() {
		a := statuses[name]
		if a.Err != nil && !n.World().IsPassive(name) { // no instance is started on a remote node
			listErr = errors.Join(listErr, fmt.Errorf("cannot list the temporary instances on %s: %w", name, a.Err))
		}
		if a.Value.Busy != "" {
			listErr = errors.Join(listErr,
				cluster.Errorf(cluster.CodeConflict, "%s is in progress on %s: follow or cancel it with pgha operation",
					a.Value.Busy, name))
		}
		if a.Value.Beside != nil {
			out = append(out, *a.Value.Beside)
		}
	}
	return out, listErr
}

func planDrop(ctx context.Context, n *node.Node, _ node.None) (api.Plan, error) {
	all, listErr := listSideInstances(ctx, n)
	p := api.Plan{Title: "Delete the temporary instance"}
	for _, b := range all {
		p.Steps = append(p.Steps,
			fmt.Sprintf("The instance as of %s on %s is stopped, its sessions are closed, and its data is deleted (%s).",
				b.To, b.Node, message.Bytes(b.Size)))
	}
	if len(all) == 0 && listErr != nil {
		return p, listErr
	}
	return p, nil
}

func runDrop(ctx context.Context, n *node.Node, run *ops.Run, _ node.None) ([]api.Beside, error) {
	all, listErr := listSideInstances(ctx, n)
	for _, b := range all {
		m, err := n.Member(b.Node)
		if err != nil {
			return nil, err
		}
		run.IfAborted("%s may still have the temporary instance as of %s: repeat pgha restore drop", b.Node, b.To)
		if _, err := DropTask.RunOn(ctx, n, m, node.None{}); err != nil {
			return nil, message.NodeError(b.Node, err)
		}
		run.Report("%s: the temporary instance as of %s was deleted", b.Node, b.To)
	}
	run.IfAborted("")
	if len(all) == 0 && listErr == nil {
		run.Report("there is no temporary instance")
	}
	return all, listErr
}
