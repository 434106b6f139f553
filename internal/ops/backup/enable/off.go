package enable

import (
	"context"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// PlanDisable describes what pgha backup off would do.
func (e *Enabler) PlanDisable(_ context.Context, n *node.Node, _ node.None) (api.Plan, error) {
	v, _ := e.settings.Get()
	if !v.On {
		return api.Plan{Title: "Turn backups off"}, nil
	}
	if err := decideChangeAllowed(n.World()); err != nil {
		return api.Plan{}, err
	}
	return api.Plan{
		Title:   "Turn backups off",
		Steps:   []string{"PostgreSQL stops archiving WAL " + v.DescribeLocation() + ".", "Existing backups are kept and can be restored."},
		Warning: "data written from now on cannot be restored if it is lost or deleted.",
	}, nil
}

// Disable turns backups off. It deletes no backup.
func (e *Enabler) Disable(ctx context.Context, n *node.Node, r *ops.Run, _ node.None) (none node.None, err error) {
	v, rev, err := e.settings.Fetch(ctx)
	if err != nil {
		return none, err
	}
	if !v.On && !e.settings.IsAutoEnablePending() {
		r.Report("backups are already off")
		return none, nil
	}
	if !v.On { // storing any settings cancels the pending default backups
		if err := e.settings.Put(ctx, v, rev); err != nil {
			return none, err
		}
		n.Event(api.EventConfig, "", r.Actor(), "no backups will start automatically")
		r.Report("no backups will start automatically: turn them on with pgha backup on")
		return none, e.settings.PublishStatus(ctx, api.Backups{})
	}
	if err := decideChangeAllowed(n.World()); err != nil {
		return none, err
	}
	v.On = false
	if err := e.settings.Put(ctx, v, rev); err != nil {
		return none, err
	}
	n.Event(api.EventConfig, "", r.Actor(), "backups are off; existing backups %s are kept", v.DescribeLocation())
	r.Report("backups are off; existing backups %s are kept", v.DescribeLocation())
	return none, e.settings.PublishStatus(ctx, api.Backups{Store: v.Settings.Store, Disks: v.RepoNodes()})
}
