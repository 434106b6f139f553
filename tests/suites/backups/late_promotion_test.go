//go:build full && extended

package backups

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// TestRestoreAfterLatePromotion lets a replica that lacks a commit finish its promotion after the last primary has returned. The gate
// keeps clients away from it, but it archives a timeline. No restore may follow that timeline.
func TestRestoreAfterLatePromotion(t *testing.T) {
	repository, signals := clustertest.RepositoryDir(t), clustertest.RepositoryDir(t)
	c := clustertest.New(t, bin, clustertest.TolerantProfile)
	c.MustRun(t, "n1", "config", "set", "--yes", "async=on")
	c.Query(t, "n1", "CREATE TABLE steps (n int)")
	c.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime(), "file://"+repository)
	c.AwaitRestorable(t, "n1")
	primary := c.AwaitHealthy(t).Leader
	late := clustertest.OtherDataNode(primary)
	awaitScript := func(host, script string) {
		t.Helper()
		ctx := clustertest.Within(t, clustertest.Timeout)
		clustertest.Must(t, testbed.Until(ctx, script, func() error {
			_, err := c.Host(host).Run(ctx, "sh", "-ec", script)
			return err
		}))
	}
	signal := func(host string, match func(lab.Proc) bool, sig syscall.Signal) {
		t.Helper()
		if n, err := c.Host(host).SignalAll(match, sig); n == 0 || err != nil {
			t.Fatalf("%v reached %d processes of %s: %v", sig, n, host, err)
		}
	}
	isPostgres := func(p lab.Proc) bool { return p.Comm == "postgres" }
	isManager := func(p lab.Proc) bool {
		return p.Comm == "pgha" || strings.Contains(strings.Join(p.Cmdline, " "), "patroni.yml")
	}

	// PostgreSQL runs this command after it has chosen its timeline, and before it archives.
	hold := fmt.Sprintf("touch %[1]s/held; until test -e %[1]s/released; do sleep 0.2; done", signals)
	// Patroni would undo ALTER SYSTEM in its next cycle.
	clustertest.Must(t, os.WriteFile(signals+"/hold.conf", []byte("recovery_end_command = '"+hold+"'\n"), 0o644))
	dataDir := c.Query(t, late, "SHOW data_directory", "--node", late)
	awaitScript(late, fmt.Sprintf(`echo "include '%s/hold.conf'" >>%s/postgresql.auto.conf`, signals, dataDir))
	c.Query(t, late, "SELECT pg_reload_conf()", "--node", late)
	c.Query(t, primary, "INSERT INTO steps VALUES (1)")
	awaitScript(late, "nft 'table inet wal { chain in { type filter hook input priority 0; iif != lo tcp sport 5442 drop; }; }'")
	c.Query(t, primary, "INSERT INTO steps VALUES (2)")
	beforeFailure := c.RestoreTarget(t, primary)
	signal(primary, isPostgres, syscall.SIGKILL)
	awaitScript(late, "test -e "+signals+"/held")
	signal(late, isManager, syscall.SIGSTOP)

	c.AwaitStatus(t, primary, "the return of "+primary, func(s api.Status) bool {
		return s.Leader == primary && s.FailoverSummary() != "" && s.Gate.Failovers[0].To == primary
	})
	c.Query(t, primary, "INSERT INTO steps VALUES (3)")
	afterReturn := c.RestoreTarget(t, primary)
	awaitScript(late, "touch "+signals+"/released")
	// archive_timeout ends the first segment. Without it, a recovery along timeline 2 would read the complete segment of timeline 1.
	awaitScript(late, "find "+repository+" -type f -name '0000000200*' | grep -q .")
	awaitScript(late, "nft delete table inet wal")
	signal(late, isManager, syscall.SIGCONT)
	c.AwaitHealthy(t)
	c.Query(t, primary, "INSERT INTO steps VALUES (4)")
	c.MustRun(t, primary, "backup", "point", "end")

	for _, restore := range []struct{ target, want string }{{beforeFailure, "{1,2}"}, {afterReturn, "{1,2,3}"}, {"latest", "{1,2,3,4}"}} {
		var side api.Beside
		clustertest.Decode(t, c.MustRun(t, primary, "restore", "--to", restore.target, "--beside", "--json"), &side)
		c.CheckData(t, safety.WrongRestoredData, side.Node, "SELECT array_agg(n ORDER BY n) FROM steps", restore.want, "--beside")
		c.MustRun(t, primary, "restore", "drop")
	}
}
