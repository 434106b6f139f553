//go:build full

package systemd_test

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgha/internal/daemon/databases"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/systemd"
	"pgha/tests/kit/machine"
)

// The roles of a host at the moment of the fault.
const (
	onPrimary = "primary"
	onReplica = "replica"
	onWitness = "witness"
)

// brokenCase is a fault on the host that has a role.
type brokenCase struct {
	hostFault
	role string
}

func (c brokenCase) String() string {
	return strings.Join([]string{c.kind, c.item, c.how, c.role}, ":")
}

// brokenCases derives all cases from the product's tables, and from what it has put on the hosts of this cluster.
func (cs *clusterSuite) brokenCases(t *testing.T) (cases []brokenCase) {
	add := func(faults []hostFault, roles ...string) {
		for _, f := range faults {
			for _, role := range roles {
				cases = append(cases, brokenCase{f, role})
			}
		}
	}
	for _, path := range listFiles(t, cluster.RoleData, cs.n1, cs.n2) {
		add(fileFaults(path), onPrimary, onReplica)
	}
	for _, path := range listFiles(t, cluster.RoleWitness, cs.witness) {
		add(fileFaults(path), onWitness)
	}
	for name, file := range cs.listPackages(t) {
		add(packageFaults(name, file), onPrimary, onReplica)
	}
	for _, path := range unitPaths {
		add(unitFaults(path), onPrimary, onReplica, onWitness)
	}
	ports := cluster.DefaultPorts()
	for _, port := range ports.All() {
		add(portFaults(port), onPrimary, onReplica)
		if port.Witness {
			add(portFaults(port), onWitness)
		}
	}
	for _, role := range databases.OwnRoles() {
		add(roleFaults(role), onPrimary, onReplica)
	}
	return cases
}

var unitPaths = []string{systemd.UnitPath, systemd.FirewallUnitPath}

// listFiles returns the entries of the table of files that one of the hosts has, and pgha's files elsewhere in /etc, except its units.
func listFiles(t *testing.T, role cluster.NodeRole, hosts ...*machine.Machine) (paths []string) {
	script := "find /etc -type f -name '*pgha*'; ls -d 2>/dev/null"
	for _, f := range install.Files(config.DefaultPaths(), role) {
		script += " " + f.Path // the shell expands patterns
	}
	for _, m := range hosts {
		paths = append(paths, strings.Fields(mustRun(t.Context(), t, m, "sh", "-c", script+" || true"))...)
	}
	slices.Sort(paths)
	return slices.DeleteFunc(slices.Compact(paths), func(path string) bool { return slices.Contains(unitPaths, path) })
}

// mainFile matches the program or the Python module that is named after a package.
func mainFile(name string) *regexp.Regexp {
	stem := regexp.MustCompile(`^python3-|ql-\d+$`).ReplaceAllString(name, "") // postgres for postgresql-17
	return regexp.MustCompile(fmt.Sprintf(`(?m)^/usr/.*(bin/%[1]s|dist-packages/%[1]s/__init__\.py)$`, regexp.QuoteMeta(stem)))
}

// listPackages returns the packages that a join has installed, each with its main file if it has one. A witness installs none.
func (cs *clusterSuite) listPackages(t *testing.T) map[string]string {
	base := strings.Fields(mustRun(t.Context(), t, cs.witness, "apt-mark", "showmanual"))
	packages := map[string]string{}
	for name := range strings.FieldsSeq(mustRun(t.Context(), t, cs.n2, "apt-mark", "showmanual")) {
		if !slices.Contains(base, name) {
			packages[name] = mainFile(name).FindString(mustRun(t.Context(), t, cs.n2, "dpkg-query", "--listfiles", name))
		}
	}
	return packages
}

// brokenScenario returns a scenario that tries one case. The machine may be busy, so the scenario does not assert speed.
func (cs *clusterSuite) brokenScenario(name string) func(*testing.T) {
	return func(t *testing.T) {
		cases := cs.brokenCases(t)
		i := slices.IndexFunc(cases, func(c brokenCase) bool { return c.String() == name })
		if i < 0 {
			t.Fatalf("there is no case %s", name)
		}
		trial := newBrokenTrial(t, cs, cases[i], 3*promisedTime)
		result := trial.run(t.Context())
		t.Logf("%s\n%s", result, trial.transcript.String())
		if result.outcome != healed && result.outcome != repaired {
			t.Error("want the host healed or repaired")
		}
	}
}
