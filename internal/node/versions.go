package node

import (
	"cmp"
	"regexp"
	"strconv"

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
