package member

import (
	"context"
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// checkFloating refuses a new member that would break the floating address of its site.
func (ms *Manager) checkFloating(ctx context.Context, m cluster.Member) error {
	w := ms.n.World()
	switch {
	case slices.Contains(w.Settings.Floating, m.Addr):
		return cluster.Errorf(cluster.CodeBadRequest, "%s is the cluster's floating address: give %s another address", m.Addr, m.Name)
	case len(w.Settings.Floating) == 0 || m.Role != cluster.RoleData:
		return nil
	case m.Version != api.Version:
		return cluster.Errorf(cluster.CodeVersion, "pgha %s on %s may not support the cluster's floating address: install pgha %s there",
			m.Version, m.Name, api.Version)
	}
	for _, peer := range w.Members {
		f := ms.n.Peers.LastReport(peer.Name).Floating
		if peer.Name == ms.n.Config.Name {
			f = ms.n.Report(ctx).Floating
		}
		// A hook or a second interface is unknown until the node runs. Status then reports a mismatch.
		if peer.SiteName() == m.SiteName() && !f.Hook && f.Network.Contains(peer.Addr) && !f.Network.Contains(m.Addr) {
			return cluster.Errorf(cluster.CodeBadRequest, "%s is outside %s, the network of the floating address: "+
				"use a host in that network, or run pgha config set floating-=%s", m.Addr, f.Network, f.Address)
		}
	}
	return nil
}
