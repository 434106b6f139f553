package node

import (
	"cmp"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// A version is one of a release, as v1.2.3 or v1.2.3-rc1, with how many commits
// came after it where git describes it so.
var versionRE = regexp.MustCompile(`^v?(\d+)\.(\d+)\.(\d+)(?:-rc\.?(\d+))?(?:-(\d+)-g[0-9a-f]+)?(?:-dirty)?$`)

// hashRE is what a build calls itself that was made before versions had an order.
var hashRE = regexp.MustCompile(`^[0-9a-f]{7,40}(?:-dirty)?$`)

// CompareVersions says whether a is older than, the same as or newer than b: -1, 0
// or 1. ok is false where that cannot be told.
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
	return 0, false // of the same release, and yet not the same
}

// versionPart is a part of a version as a number. Without a fourth one it is the
// release, which comes after its candidates.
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

// mixedVersions says what to do where not all nodes run the same version: nothing
// is wrong with that while an upgrade is under way, and it is no state to stay in.
func mixedVersions(members []api.MemberStatus) api.Conditions {
	var newest api.MemberStatus
	mixed, told := false, true
	for _, m := range members {
		if m.Version == "" {
			continue
		}
		switch order, ok := CompareVersions(m.Version, newest.Version); {
		case newest.Version == "":
			newest = m
		case !ok:
			mixed, told = true, false
		case order != 0:
			mixed = true
			if order > 0 {
				newest = m
			}
		case newest.Role != cluster.RoleData: // where the command can be run
			newest = m
		}
	}
	if !mixed {
		return nil
	}
	where := newest.Name
	if !told || newest.Role != cluster.RoleData {
		where = "a data node with the newer one"
	}
	message := "different versions of pgha run" + api.Paren(api.VersionsText(members))
	out := api.Conditions{api.CodeMixedVersions.New(message, "finish it with pgha upgrade on "+where)}
	for _, m := range members {
		if u := m.Upgrade; u != nil && u.Failed != "" {
			message := fmt.Sprintf("%s runs %s again, as %s has failed there: %s", m.Name, m.Version, u.Version, u.Failed)
			out = append(out, api.CodeUpgradeRolledBack.New(message, "pgha logs").On(m.Name).ShownAs(message))
		}
	}
	return out
}

// newerInstalled says what to do where another pgha is installed than runs, as packages
// leave it.
func newerInstalled(members []api.MemberStatus) api.Conditions {
	type change struct{ installed, runs string }
	var order []change
	where, data := map[change][]string{}, map[change]string{}
	for _, m := range members {
		if m.Installed == "" {
			continue
		}
		c := change{m.Installed, m.Version}
		if where[c] == nil {
			order = append(order, c)
		}
		where[c] = append(where[c], m.Name)
		if m.Role == cluster.RoleData && data[c] == "" {
			data[c] = " on " + m.Name
		}
	}
	var out api.Conditions
	for _, c := range order {
		todo := "pgha upgrade" + cmp.Or(data[c], " on a data node that has it, too") // where the command can be run
		if older, ok := CompareVersions(c.installed, c.runs); ok && older < 0 {
			todo = "the next start would go back: install " + c.runs + " there"
		}
		message := fmt.Sprintf("pgha %s is installed on %s, %s runs", c.installed, strings.Join(where[c], " and "), c.runs)
		out = append(out, api.CodeUpgradePending.New(message, todo).About(c.installed))
	}
	return out
}

// MaintenanceTags are Patroni's for a node. One that stays the primary keeps its
// part: tagged, nobody would be promoted after its restart. Commits do not wait for
// a node in maintenance, so that to stop it stalls nobody.
func MaintenanceTags(m cluster.Member) patroni.Tags {
	away := m.Maintenance != nil && !m.Maintenance.Primary
	return patroni.Tags{NoFailover: away, NoSync: away}
}
