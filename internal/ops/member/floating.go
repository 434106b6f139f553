package member

import (
	"context"
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// checkFloating refuses a new member that would break the floating address of its site.
func (m *Manager) checkFloating(ctx context.Context, member cluster.Member) error {
	w := m.n.World()
	switch {
	case slices.Contains(w.Settings.Floating, member.Addr):
		return cluster.Errorf(cluster.CodeBadRequest, "%s is the cluster's floating address: give %s another address",
			member.Addr, member.Name)
	case len(w.Settings.Floating) == 0 || member.Role != cluster.RoleData:
		return nil
	case member.Version != api.Version:
		return cluster.Errorf(cluster.CodeVersion, "pgha %s on %s may not support the cluster's floating address: install pgha %s there",
			member.Version, member.Name, api.Version)
	}
	for _, peer := range w.Members {
		f := m.n.Peers.LastReport(peer.Name).Floating
		if peer.Name == m.n.Config.Name {
			f = m.n.Report(ctx).Floating
		}
		// A hook or a second interface is unknown until the node runs. Status then reports a mismatch.
		if peer.SiteName() == member.SiteName() && !f.Hook && f.Network.Contains(peer.Addr) && !f.Network.Contains(member.Addr) {
			return cluster.Errorf(cluster.CodeBadRequest, "%s is outside %s, the network of the floating address: "+
				"use a host in that network, or run pgha config set floating-=%s", member.Addr, f.Network, f.Address)
		}
	}
	return nil
}
