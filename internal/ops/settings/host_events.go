package settings

import (
	"pgha/internal/base/azure"
)

// warnOfHostEvents warns if host_events is turned on outside Azure. It sends no request.
func (n *Manager) warnOfHostEvents(p *plan) {
	if p.next.HostEvents == "" || p.next.HostEvents == p.before.HostEvents {
		return
	}
	if _, err := azure.FindMetadata(n.Paths.Etc); err != nil {
		p.Warnings = append(p.Warnings, "host_events has no effect on "+n.Config.Name+": "+err.Error())
	}
}
