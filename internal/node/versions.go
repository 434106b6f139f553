package node

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// versionRE matches a release such as v1.2.3 or v1.2.3-rc1, with the optional commit count of git describe.
var versionRE = regexp.MustCompile(`^v?(\d+)\.(\d+)\.(\d+)(?:-rc\.?(\d+))?(?:-(\d+)-g[0-9a-f]+)?(?:-dirty)?$`)

// hashRE matches the commit hash that identifies builds from before ordered versions.
var hashRE = regexp.MustCompile(`^[0-9a-f]{7,40}(?:-dirty)?$`)

// CompareVersions returns -1, 0 or 1 if a is older than, equal to or newer than b. ok is false if the versions cannot be ordered.
func CompareVersions(a, b string) (order int, ok bool) {
	if a == b {
		return 0, true
	}
	x, y := versionRE.FindStringSubmatch(a), versionRE.FindStringSubmatch(b)
	switch {
	case x != nil && hashRE.MatchString(b):
		return 1, true
	case y != nil && hashRE.MatchString(a):
		return -1, true
	case x == nil || y == nil:
		return 0, false
	}
	for i := 1; i < len(x); i++ {
		m, n := versionPart(x[i], i), versionPart(y[i], i)
		if c := cmp.Compare(m, n); c != 0 {
			return c, true
		}
	}
	return 0, false // different builds of the same release
}

// versionPart parses submatch i of versionRE. An empty rc number (i == 4) means the final release, which sorts after its candidates.
func versionPart(s string, i int) int {
	if s == "" && i == 4 {
		return 1 << 30
	}
	n, err := strconv.Atoi(s)
	if err != nil {
		return 0
	}
	return n
}

// mixedVersionsToDo returns the actions for nodes that run different versions. That is normal during an upgrade but should not persist.
func mixedVersionsToDo(members []api.MemberStatus) api.Conditions {
	var newest api.MemberStatus
	mixed, ordered := false, true
	for _, m := range members {
		if m.Version == "" {
			continue
		}
		switch order, ok := CompareVersions(m.Version, newest.Version); {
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
		if older, ok := CompareVersions(c.installed, c.running); ok && older < 0 {
			todo = "the next start would downgrade: install " + c.running + " there"
		}
		message := fmt.Sprintf("pgha %s is installed on %s, but %s is running", c.installed, strings.Join(nodes[c], " and "), c.running)
		out = append(out, api.CodeUpgradePending.New(message, todo).About(c.installed))
	}
	return out
}

// RequireOneVersion returns an error unless all members run this node's version of pgha.
func RequireOneVersion(members []cluster.Member) error {
	for _, m := range members {
		if m.Version != api.Version {
			return cluster.Errorf(cluster.CodeConflict, "%s runs pgha %s, and this node runs %s: run pgha upgrade first",
				m.Name, m.Version, api.Version)
		}
	}
	return nil
}
