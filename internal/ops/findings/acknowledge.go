// Package findings lets an operator acknowledge findings about the application, and items of the checklist, for a limited time.
//
// An acknowledgement changes only how these are shown. Conditions of other classes cannot be acknowledged.
package findings

import (
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Key is the etcd key of the acknowledgements, relative to the cluster prefix.
const Key = "acknowledged"

type acknowledger struct {
	stored *ops.StoredState[[]api.Acknowledgement]
}

// Feature declares the operation. It takes no cluster lock, so it also works during a long operation.
func Feature(n *node.Node) ops.Feature {
	a := acknowledger{ops.NewStoredState[[]api.Acknowledgement](n, Key, "the acknowledgements")}
	return ops.Feature{
		Operations: []ops.Spec{ops.Quick(ops.Implement(api.OpAcknowledge, ops.DataNode, a.plan, a.run))},
		Keys:       []string{Key},
		Load:       a.load,
	}
}

// load ignores a damaged value, which then silences nothing and does not stop the reconcile pass.
func (a acknowledger) load(ctx context.Context, store *cluster.Reader, w *node.World) error {
	w.Acknowledged = nil
	if list, err := a.stored.Read(ctx, store); err == nil {
		w.Acknowledged = list
	}
	return nil
}

func (a acknowledger) prepare(ctx context.Context, n *node.Node, req api.AcknowledgeRequest) (c change, rev int64, err error) {
	present := findPresent(ctx, n, req.Code)
	stored, rev, err := a.stored.Fetch(ctx)
	if err != nil {
		return c, 0, err
	}
	c, err = decideChange(stored, present, req, n.Now())
	return c, rev, err
}

// findPresent returns the findings, or for the checklist's code the items that are open or already acknowledged.
func findPresent(ctx context.Context, n *node.Node, code api.Code) (present api.Conditions) {
	if code == api.ChecklistCode {
		for _, item := range n.Status(ctx).Checklist {
			if !item.Done || item.Skipped {
				present = append(present, api.Condition{Code: code, Severity: api.SeverityNote, Subject: item.ID})
			}
		}
		return present
	}
	// The status has lost the severity of a finding that is already acknowledged.
	reports := n.Peers.FetchReports(ctx, n.World().Members)
	reports[n.Config.Name] = n.Report(ctx)
	for _, m := range n.World().Members {
		present = append(present, reports[m.Name].Findings...)
	}
	return present
}

func (a acknowledger) plan(ctx context.Context, n *node.Node, req api.AcknowledgeRequest) (api.Plan, error) {
	c, _, err := a.prepare(ctx, n, req)
	p := api.Plan{Title: "Change the acknowledgement of " + string(req.Code)}
	for _, changed := range c.changed {
		p.Steps = append(p.Steps, "The finding "+Describe(changed)+".")
	}
	return p, err
}

func (a acknowledger) run(ctx context.Context, n *node.Node, run *ops.Run, req api.AcknowledgeRequest) ([]api.Acknowledgement, error) {
	c, rev, err := a.prepare(ctx, n, req)
	if err != nil {
		return nil, err
	}
	if err := a.stored.Put(ctx, c.all, rev, nil); err != nil {
		return nil, err
	}
	for _, changed := range c.changed {
		n.Event(api.EventOperation, "", run.Actor(), "%s", Describe(changed))
	}
	// The operator's next command is pgha status.
	n.Wake()
	poll.Holds(ctx, 50*time.Millisecond, ops.QuorumTimeout, func() bool { return slices.Equal(n.World().Acknowledged, c.all) })
	return c.changed, nil
}

// Describe returns one line for an element of the operation's result. An acknowledgement that was ended has no time.
func Describe(a api.Acknowledgement) string {
	name := api.Printable(string(a.Code) + api.Paren(a.Subject))
	if a.Until.IsZero() {
		return name + " is no longer acknowledged"
	}
	return name + " is acknowledged until " + a.Until.UTC().Format("2006-01-02 15:04 UTC")
}
