//go:build integration || full

package upgrade

import (
	"testing"

	"pgha/tests/kit/pgserver"
)

// addExtension adds an extension with the release. The owner of the database must keep the right to use it.
func (u *upgradeSuite) addExtension(t *testing.T, stored credentials) feature {
	t.Helper()
	// The cluster stores the package that --package names. This one is installed already, and pg_cron itself would need a restart.
	u.MustRun(t, "n1", "db", "extension", "add", "--yes", "--package", "postgresql-"+pgserver.Major()+"-cron", "shop", "pgstattuple")
	u.runAsOwner(t, stored, "CREATE TABLE measured (id int)")
	use := func(t *testing.T) { u.runAsOwner(t, stored, "SELECT pgstattuple('measured'::regclass)") }
	use(t)
	return feature{
		commands:        []string{"db extension list"},
		afterUpgrade:    use,
		afterSwitchover: func(t *testing.T, _ string) { use(t) },
	}
}
