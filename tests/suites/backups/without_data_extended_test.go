//go:build full && extended

package backups

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

const (
	localRepository = "/var/lib/pgha/backup/repo"
	listRows        = "SELECT string_agg(name, ' ' ORDER BY name) FROM survivors"
)

// TestRestoreWithoutData loses ever more of a strict cluster with local backups. Each step builds on the backups of the one before.
func TestRestoreWithoutData(t *testing.T) {
	r := testRig{Cluster: clustertest.New(t, bin, "--profile", "wide")}
	r.AwaitHealthy(t)
	r.MustRun(t, "n1", "config", "set", "--yes", "strict=on")
	r.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime())
	r.Query(t, "n1", "CREATE TABLE survivors (name text)")
	for _, step := range []func(*testing.T){r.loseBothDataDirs, r.losePrimaryAndData, r.loseAllHosts} {
		step(t)
	}
}

func (r testRig) archiveRow(t *testing.T, host, name string) {
	t.Helper()
	r.Query(t, host, "INSERT INTO survivors VALUES ('"+name+"')")
	r.MustRun(t, host, "backup", "point", name) // waits until the WAL is archived
}

// bootWithout deletes a path below /var/lib/pgha of a host that is off, and starts the host.
func (r testRig) bootWithout(t *testing.T, host, path string) {
	t.Helper()
	file := filepath.Join(r.Host(host).Dir(), "lib", strings.TrimPrefix(path, config.DefaultPaths().Lib))
	_, err := os.Stat(file)
	clustertest.Must(t, err)
	clustertest.Must(t, os.RemoveAll(file))
	clustertest.Must(t, r.PowerOn(timeoutCtx(t, waitTimeout), host))
}

func (r testRig) awaitRepositories(t *testing.T, host, disks string) {
	t.Helper()
	r.AwaitStatus(t, host, "the repositories of "+disks, func(s api.Status) bool {
		b := s.Backups
		return b != nil && b.Reach != nil && b.Reach.Newest != nil && strings.Join(b.Reach.Disks, " ") == disks
	})
}

// loseBothDataDirs leaves remains on n1, and not even the parent directory on n2.
func (r testRig) loseBothDataDirs(t *testing.T) {
	r.archiveRow(t, "n1", "a")
	clustertest.Must(t, r.PowerOff("n1", "n2"))
	r.bootWithout(t, "n1", clustertest.DataDir+"/global")
	r.bootWithout(t, "n2", filepath.Dir(clustertest.DataDir))
	r.awaitRepositories(t, "n1", "n1 n2")

	r.MustRun(t, "n1", "restore", "--yes", "--to", "latest", "--beside")
	r.CheckData(t, safety.WrongRestoredData, "n1", listRows, "a", "--beside")
	r.MustRun(t, "n1", "restore", "drop", "--yes")
	r.MustFail(t, "n1", []string{"restore", "--yes", "--to", "point:unknown"}, "no restore point")
	r.MustRun(t, "n2", "restore", "--yes", "--to", "latest", "--discard")
	r.AwaitHealthy(t)
	r.CheckData(t, safety.WrongRestoredData, "n2", listRows, "a", "--node", "n2")
}

// losePrimaryAndData restores while the primary is off. It then returns with a commit that was never archived.
func (r testRig) losePrimaryAndData(t *testing.T) {
	primary := r.AwaitHealthy(t).Leader
	other := clustertest.OtherDataNode(primary)
	r.archiveRow(t, primary, "b")
	r.stopArchiver(t, primary)
	r.Query(t, primary, "INSERT INTO survivors VALUES ('unarchived')")
	clustertest.Must(t, r.PowerOff("n1", "n2"))
	r.bootWithout(t, other, clustertest.DataDir)
	r.awaitRepositories(t, other, other)

	plan := r.MustRun(t, other, "restore", "--dry-run", "--to", "latest")
	if !strings.Contains(strings.Join(strings.Fields(plan), " "), primary+" may hold newer commits") {
		t.Errorf("the plan does not name %s: %s", primary, plan)
	}
	r.MustRun(t, other, "restore", "--yes", "--to", "latest")
	clustertest.Must(t, r.PowerOn(timeoutCtx(t, waitTimeout), primary))
	if leader := r.AwaitHealthy(t).Leader; leader != other {
		t.Errorf("%s is the primary", leader)
	}
	r.CheckData(t, safety.WrongRestoredData, primary, listRows, "a b", "--node", primary)
	_, err := r.Host(primary).Run(t.Context(), "sh", "-c", "grep -rq unarchived "+clustertest.DataDir+".aside-*/pg_wal")
	if err != nil {
		safety.LostCommits.Errorf(t, "%s has not kept its data: %v", primary, err)
	}
}

