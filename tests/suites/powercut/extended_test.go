//go:build full && extended

package powercut

import (
	"path/filepath"
	"slices"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
)

// TestEveryCut interrupts each operation of a running cluster. tests/suites/major has the cuts of a major upgrade.
func TestEveryCut(t *testing.T) {
	model := newCluster(t)
	for _, operation := range []Operation{reinit, rewind, join, newUpgrade(t), recoverQuorum, overwrite, undo, restore} {
		operation.Interrupt(t, model, operation.Plan(t)...)
	}
	c := model.cluster
	c.Scenario(t, "damaged replica", func(t *testing.T) {
		tr := &Trial{Cluster: c, Primary: c.AwaitHealthy(t).Leader}
		replica := clustertest.OtherDataNode(tr.Primary)
		emptyControlFiles(t, c, replica)
		tr.Repeat(t, tr.Primary, "reinit", "--yes", "--discard", replica)
		c.AwaitHealthy(t)
		model.Check(t, "n1", "n2")
	})
	c.Scenario(t, "damaged cluster", func(t *testing.T) {
		tr := &Trial{Cluster: c, Model: model, Primary: c.AwaitHealthy(t).Leader}
		args := makeMistake(t, tr)
		emptyControlFiles(t, c, "n1", "n2")
		tr.Repeat(t, tr.Primary, args...)
		tr.Repeat(t, tr.Primary, "reinit", "--yes", "--discard", clustertest.OtherDataNode(tr.Primary))
		c.AwaitHealthy(t)
		model.Check(t, "n1", "n2")
	})
}

// emptyControlFiles reboots the nodes with damage to the files that describe their data.
func emptyControlFiles(t *testing.T, c *clustertest.Cluster, nodes ...string) {
	t.Helper()
	clustertest.Must(t, c.PowerOff(nodes...))
	for _, node := range nodes {
		clustertest.Must(t, c.Host(node).PowerOn(t.Context()))
		runAndSync(t, c, node, `cd "$1"; runuser -u postgres -- truncate -s 0 PG_VERSION global/pg_control backup_label pgha.restored`,
			clustertest.DataDir)
		clustertest.Must(t, c.Run(t.Context(), node))
	}
}

// The phases that a restore and its undo share.
var (
	stopReplica  = Prints("stop of replica", "stopping PostgreSQL")
	startPrimary = Prints("start", "the restored data is in place")
	swap         = Prints("swap", "the restored data is verified")
)

var restore = Operation{
	Name:            "restore",
	DiscardsCommits: true,
	Phases: []Phase{
		Writes("copy", "lib/postgres/*/*restoring*/data/backup.manifest"), stopReplica, Prints("stop of primary", "the outage begins"),
		Writes("swap", DataDir+".aside-*"), startPrimary, Prints("follow", "clients are served"),
	},
	Run: func(t *testing.T, tr *Trial) { interruptRestore(t, tr, makeMistake(t, tr)) },
}

var undo = Operation{
	Name:            "undo",
	DiscardsCommits: true,
	Phases:          []Phase{stopReplica, Writes("recovery", DataDir+".aside-*/postmaster.opts"), swap, startPrimary},
	Run: func(t *testing.T, tr *Trial) {
		tr.Repeat(t, tr.Primary, makeMistake(t, tr)...)
		tr.AwaitHealthy(t)
		tr.Model.Version++
		interruptRestore(t, tr, []string{"restore", "undo", "--yes"})
	},
}

// newUpgrade returns the upgrade of pgha. It alternates between the binary under test and a build with a higher version.
func newUpgrade(t *testing.T) Operation {
	newer := filepath.Join(t.TempDir(), "pgha")
	run := func(t *testing.T, tr *Trial) {
		clustertest.BuildNewer(t, newer)
		target := bin
		if _, err := tr.Host(tr.Primary).Run(t.Context(), "cmp", installed, bin); err == nil {
			target = newer
		}
		args := []string{"upgrade", "--yes", "--allow-older", "--binary", target}
		tr.CutPower(t, hosts[tr.Variant%len(hosts)], tr.Command(t, tr.Primary, installed, args...))
		tr.Boot(t)
		tr.Repeat(t, tr.Primary, args...)
		for _, host := range hosts {
			_, err := tr.Host(host).Run(t.Context(), "cmp", installed, target)
			clustertest.Must(t, err)
		}
		tr.AwaitStatus(t, tr.Primary, "one version", func(s api.Status) bool {
			return !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Version != s.Members[0].Version })
		})
	}
	phases := []Phase{Writes("copy", "etc/bin/*pgha.new*"), Writes("trial", "lib/trial.json"), Writes("installation", "etc/bin/pgha")}
	return Operation{Name: "upgrade", Phases: phases, Run: run}
}
