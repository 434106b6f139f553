package health

import (
	"net/netip"
	"slices"

	"pgha/api"
	"pgha/internal/node"
)

func floatingStatus(w node.World, reports map[string]api.Report) (out []api.Floating) {
	for _, a := range w.Settings.Floating {
		f := api.Floating{Address: a}
		for _, m := range w.Members {
			if r := reports[m.Name].Floating; r.Held && r.Address == a {
				f.Holder = m.Name
				f.ReadWrite = netip.AddrPortFrom(a, m.Ports.ReadWrite).String()
				f.ReadOnly = netip.AddrPortFrom(a, m.Ports.ReadOnly).String()
			}
		}
		var lists []int
		for _, m := range w.DataNodesIn(w.SiteOf(f.Holder)) {
			if r, answers := reports[m.Name]; answers && m.Name != f.Holder {
				lists = append(lists, r.Floating.Connections)
			}
		}
		if len(lists) > 0 {
			f.Connections = slices.Min(lists)
		}
		out = append(out, f)
	}
	return out
}
