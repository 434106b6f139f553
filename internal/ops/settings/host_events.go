package settings

import (
	"pgha/internal/base/azure"
)

// checkHostEvents refuses host_events if an older node would ignore or drop the setting. It sends no request.
func (n *Manager) checkHostEvents(p *plan) error {
	if p.next.HostEvents == "" || p.next.HostEvents == p.before.HostEvents {
		return nil
	}
	if _, err := azure.FindMetadata(n.Paths.Etc); err != nil {
		p.Warnings = append(p.Warnings, "host_events has no effect on "+n.Config.Name+": "+err.Error())
	}
	return requireSameVersion("host_events="+p.next.HostEvents, n.World().Members)
}
