package settings

// warnOfUpdateWindow warns if the window cannot do all its work.
func (m *Manager) warnOfUpdateWindow(p *plan) {
	changed := p.next.UpdateWindow != "" && p.next.UpdateWindow != p.before.UpdateWindow
	w := m.World()
	if changed && (len(w.Members) < 3 || len(w.DataAddrs()) < 2) {
		p.Warnings = append(p.Warnings, "the maintenance window starts only in a healthy cluster, which needs two data nodes and a third node")
	}
	if p.next.UpdateWindow != "" && p.next.Strict && (changed || !p.before.Strict) && len(w.DataAddrs()) <= 2 {
		p.Warnings = append(p.Warnings, "in strict mode the maintenance window reboots no data node, and writes wait while the replica restarts")
	}
}
