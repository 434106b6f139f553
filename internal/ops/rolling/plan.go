package rolling

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops/switchover"
)

func planReinit(ctx context.Context, n *node.Node, req api.ReinitRequest) (api.Plan, error) {
	from, err := openCopySource(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	defer from.close(ctx)
	p := api.Plan{
		Title: fmt.Sprintf("Rebuild %s from %s", req.Node, from.Leader),
		Steps: []string{
			fmt.Sprintf("PostgreSQL on %s stops, and its data is moved aside.", req.Node),
			fmt.Sprintf("The node copies the data of %s: %s.", from.Leader, config.FormatBytes(uint64(from.bytes))),
		},
		Warning: fmt.Sprintf("Until that is done, %s cannot take over.", req.Node),
	}
	if req.Discard {
		p.Steps[0] = fmt.Sprintf("PostgreSQL on %s stops, and its data is DELETED.", req.Node)
		p.Steps = slices.Insert(p.Steps, 0, fmt.Sprintf("%s verifies its data. If it is damaged, nothing changes.", from.Leader))
	}
	if replica, _ := from.Member(req.Node); req.Discard && !replica.Streaming {
		p.Warning += fmt.Sprintf(" %s does not stream, so its data cannot show whether %s lacks pages.", req.Node, from.Leader)
	}
	state := n.World().Data[from.Leader]
	if doubt := askToReplace(from.Observation, state, req).Reason; doubt != "" {
		p.Warning += " See pgha help kept-data first, because " + doubt + "."
	}
	if state.IsDamaged() {
		p.Warning += fmt.Sprintf(" The rebuilt data gets the damage of %s (%s), so keep the old data.", from.Leader, state.DamageText())
	}
	return p, nil
}

func planMaintenance(ctx context.Context, n *node.Node, req api.MaintenanceRequest) (api.Plan, error) {
	action, o, err := evaluateMaintenance(ctx, n, &req)
	if err != nil {
		return api.Plan{}, err
	}
	m, _ := o.Member(req.Node)
	to := ""
	if action == maintenanceSwitchover {
		if to, err = switchover.Decide(o, ""); err != nil {
			return api.Plan{}, err
		}
	}
	p := api.MaintenancePlan(req.Node, to, action == maintenanceKeepPrimary, m.Role == cluster.RoleWitness)
	if req.Leave {
		p = api.MaintenanceEndPlan(req.Node)
	}
	if action == maintenanceNone {
		p.Steps, p.Warning = nil, ""
	}
	return p, nil
}

func planUpgradePostgres(ctx context.Context, n *node.Node, req api.UpgradePostgresRequest) (api.Plan, error) {
	packages, order, err := evaluateUpgrade(ctx, n, req)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: "Upgrade PostgreSQL, Patroni and HAProxy to their latest minor versions", Warning: pluginWarning(ctx, n)}
	if req.NoDownload {
		p.Title = "Restart processes whose packages were upgraded"
	}
	for _, name := range order {
		var pending []string
		for _, report := range packages.Nodes {
			if report.Node != name {
				continue
			}
			for _, v := range report.Packages {
				switch {
				case !req.NoDownload && v.Available != "" && v.Available != v.Installed:
					pending = append(pending, fmt.Sprintf("%s %s -> %s", v.Package, v.Installed, v.Available))
				case v.Pending != "":
					pending = append(pending, v.Part+" ("+v.Pending+")")
				}
			}
		}
		if len(pending) > 0 {
			p.Steps = append(p.Steps, fmt.Sprintf("%s: %s.", name, strings.Join(pending, ", ")))
		}
	}
	if len(p.Steps) > 0 {
		p.Clients = "If PostgreSQL is updated or must restart, the primary switches over first: sessions are disconnected, " +
			"and clients must reconnect."
	}
	return p, nil
}
