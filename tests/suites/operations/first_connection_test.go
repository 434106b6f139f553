//go:build full

package operations

import (
	"regexp"
	"strings"
	"testing"
)

var (
	psqlCommandRE  = regexp.MustCompile(`(?m)^ +PGPASSWORD=.* psql .*$`)
	ownerCommandRE = regexp.MustCompile(`(?m)^ +pgha user create .*$`)
)

// checkPrintedConnections pastes into a shell what pgha db create prints.
func (r *testRig) checkPrintedConnections(t *testing.T, host string) {
	t.Helper()
	paste := func(command string) string {
		t.Helper()
		out, err := r.Host(host).Run(timeoutCtx(t, waitTimeout), "sh", "-ec", `exec 2>&1; pgha() { "$0" "$@"; }; `+command, bin)
		if err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
		return out
	}
	psql := psqlCommandRE.FindString(paste("pgha db create --with-user diary"))
	if out := paste(psql + " -c 'CREATE TABLE days ()'"); !strings.Contains(psql, "verify-full") || !strings.Contains(out, "CREATE TABLE") {
		t.Errorf("%q prints %q", psql, out)
	}
	r.MustFail(t, host, []string{"db", "create", "--with-user", "--locale", "xx_XX.UTF-8", "sorted"}, "lacks the locale")
	if users := r.MustRun(t, host, "user", "list"); strings.Contains(users, "sorted") {
		t.Errorf("the refused command has left its user:\n%s", users)
	}

	paste(ownerCommandRE.FindString(paste("pgha db create orphan")))
	r.MustRun(t, host, "psql", "-d", "orphan", "-c", "SET ROLE orphan; CREATE TABLE adopted ()")
	for _, name := range []string{"diary", "orphan"} {
		r.Query(t, host, "DROP DATABASE "+name)
		r.Query(t, host, "DROP ROLE "+name)
	}
}
