//go:build integration || full

package upgrade

import (
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

// addBackups lets the released version back up a table whose rows are then deleted. The binary under test must restore the rows: now
// on a new host with the recovery key, and later in the upgraded cluster.
func (u *upgradeSuite) addBackups(t *testing.T) feature {
	t.Helper()
	u.EnableBackups(t)
	sales, target := u.loseSales(t)

	// Before the upgrade, only the released version has written to the repository.
	t.Run("restore on a new host", func(t *testing.T) {
		clustertest.Must(t, u.AddHosts(timeoutContext(t, waitTimeout), "copy"))
		u.install(t, "copy", bin)
		_, err := u.Restore(timeoutContext(t, waitTimeout), "copy", u.RecoveryKeyFile(t, "n1"), "--as", "staging", "--to", target)
		clustertest.Must(t, err)
		u.CheckSales(t, safety.WrongRestoredData, "copy", sales)
		clustertest.Must(t, u.PowerOff("copy"))
	})
	return feature{
		commands:     []string{"backup list"},
		afterUpgrade: func(t *testing.T) { u.checkSalesBeside(t, sales, target) },
	}
}

// loseSales loads rows and deletes them. It returns their checksum, and a time at which they existed.
func (u *upgradeSuite) loseSales(t *testing.T) (sales, target string) {
	t.Helper()
	sales = u.LoadSales(t)
	target = u.RestoreTarget(t, "n1")
	u.Query(t, "n1", "DELETE FROM sales")
	u.MustRun(t, "n1", "backup", "point", "deleted") // returns when the WAL is archived
	return sales, target
}

func (u *upgradeSuite) checkSalesBeside(t *testing.T, sales, target string) {
	t.Helper()
	var sideInstance api.Beside
	clustertest.Decode(t, u.MustRun(t, "n1", "restore", "--to", target, "--beside", "--json"), &sideInstance)
	u.CheckSales(t, safety.WrongRestoredData, sideInstance.Node, sales, "--beside")
	u.MustRun(t, "n1", "restore", "drop")
}
