//go:build full && extended

package major

import (
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/suites/powercut"
)

// TestEveryCutOfMajorUpgrade has no tablespace, because the upgrade refuses one.
func TestEveryCutOfMajorUpgrade(t *testing.T) {
	c, model := clustertest.NewEmpty(t, bin, lab.RealDisks), new(powercut.Model)
	c.Setup(t, func(t *testing.T) {
		defer hideNewVersion(t)()
		c.Create(t, clustertest.TolerantProfile)
		model.Load(t, c, "pg_default")
	})
	newData := "lib/postgres/" + newVersion + "/data"
	upgrade := powercut.Operation{
		Name: "major", Run: interruptUpgrade, Reset: returnToOldVersion,
		Phases: []powercut.Phase{
			powercut.Writes("rehearsal", newData+"/global/pg_control"),
			powercut.Prints("halt", "stopping PostgreSQL"),
			powercut.Prints("schema", "has every commit; upgrading"),
			powercut.Writes("link", powercut.DataDir+"/global/pg_control.old"),
			powercut.Prints("start", "starting PostgreSQL"),
			powercut.Writes(replicaCopy, newData+"/backup_manifest.tmp"),
		},
	}
	upgrade.Interrupt(t, model, upgrade.Plan(t)...)
}

// replicaCopy is the only phase whose work is on the replica.
const replicaCopy = "copy"

func interruptUpgrade(t *testing.T, tr *powercut.Trial) {
	victim := tr.Primary
	if tr.Phase.Name == replicaCopy {
		victim = tr.Replica
	}
	tr.Repeat(t, tr.Primary, "resume") // waits for the lock of the previous cut
	tr.CutPower(t, victim, tr.Command(t, tr.Primary, bin, "upgrade", "postgres", "--yes", "--to", newVersion))
	tr.Boot(t)
	tr.AwaitStatus(t, victim, "the upgrade to end or be cancelled", func(s api.Status) bool {
		return s.Health == api.Healthy && (s.Major == nil || s.Major.Done)
	})
}

// returnToOldVersion also checks the data that was kept for the rollback.
func returnToOldVersion(t *testing.T, tr *powercut.Trial) {
	if tr.AwaitHealthy(t).Major != nil {
		checkMajorVersion(t, tr.Cluster, newVersion, "n1", "n2")
		tr.Repeat(t, "n1", "upgrade", "postgres", "--yes", "--back")
		tr.AwaitHealthy(t)
		tr.Writes = nil // the rollback discards the later ones
		tr.Model.Check(t, "n1", "n2")
	}
	checkMajorVersion(t, tr.Cluster, oldVersion, "n1", "n2")
}
