//go:build full

package backups

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/tests/kit/churn"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

const (
	// defaultChurnSeed copies files, as every third seed does. The other seeds must end in an ordinary rewind.
	defaultChurnSeed = 3
	churnSteps       = 40
)

// TestFileChurn runs generated statements while a former primary is away, and during a backup. PGHA_SEEDS seeds begin at PGHA_SEED.
func TestFileChurn(t *testing.T) {
	r := sharedRig(t)
	defer r.withBackups(t)()
	first := clustertest.EnvInt(t, "PGHA_SEED", defaultChurnSeed, 1)
	for seed := first; seed < first+clustertest.EnvInt(t, "PGHA_SEEDS", 1, 1); seed++ {
		r.Scenario(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			g := r.beginChurn(t, seed)
			g.CopiesFiles = seed%3 == 0
			r.churnWhileAway(t, g)
			r.churnDuringBackup(t, g, seed%2 == 1)
			r.runScript(t, "n1", g.End())
		})
	}
}

func (r *testRig) beginChurn(t *testing.T, seed int) *churn.Generator {
	location := fmt.Sprint("/var/lib/pgha/churn/", r.NextID())
	for _, host := range []string{"n1", "n2"} {
		args := []string{"--directory", "--owner=postgres", "--mode=700"}
		for i := range churn.Locations {
			args = append(args, fmt.Sprint(location, "/", i))
		}
		_, err := r.Host(host).Run(timeoutCtx(t, waitTimeout), "install", args...)
		clustertest.Must(t, err)
		clustertest.Must(t, r.Host(host).Sync())
	}
	r.AwaitHealthy(t)
	g := churn.New(uint64(seed), pgserver.Installed().Major, location)
	r.runScript(t, "n1", g.Begin())
	return g
}

// runScript runs generated statements on the primary. A failed test prints them.
func (r *testRig) runScript(t *testing.T, host, script string) {
	t.Helper()
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("an earlier script:\n%s", script)
		}
	})
	_, err := r.psql(t, host, script)
	clustertest.Must(t, err)
}

func (r *testRig) psql(t *testing.T, host, script string, flags ...string) (string, error) {
	args := append(append([]string{"psql"}, flags...), "-d", "postgres", "-v", "ON_ERROR_STOP=1", "-XAtq")
	cmd := r.Host(host).Command(timeoutCtx(t, waitTimeout), bin, args...)
	cmd.Stdin = strings.NewReader(script)
	return r.Host(host).Output(cmd)
}

// readChurnedRows describes the rows of all generated databases on one server. flags are as for Query.
func (r *testRig) readChurnedRows(t *testing.T, host string, flags ...string) string {
	t.Helper()
	names := r.Query(t, host, "SELECT datname FROM pg_database WHERE starts_with(datname, '"+churn.Prefix+"') ORDER BY 1", flags...)
	var script strings.Builder
	for _, name := range strings.Fields(names) {
		script.WriteString(`\connect ` + name + churn.Rows)
	}
	rows, err := r.psql(t, host, script.String(), flags...)
	if err != nil {
		return rows + err.Error()
	}
	if !strings.Contains(rows, " by key|") {
		t.Fatalf("no generated table was read on %s: %q", host, rows)
	}
	return rows
}

func (r *testRig) awaitReplay(t *testing.T, primary, replica string) {
	t.Helper()
	position := r.Query(t, primary, "SELECT pg_current_wal_flush_lsn()")
	clustertest.AwaitTrue(t, "the replay", func() bool {
		return r.Query(t, replica, "SELECT pg_last_wal_replay_lsn() >= '"+position+"'", "--node", replica) == "t"
	})
}

// requireEqualNodes reads the replica first, because a read on the primary can send it page images that hide a fault.
func (r *testRig) requireEqualNodes(t *testing.T) {
	t.Helper()
	primary := r.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	r.awaitReplay(t, primary, replica)
	got := r.readChurnedRows(t, replica, "--node", replica)
	if diff := cmp.Diff(r.readChurnedRows(t, primary), got); diff != "" {
		safety.LostCommits.Fatalf(t, "the rows differ (-primary +replica):\n%s", diff)
	}
}

// copiedAt returns when a node last got a file that never changes.
func (r *testRig) copiedAt(t *testing.T, host string) string {
	t.Helper()
	return r.Query(t, host, "SELECT (pg_stat_file(pg_relation_filepath('information_schema.sql_parts'))).modification", "--node", host)
}

func (r *testRig) awaitFailover(t *testing.T, to string) {
	t.Helper()
	r.AwaitStatus(t, to, "a failover", func(s api.Status) bool { return s.Leader == to && s.Health == api.Degraded })
}

