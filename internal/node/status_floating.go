package node

import (
	"net/netip"

	"pgha/api"
)

func floatingStatus(w World, reports map[string]api.Report) (out []api.Floating) {
	for _, a := range w.Settings.Floating {
		f := api.Floating{Address: a}
		for _, m := range w.Members {
			if r := reports[m.Name].Floating; r.Held && r.Address == a {
				f.Holder = m.Name
				f.ReadWrite = netip.AddrPortFrom(a, m.Ports.ReadWrite).String()
				f.ReadOnly = netip.AddrPortFrom(a, m.Ports.ReadOnly).String()
			}
		}
		out = append(out, f)
	}
	return out
}
