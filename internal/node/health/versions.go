package health

import (
	"cmp"
	"fmt"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// mixedVersionsToDo returns the actions for nodes that run different versions. That is normal during an upgrade but should not persist.
func mixedVersionsToDo(members []api.MemberStatus) api.Conditions {
	var newest api.MemberStatus
	mixed, ordered := false, true
	for _, m := range members {
		if m.Version == "" {
			continue
		}
		switch order, ok := node.CompareVersions(m.Version, newest.Version); {
		case newest.Version == "":
			newest = m
		case !ok:
			mixed, ordered = true, false
		case order != 0:
			mixed = true
			if order > 0 {
				newest = m
			}
		case newest.Role != cluster.RoleData: // the command needs a data node
			newest = m
		}
	}
	if !mixed {
		return nil
	}
	target := newest.Name
	if !ordered || newest.Role != cluster.RoleData {
		target = "a data node with the newer version"
	}
	message := "the nodes run different versions of pgha" + api.Paren(api.VersionsText(members))
	out := api.Conditions{api.CodeMixedVersions.New(message, "finish the upgrade with pgha upgrade on "+target)}
	for _, m := range members {
		if u := m.Upgrade; u != nil && u.Failed != "" {
			message := fmt.Sprintf("%s was rolled back to %s, because %s has failed there: %s", m.Name, m.Version, u.Version, u.Failed)
			out = append(out, api.CodeUpgradeRolledBack.New(message, "pgha logs").On(m.Name).ShownAs(message))
		}
	}
	return out
}

// installedVersionsToDo returns the actions for nodes whose installed pgha differs from the running version, for example after a
// package upgrade.
func installedVersionsToDo(members []api.MemberStatus) api.Conditions {
	type change struct{ installed, running string }
	var order []change
	nodes, onDataNode := map[change][]string{}, map[change]string{}
	for _, m := range members {
		if m.Installed == "" {
			continue
		}
		c := change{m.Installed, m.Version}
		if nodes[c] == nil {
			order = append(order, c)
		}
		nodes[c] = append(nodes[c], m.Name)
		if m.Role == cluster.RoleData && onDataNode[c] == "" {
			onDataNode[c] = " on " + m.Name
		}
	}
	var out api.Conditions
	for _, c := range order {
		todo := "pgha upgrade" + cmp.Or(onDataNode[c], " on a data node that also has this version") // the command needs a data node
		if older, ok := node.CompareVersions(c.installed, c.running); ok && older < 0 {
			todo = "the next start would downgrade: install " + c.running + " there"
		}
		message := fmt.Sprintf("pgha %s is installed on %s, but %s is running", c.installed, strings.Join(nodes[c], " and "), c.running)
		out = append(out, api.CodeUpgradePending.New(message, todo).About(c.installed))
	}
	return out
}
