package restart

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
)

// Packages asks all data nodes for their packages.
func Packages(ctx context.Context, n *node.Node) (api.PackagesResult, error) {
	out := api.PackagesResult{Nodes: []api.PackagesReport{}}
	for _, m := range n.World().Members {
		if m.Role != cluster.RoleData {
			continue
		}
		p, err := PackagesTask.RunOn(ctx, n, m, node.None{})
		if err != nil {
			return out, fmt.Errorf("ask %s for its packages: %w", m.Name, err)
		}
		out.Nodes = append(out.Nodes, p)
	}
	return out, nil
}

// decideUpgradePostgres refuses anything but a minor version upgrade.
func decideUpgradePostgres(nodes []api.PackagesReport, noDownload bool) error {
	for _, node := range nodes {
		if node.Major != nodes[0].Major {
			return cluster.Errorf(cluster.CodeConflict, "%s has PostgreSQL %d and %s has %d: a cluster runs one major version",
				nodes[0].Node, nodes[0].Major, node.Node, node.Major)
		}
		for _, p := range node.Packages {
			installed, available := host.MajorVersion(p.Installed), host.MajorVersion(p.Available)
			switch {
			case noDownload:
			case p.Part == api.PartPostgres && p.Package == "":
				return cluster.Errorf(cluster.CodeConflict,
					"PostgreSQL on %s was not installed from a package: install the new version on every data node, "+
						"then pgha upgrade postgres --no-download", node.Node)
			case p.Part == api.PartPostgres && available != node.Major && p.Available != "":
				return cluster.Errorf(cluster.CodeConflict,
					"apt on %s would install %s %s over %s, but this command upgrades minor versions only; "+
						"pin the package to its major version",
					node.Node, p.Package, p.Available, p.Installed)
			}
			if p.Part == api.PartPostgres && p.Installed != "" && installed != node.Major {
				return cluster.Errorf(cluster.CodeConflict, "%s has %s %s on disk, and its data is of PostgreSQL %d",
					node.Node, p.Package, p.Installed, node.Major)
			}
		}
	}
	return nil
}

// evaluateUpgrade returns the package versions and the order in which to upgrade the nodes.
func evaluateUpgrade(ctx context.Context, n *node.Node, req api.UpgradePostgresRequest) (api.PackagesResult, []string, error) {
	packages, err := Packages(ctx, n)
	if err != nil {
		return packages, nil, err
	}
	if err := decideUpgradePostgres(packages.Nodes, req.NoDownload); err != nil {
		return packages, nil, err
	}
	o, err := observeRestart(ctx, n)
	if err != nil {
		return packages, nil, err
	}
	order, err := decideUpgradeOrder(o)
	return packages, order, err
}

// upgradePostgres upgrades packages and restarts the affected processes node by node, the primary last. It skips completed steps.
func upgradePostgres(ctx context.Context, n *node.Node, op *ops.Run, req api.UpgradePostgresRequest) (api.UpgradePostgresResult, error) {
	_, order, err := evaluateUpgrade(ctx, n, req)
	if err != nil {
		return api.UpgradePostgresResult{}, err
	}
	out := api.UpgradePostgresResult{Changed: map[string][]string{}}
	out.Restarted, out.Renewed = []string{}, map[string][]string{}
	for _, name := range order {
		if !req.NoDownload {
			if err := upgradeSparingPrimary(ctx, n, op, name, &out); err != nil {
				return out, err
			}
		}
		if err := restartPending(ctx, n, op, name, &out.RestartResult); err != nil {
			return out, err
		}
	}
	if len(out.Restarted)+len(out.Renewed) == 0 {
		op.Report("all processes already run the installed versions: nothing was restarted")
	}
	return out, nil
}

// decideUpgradeOrder lists the data nodes, the primary last. It fails unless all can be restarted.
func decideUpgradeOrder(o restartObservation) ([]string, error) {
	var order []string
	for _, m := range o.Members {
		switch {
		case m.Role != cluster.RoleData:
		case !m.Reachable:
			return nil, cluster.Errorf(cluster.CodeConflict,
				"the daemon on %s does not answer: bring it back first, so that all nodes are upgraded", m.Name)
		case m.Name != o.Leader:
			order = append(order, m.Name)
		}
	}
	// A full rolling restart must be possible before any change. A replica that its restart may repair comes first.
	request := api.RestartRequest{Rolling: true}
	if i := slices.IndexFunc(order, o.isStalledByUpdate); i >= 0 {
		request.Node = order[i]
		order = slices.Concat(order[i:], order[:i])
	}
	if _, err := decideRestart(o, request); err != nil {
		return nil, err
	}
	return append(order, o.Leader), nil
}

// upgradeSparingPrimary upgrades a node's packages. If that would replace files of the running primary, it switches over first.
func upgradeSparingPrimary(ctx context.Context, n *node.Node, op *ops.Run, name string, out *api.UpgradePostgresResult) error {
	err := upgradeNodePackages(ctx, n, op, name, out.Changed)
	if !host.IsPrimaryInUse(err) {
		return err
	}
	op.Report("%s: the primary switches over before its files are replaced", name)
	if err := waitSuccessor(ctx, n, op); err != nil {
		return err
	}
	r, err := switchover.Execute(ctx, n, op, "", true)
	out.HandedOver = r.To
	if err != nil {
		return err
	}
	return upgradeNodePackages(ctx, n, op, name, out.Changed)
}

// upgradeNodePackages upgrades a node's packages without restarting anything.
func upgradeNodePackages(ctx context.Context, n *node.Node, op *ops.Run, name string, changed map[string][]string) error {
	m, err := n.Member(name)
	if err != nil {
		return err
	}
	op.Report("%s: upgrading the packages on disk", name)
	op.IfAborted("packages may have been upgraded on %s, and pgha status shows pending restarts: repeat the command", name)
	u, err := UpgradePackagesTask.RunOn(ctx, n, m, node.None{})
	if err != nil {
		return fmt.Errorf("upgrade the packages of %s: %w", name, err)
	}
	text := "the packages are up to date"
	if len(u.Changed) > 0 {
		changed[name] = u.Changed
		text = strings.Join(u.Changed, ", ")
		n.Event(api.EventUpgrade, name, op.Actor(), "packages upgraded: %s", text)
	}
	op.Report("%s: %s", name, text)
	return nil
}

// ApplyPending performs the pending restarts of one node for a caller that holds the cluster lock.
func ApplyPending(ctx context.Context, n *node.Node, op *ops.Run, name string) error {
	return restartPending(ctx, n, op, name, &api.RestartResult{Renewed: map[string][]string{}})
}

// restartPending performs the pending restarts of one node.
func restartPending(ctx context.Context, n *node.Node, op *ops.Run, name string, r *api.RestartResult) error {
	o, err := observeRestart(ctx, n)
	if err != nil {
		return err
	}
	// Switch over if the node is the primary at this point.
	p, err := decideRestart(o, api.RestartRequest{Node: name, Rolling: true, Pending: true})
	if err != nil || p.empty() {
		return err
	}
	done, err := executePlan(ctx, n, op, o, p)
	r.Restarted = append(r.Restarted, done.Restarted...)
	r.StillPending = append(r.StillPending, done.StillPending...)
	for name, components := range done.Renewed {
		r.Renewed[name] = components
	}
	if done.HandedOver != "" {
		r.HandedOver = done.HandedOver
	}
	if err != nil {
		return err
	}
	return waitSuccessor(ctx, n, op)
}
