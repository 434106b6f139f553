package settings

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"pgha/internal/base/azure"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/programs"
)

// checkDirectPort refuses a new direct port that a data node cannot open.
func (m *Manager) checkDirectPort(ctx context.Context, p *plan) error {
	port := p.next.DirectPort
	if port == 0 || port == p.before.DirectPort {
		return nil
	}
	results := programs.CheckDirectPortTask.RunOnAll(ctx, m.n, programs.DirectPortRequest{Port: port})
	for _, name := range slices.Sorted(maps.Keys(results)) {
		var refusal *cluster.Error
		if err := results[name].Err; errors.As(err, &refusal) {
			return refusal
		} else if err != nil {
			p.Warnings = append(p.Warnings, fmt.Sprintf("%s does not answer: port %d was not checked there", name, port))
		}
	}
	return nil
}

// warnOfHostEvents warns if host_events is turned on outside Azure. It sends no request.
func (m *Manager) warnOfHostEvents(p *plan) {
	if p.next.HostEvents == "" || p.next.HostEvents == p.before.HostEvents {
		return
	}
	if _, err := azure.FindMetadata(m.n.Paths.Etc); err != nil {
		p.Warnings = append(p.Warnings, "host_events has no effect on "+m.n.Config.Name+": "+err.Error())
	}
}

// warnOfUpdateWindow warns if the window cannot do all its work.
func warnOfUpdateWindow(p *plan, w node.World) {
	changed := p.next.UpdateWindow != "" && p.next.UpdateWindow != p.before.UpdateWindow
	voters := slices.DeleteFunc(slices.Clone(w.Members), p.next.IsRemote)
	local := len(w.DataNodesIn(p.next.ActiveSite()))
	if changed && (len(voters) < 3 || local < 2) {
		p.Warnings = append(p.Warnings, "the maintenance window starts only in a healthy cluster, which needs two data nodes and a third node in the active site")
	}
	if p.next.UpdateWindow != "" && p.next.Strict && (changed || !p.before.Strict) && local <= 2 {
		p.Warnings = append(p.Warnings, "in strict mode the maintenance window reboots no data node, and writes wait while the replica restarts")
	}
}
