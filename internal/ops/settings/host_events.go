package settings

import (
	"pgha/internal/base/azure"
)

// warnOfHostEvents warns if host_events is turned on outside Azure. It sends no request.
func (m *Manager) warnOfHostEvents(p *plan) {
	if p.next.HostEvents == "" || p.next.HostEvents == p.before.HostEvents {
		return
	}
	if _, err := azure.FindMetadata(m.Paths.Etc); err != nil {
		p.Warnings = append(p.Warnings, "host_events has no effect on "+m.Config.Name+": "+err.Error())
	}
}
