//go:build full && extended

package major

import (
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/suites/pairs"
)

// TestPairsWithMajorUpgrade holds pg_upgrade while PostgreSQL is stopped on all nodes.
func TestPairsWithMajorUpgrade(t *testing.T) {
	oldMajor, err := strconv.Atoi(oldVersion)
	clustertest.Must(t, err)
	s := &pairs.Suite{Cluster: clustertest.NewEmpty(t, bin)}
	s.Setup(t, func(t *testing.T) {
		defer hideNewVersion(t)()
		s.Settings = clustertest.FixtureSettingsFor(oldMajor)
		s.Create(t, clustertest.TolerantProfile)
		s.Fixture = clustertest.LoadFixture(t, s.Bed, bin)
		s.Fixture.CommitPrepared(t)
		s.Load(t)
	})
	upgrade := pairs.Operation{
		Name: "major", Kind: string(api.OpUpgradeMajor), Prepare: holdUpgrade, Verify: verifyUpgrade, Reset: rollBack,
	}
	s.Try(t, []pairs.Pair{
		{Operation: upgrade, On: pairs.Primary, Disturbance: pairs.KilledDaemon, Want: pairs.AnyEnd},
		{Operation: upgrade, On: pairs.Replica, Disturbance: pairs.KilledCommand, Want: pairs.Done},
	})
}

func holdUpgrade(t *testing.T, tr *pairs.Trial) []string {
	tr.StopAt(t, tr.Primary, func(p lab.Proc, file string) bool {
		return p.Comm == "pg_upgrade" && !slices.Contains(p.Cmdline, "--check") && strings.Contains(file, "pg_upgrade_dump_")
	})
	return []string{"upgrade", "postgres", "--yes", "--to", newVersion}
}

func verifyUpgrade(t *testing.T, tr *pairs.Trial) {
	tr.AwaitHealthy(t)
	checkMajorVersion(t, tr.Cluster, newVersion, "n1", "n2")
	resetUpgradeTraps(t, tr.Fixture)
	tr.AwaitNewBackups(t)
}

func rollBack(t *testing.T, tr *pairs.Trial) {
	tr.MustRun(t, "n1", "upgrade", "postgres", "--yes", "--back")
	tr.Writes = nil // the rollback discards the later ones
	tr.AwaitHealthy(t)
	tr.AwaitNewBackups(t)
}