func (r testRig) stopArchiver(t *testing.T, host string) {
	t.Helper()
	pid := r.Query(t, host, "SELECT pid FROM pg_stat_activity WHERE backend_type = 'archiver'")
	_, err := r.Host(host).Run(t.Context(), "sh", "-c", "kill -STOP "+pid)
	clustertest.Must(t, err)
}

// loseAllHosts rebuilds the cluster from a copy of one repository, whose owners the copy has lost.
func (r testRig) loseAllHosts(t *testing.T) {
	s := r.AwaitHealthy(t)
	r.archiveRow(t, s.Leader, "c")
	if _, err := r.Host(s.Leader).RunAs(t.Context(), "postgres", "cat", localRepository+"/"+s.ClusterID+"/recovery-key"); err == nil {
		t.Error("the user postgres can read the recovery key")
	}
	savedKey := r.RecoveryKeyFile(t, s.Leader)
	clustertest.Must(t, r.PowerOff("n1", "n2", "witness"))
	copied := filepath.Join(clustertest.RepositoryDir(t), "repo")
	source := filepath.Join(r.Host(s.Leader).Dir(), "lib/backup/repo")
	clustertest.Must(t, exec.CommandContext(t.Context(), "cp", "-r", source, copied).Run())
	clustertest.Must(t, r.AddHosts(timeoutCtx(t, waitTimeout), "m1", "m2"))

	dryRun := []string{"init", "--no-service", "--dry-run", "--name", "m1", "--address", r.Addr("m1"),
		"--restore-file", savedKey, "--store", "file://" + copied}
	dir := filepath.Join(copied, s.ClusterID)
	remedy := "chown postgres: " + copied + " " + dir + " && chown -R postgres: " + dir + "/archive " + dir + "/backup"
	r.MustFail(t, "m1", dryRun, remedy)
	clustertest.Must(t, exec.CommandContext(t.Context(), "sh", "-c", remedy).Run())
	r.MustRun(t, "m1", dryRun...)

	restored, err := r.Restore(timeoutCtx(t, waitTimeout), "m1", copied)
	t.Log(r.Stderr("m1"))
	clustertest.Must(t, err)
	r.MustJoin(t, "m2", restored.Data.Token)
	r.AwaitStatus(t, "m1", "backups on the new hosts", func(s api.Status) bool {
		return s.Backups != nil && s.Backups.LastFull != nil && strings.Join(s.Backups.Disks, " ") == "m1 m2"
	})
	r.archiveRow(t, "m1", "d")
	r.MustRun(t, "m1", "restore", "--yes", "--to", "latest", "--beside")
	r.CheckData(t, safety.WrongRestoredData, "m1", listRows, "a b c d", "--beside")
}

// TestRestoreGivesUpNewerCopy restores while the node is off whose broken data directory was seen to have the last commit.
func TestRestoreGivesUpNewerCopy(t *testing.T) {
	r := testRig{Cluster: clustertest.New(t, bin, "--profile", "wide")}
	primary := r.AwaitHealthy(t).Leader
	other := clustertest.OtherDataNode(primary)
	r.MustRun(t, primary, "backup", "on", "--yes", "--at", clustertest.DistantBackupTime())
	r.AwaitRestorable(t, primary)
	r.Query(t, primary, "CREATE TABLE survivors (name text)")
	_, err := r.backUp(t, true) // on each node
	clustertest.Must(t, err)
	r.archiveRow(t, primary, "a")
	r.stopArchiver(t, primary)
	r.Query(t, primary, "INSERT INTO survivors VALUES ('given up')")
	clustertest.Must(t, r.PowerOff("n1", "n2"))
	r.bootWithout(t, other, clustertest.DataDir)
	r.bootWithout(t, primary, clustertest.DataDir+"/base")
	awaitStep := func(node, command string) {
		r.AwaitStatus(t, other, command+" on "+node, func(s api.Status) bool {
			return slices.ContainsFunc(s.Next, func(step api.NextStep) bool { return step.Node == node && step.Command == command })
		})
	}
	awaitStep(primary, "pgha restore --to latest")
	clustertest.Must(t, r.PowerOff(primary))
	awaitStep(other, "pgha restore --to latest --allow-data-loss")
	r.MustFail(t, other, []string{"restore", "--yes", "--to", "latest"}, "the data directory of "+primary, "--allow-data-loss")
	r.MustRun(t, other, "restore", "--yes", "--to", "latest", "--allow-data-loss")

	clustertest.Must(t, r.PowerOn(timeoutCtx(t, waitTimeout), primary))
	awaitStep(other, "pgha reinit "+primary)
	output, err := r.Host(other).Command(timeoutCtx(t, waitTimeout), bin, "reinit", "--yes", primary).CombinedOutput()
	if err != nil || !strings.Contains(string(output), "may have the only copy of commits") {
		t.Errorf("reinit does not say to keep the data: %v\n%s", err, output)
	}
	r.AwaitHealthy(t)
	r.CheckData(t, safety.WrongRestoredData, primary, listRows, "a", "--node", primary)
}