func (r *testRig) churnWhileAway(t *testing.T, g *churn.Generator) {
	former := r.AwaitHealthy(t).Leader
	promoted := clustertest.OtherDataNode(former)
	r.RelationFile(t, former, "pg_class") // a rewind begins at this checkpoint
	copiesFiles := g.CopiesFiles
	g.CopiesFiles = false
	r.runScript(t, "n1", g.Next(churnSteps/4)) // the rewound node replays these again
	copied := r.copiedAt(t, former)
	clustertest.Must(t, r.PowerOff(former))
	r.awaitFailover(t, promoted)
	g.CopiesFiles, g.ChangesTablespaces = copiesFiles, true
	r.runScript(t, promoted, g.Next(churnSteps))
	g.ChangesTablespaces = false // no restore can replay CREATE TABLESPACE
	clustertest.Must(t, r.PowerOn(t.Context(), former))
	r.requireEqualNodes(t)
	if isRewound := r.copiedAt(t, former) == copied; isRewound == copiesFiles {
		t.Errorf("files were copied: %v; %s was rewound: %v\n%s", copiesFiles, former, isRewound, r.MustRun(t, promoted, "events"))
	}
	r.Fixture.Check(t, safety.LostCommits, former, "--node", former)
	r.MustRun(t, promoted, "doctor", "--data")
}

// opens matches a process with text in its command line when it opens a file whose path has part.
func opens(text, part string) func(lab.Proc, string) bool {
	return func(p lab.Proc, file string) bool {
		return strings.Contains(file, part) && strings.Contains(strings.Join(p.Cmdline, " "), text)
	}
}

// holdAt stops the first process of a host that matches.
func (r *testRig) holdAt(t *testing.T, host string, match func(lab.Proc, string) bool) *lab.Breakpoint {
	breakpoint, err := lab.NewBreakpoint(r.Host(host).Path("/var/lib/pgha"), match)
	clustertest.Must(t, err)
	t.Cleanup(func() { clustertest.Must(t, breakpoint.Release()) })
	return breakpoint
}

// backUp waits for any backup of the schedule, which follows a new tablespace or a suspect backup.
func (r *testRig) backUp(t *testing.T, isFull bool) (result api.BackupResult, _ error) {
	ctx := timeoutCtx(t, 2*waitTimeout)
	var out string
	err := testbed.Until(ctx, "a backup", func() (err error) {
		out, err = r.Pgha(ctx, "n1", "backup", "now", "--json", "--full="+strconv.FormatBool(isFull))
		return err
	})
	if err == nil {
		err = json.Unmarshal([]byte(out), &result)
	}
	return result, err
}

// overlapBackup runs a script after a backup has listed the files, and before it has read them.
func (r *testRig) overlapBackup(t *testing.T, script string, isFull bool) api.Backup {
	earlier, err := r.backUp(t, false)
	clustertest.Must(t, err)
	r.Query(t, "n1", "CREATE TABLE touched AS SELECT 1; DROP TABLE touched") // so that an incremental backup reads a file
	breakpoint := r.holdAt(t, earlier.Node, opens("backup:local", "/base/"))
	var result api.BackupResult
	ended := make(chan error, 1)
	go func() {
		var err error
		result, err = r.backUp(t, isFull)
		ended <- err
	}()
	clustertest.AwaitTrue(t, "the backup to begin", breakpoint.Reached)
	r.runScript(t, "n1", script)
	r.RelationFile(t, earlier.Node, "pg_class") // the node writes all changes to the files
	clustertest.Must(t, breakpoint.Release())
	clustertest.Must(t, <-ended)
	return result.Backup
}

func (r *testRig) churnDuringBackup(t *testing.T, g *churn.Generator, isFull bool) {
	backup := r.overlapBackup(t, g.Next(churnSteps), isFull)
	if backup.IsSuspect() && !g.CopiesFiles {
		t.Errorf("the backup is suspect, although no file was copied: %s", backup.Suspect)
	}
	r.requireEqualRestore(t)
}

func (r *testRig) requireEqualRestore(t *testing.T) api.Beside {
	t.Helper()
	var side api.Beside
	clustertest.Decode(t, r.MustRun(t, "n1", "restore", "--to", "latest", "--beside", "--json"), &side)
	got := r.readChurnedRows(t, side.Node, "--beside")
	r.MustRun(t, "n1", "restore", "drop")
	if diff := cmp.Diff(r.readChurnedRows(t, "n1"), got); diff != "" {
		safety.WrongRestoredData.Fatalf(t, "the rows differ (-primary +restored):\n%s", diff)
	}
	return side
}
