package api

import "strings"

// Version is the pgha version, set at build time.
var Version = "dev"

// VersionsText lists the nodes by pgha version, for example "n1, witness: v1.0.0; n2: v1.1.0".
func VersionsText(members []MemberStatus) string {
	var order []string
	nodes := map[string][]string{}
	for _, m := range members {
		if m.Version == "" {
			continue
		}
		if nodes[m.Version] == nil {
			order = append(order, m.Version)
		}
		nodes[m.Version] = append(nodes[m.Version], m.Name)
	}
	var out []string
	for _, v := range order {
		out = append(out, strings.Join(nodes[v], ", ")+": "+v)
	}
	return strings.Join(out, "; ")
}
