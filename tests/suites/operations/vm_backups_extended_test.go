//go:build full && extended

package operations

import (
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// vmRig follows docs/incidents/vm-backups.md on a cluster with an off-site repository.
type vmRig struct {
	*recoveryRig
	repository string
}

const marksSQL = "SELECT string_agg(name, ' ' ORDER BY id) FROM marks"

func newVMRig(t *testing.T) *vmRig {
	r := &vmRig{recoveryRig: &recoveryRig{testRig: &testRig{Cluster: clustertest.New(t, bin, clustertest.TolerantProfile)}}}
	r.useNewRepository(t)
	r.Query(t, "n1", "CREATE TABLE marks (id serial, name text)")
	r.archiveMark(t, "n1", "first")
	return r
}

func (r *vmRig) useNewRepository(t *testing.T) {
	r.repository = clustertest.RepositoryDir(t)
	r.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime(), "file://"+r.repository)
	r.AwaitRestorable(t, "n1")
}

// archiveMark commits a row and waits until it is archived.
func (r *vmRig) archiveMark(t *testing.T, host, name string) {
	t.Helper()
	t.Logf("%s: mark %s", time.Now().Format(time.TimeOnly), name)
	r.Query(t, host, "INSERT INTO marks (name) VALUES ('"+name+"')")
	r.MustRun(t, host, "backup", "point", name)
}

// checkBackups checks the rows on n1, and that the latest state of the repository has them and a new one.
func (r *vmRig) checkBackups(t *testing.T, want, mark string) {
	t.Helper()
	r.CheckData(t, safety.LostCommits, "n1", marksSQL, want)
	r.AwaitRestorable(t, "n1")
	r.archiveMark(t, "n1", mark)
	var side api.Beside
	clustertest.Decode(t, r.MustRun(t, "n1", "restore", "--to", "latest", "--beside", "--json"), &side)
	r.CheckData(t, safety.WrongRestoredData, side.Node, marksSQL, want+" "+mark, "--beside")
	r.MustRun(t, "n1", "restore", "drop")
}

func (r *vmRig) snapshotVM(t *testing.T, host string) string {
	clustertest.Must(t, r.Host(host).Freeze())
	defer func() { clustertest.Must(t, r.Host(host).Thaw()) }()
	return r.snapshotDisk(t, host)
}

func (r *vmRig) revertVM(t *testing.T, host, disk string) {
	r.mustPowerOff(t, host)
	r.restoreDisk(t, host, disk)
	r.mustPowerOn(t, host)
}

// bootCopy starts a snapshot of n2 on the host "copy".
func (r *vmRig) bootCopy(t *testing.T, disk string) {
	r.mustPowerOff(t, "copy")
	r.restoreDisk(t, "copy", disk)
	path := filepath.Join(r.Host("copy").Dir(), "etc", "pgha.yml")
	text, err := os.ReadFile(path)
	clustertest.Must(t, err)
	clustertest.Must(t, os.WriteFile(path, []byte(strings.ReplaceAll(string(text), r.Addr("n2"), r.Addr("copy"))), 0o644))
	clustertest.Must(t, r.Lab.Isolate("copy"))
	r.mustPowerOn(t, "copy")
	r.AwaitNoQuorum(t, "copy")
}

func (r *vmRig) runOn(t *testing.T, host, program string, args ...string) {
	t.Helper()
	_, err := r.Host(host).Run(timeoutCtx(t, waitTimeout), program, args...)
	clustertest.Must(t, err)
}

func recoverQuorum(flags ...string) []string {
	return append([]string{"recover", "quorum", "--yes"}, flags...)
}

// recoverWithPlan recovers the quorum, with a plan that must contain want.
func (r *vmRig) recoverWithPlan(t *testing.T, host, want string, flags ...string) {
	t.Helper()
	plan := r.MustRun(t, host, append(recoverQuorum(flags...), "--dry-run")...)
	t.Log(plan)
	if !strings.Contains(plan, want) {
		t.Errorf("the plan does not say %q", want)
	}
	r.MustRun(t, host, recoverQuorum(flags...)...)
}

// TestCopiedVM recovers a snapshot of the replica beside production: detached, without the repository, and as a takeover.
func TestCopiedVM(t *testing.T) {
	r := newVMRig(t)
	clustertest.Must(t, r.AddHosts(timeoutCtx(t, waitTimeout), "copy"))
	r.testDetachedCopy(t)

	r.bootCopy(t, r.snapshotVM(t, "n2"))
	r.runOn(t, "copy", "mount", "-t", "tmpfs", "-o", "mode=0", "none", r.repository)
	r.recoverWithPlan(t, "copy", "goes unnoticed", "--allow-data-loss")
	r.runOn(t, "copy", "umount", r.repository)
	r.awaitScan(t, api.CodeRivalGeneration)
	r.useNewRepository(t)
	r.AwaitStatus(t, "n1", "the end of the alarm", func(s api.Status) bool { return !s.Conditions.Has(api.CodeRivalGeneration) })
	r.checkBackups(t, "first production", "alarmed")

	r.bootCopy(t, r.snapshotVM(t, "n2"))
	r.recoverWithPlan(t, "copy", "Takeover", "--take-over", "--allow-data-loss")
	r.archiveMark(t, "copy", "overruled")
	r.archiveMark(t, "n1", "unaware")
	r.awaitScan(t, api.CodeGenerationReplaced)
	r.AwaitCondition(t, "n2", api.CodeGenerationReplaced)
	r.AwaitCondition(t, "witness", api.CodeGenerationReplaced)
	r.mustPowerOff(t, "n1") // as for an upgrade of pgha; the node then counts as removed too
	r.mustPowerOn(t, "n1")
	r.AwaitCondition(t, "n1", api.CodeGenerationReplaced)
	r.MustFail(t, "n1", recoverQuorum("--allow-data-loss"), "--overrule")
	r.recoverWithPlan(t, "n1", "Overruled: generation 2", "--overrule")
	r.checkBackups(t, "first production alarmed unaware", "rescued")
	r.MustRun(t, "n2", "reset", "--force", "--yes")
	r.MustJoin(t, "n2", r.createToken(t, "n1"))
}

func (r *vmRig) testDetachedCopy(t *testing.T) {
	floating := r.Lab.SpareAddr().String()
	r.MustRun(t, "n1", "config", "set", "--yes", "floating="+floating)
	r.addWebhook(t, "operators")
	r.Query(t, "n1", "CREATE SUBSCRIPTION feed CONNECTION 'host=/nonexistent' PUBLICATION p WITH (connect = false)")
	r.bootCopy(t, r.snapshotVM(t, "n2"))
	r.Query(t, "n1", "ALTER SUBSCRIPTION feed SET (slot_name = NONE); DROP SUBSCRIPTION feed")
	r.MustRun(t, "n1", "notify", "remove", "--yes", "operators")
	r.MustFail(t, "copy", recoverQuorum("--allow-data-loss"), "still writing", "--detach", "--take-over")
	r.recoverWithPlan(t, "copy", "detached cluster", "--detach")
	clustertest.Must(t, r.Lab.Rejoin("copy"))
	r.CheckData(t, safety.WrongRestoredData, "copy", "SELECT ("+marksSQL+"), current_setting('archive_command'), "+
		"(SELECT subslotname IS NULL FROM pg_subscription)", "first|/bin/true|t")
	r.Query(t, "copy", "INSERT INTO marks (name) VALUES ('copy'); SELECT pg_switch_wal()")
	r.MustRun(t, "n1", "backup", "now")
	r.checkBackups(t, "first", "production")
	addresses, err := r.Host("copy").Run(timeoutCtx(t, waitTimeout), "ip", "address")
	clustertest.Must(t, err)
	if targets := r.MustRun(t, "copy", "notify", "list"); strings.Contains(targets, "operators") || strings.Contains(addresses, floating) {
		t.Errorf("the copy has the original's target or address:\n%s\n%s", targets, addresses)
	}
	if files := r.laterBundles(); len(files) > 0 {
		t.Errorf("the copy has stored %s", files)
	}
	r.AwaitHealthy(t)
}

// addWebhook adds a notification target that each data node reaches on its loopback address.
func (r *vmRig) addWebhook(t *testing.T, name string) {
	const address = "127.0.0.1:8099"
	server := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), ReadHeaderTimeout: waitTimeout}
	t.Cleanup(func() { _ = server.Close() })
	for _, host := range []string{"n1", "n2"} {
		var l net.Listener
		clustertest.Must(t, r.Host(host).InNetwork(func() (err error) {
			l, err = (&net.ListenConfig{}).Listen(t.Context(), "tcp", address)
			return err
		}))
		go func() { _ = server.Serve(l) }()
	}
	file := filepath.Join(t.TempDir(), "url")
	clustertest.Must(t, os.WriteFile(file, []byte("http://"+address+"/"), 0o600))
	r.MustRun(t, "n1", "notify", "add", "webhook", "--name", name, "--url-file", file)
}

func (r *vmRig) laterBundles() []string {
	files, _ := filepath.Glob(filepath.Join(r.repository, "*/archive/main/*/pgha.bundle.2.*.copy")) // the pattern is valid
	return files
}

// awaitScan powers the copy off once it has stored its generation, and makes production look at the repository.
func (r *vmRig) awaitScan(t *testing.T, result api.Code) {
	r.until(t, "the copy's recovery bundle", func() error {
		if len(r.laterBundles()) == 0 {
			return fs.ErrNotExist
		}
		return nil
	})
	r.mustPowerOff(t, "copy")
	_, _ = r.Pgha(timeoutCtx(t, waitTimeout), "n1", "backup", "now") // a fence may end it
	r.AwaitCondition(t, "n1", result)
}

// TestRevertedVMs continues from snapshots that are older than the archive.
func TestRevertedVMs(t *testing.T) {
	r := newVMRig(t)
	r.MustRun(t, "n1", "config", "set", "--yes", "strict=on")
	disks := map[string]string{"n1": r.snapshotVM(t, "n1"), "n2": r.snapshotVM(t, "n2")}
	r.AwaitHealthy(t)
	r.archiveMark(t, "n1", "second")
	r.MustRun(t, "n1", "switchover", "--yes")
	r.archiveMark(t, "n2", "third")
	r.MustRun(t, "n2", "backup", "now")
	clustertest.Must(t, r.PowerOff("n1", "n2"))
	for host, disk := range disks {
		r.revertVM(t, host, disk)
		r.AwaitCondition(t, host, api.CodeDiskRolledBack)
	}
	r.MustFail(t, "n1", recoverQuorum("--allow-data-loss"), "witness answers")
	r.mustPowerOff(t, "witness")
	r.MustFail(t, "n1", recoverQuorum(), "--allow-data-loss")
	r.recoverWithPlan(t, "n1", "newer commits are replayed", "--allow-data-loss", "--take-over")
	r.MustRun(t, "n1", "config", "set", "--yes", "strict=off")
	r.checkBackups(t, "first second third", "replayed")

	r.mustPowerOff(t, "n2")
	r.revertVM(t, "n1", disks["n1"])
	r.AwaitNoQuorum(t, "n1")
	r.MustFail(t, "n1", recoverQuorum("--allow-data-loss"), "later generation 2", "--overrule")
	r.recoverWithPlan(t, "n1", "are not replayed", "--allow-data-loss", "--overrule", "--no-replay", "--take-over")
	r.MustRun(t, "n1", "config", "set", "--yes", "strict=off")
	r.checkBackups(t, "first", "declined")

	// A single node starts without a command, like hosts that were reverted to the same instant.
	disk := r.snapshotVM(t, "n1")
	r.archiveMark(t, "n1", "abandoned")
	r.revertVM(t, "n1", disk)
	r.AwaitCondition(t, "n1", api.CodeArchiveConflict)
	r.useNewRepository(t)
	r.checkBackups(t, "first declined", "moved")

	r.mustPowerOff(t, "n1")
	for _, dir := range []string{"/etcd", strings.TrimPrefix(clustertest.DataDir, "/var/lib/pgha")} {
		clustertest.Must(t, os.RemoveAll(filepath.Join(r.Host("n1").Dir(), "lib", dir)))
	}
	r.mustPowerOn(t, "n1")
	r.AwaitStatus(t, "n1", "the daemon", func(s api.Status) bool { return s.SeenBy != "" })
	snapshot := r.snapshots(t, "n1")[0].File
	r.MustFail(t, "n1", []string{"snapshot", "restore", "--yes", snapshot}, "no database", "--allow-data-loss")
	r.MustRun(t, "n1", "snapshot", "restore", "--yes", "--allow-data-loss", "--take-over", snapshot)
	r.MustRun(t, "n1", "restore", "--yes", "--to", "latest")
	r.CheckData(t, safety.LostCommits, "n1", marksSQL, "first declined moved")
}

// TestDivergedSurvivor recovers a former primary whose WAL does not lead to the archive's newest commits.
func TestDivergedSurvivor(t *testing.T) {
	r := newVMRig(t)
	r.Query(t, "n1", "INSERT INTO marks (name) VALUES ('second')")
	disk := r.snapshotVM(t, "n1")
	r.archiveMark(t, "n1", "third")
	r.archiveMark(t, "n1", "fourth")
	r.archiveMark(t, "n1", "fifth")
	clustertest.Must(t, r.PowerOff("n1", "n2", "witness"))
	r.revertVM(t, "n1", disk)
	r.AwaitNoQuorum(t, "n1")
	// Crash recovery continues the old timeline with other records.
	const script = `cd "$0"; rm -f postmaster.pid; echo 'SELECT pg_switch_wal()' |
/usr/lib/postgresql/$(cat PG_VERSION)/bin/postgres --single -D . postgres`
	_, err := r.Host("n1").RunAs(timeoutCtx(t, waitTimeout), "postgres", "sh", "-ec", script, clustertest.DataDir)
	clustertest.Must(t, err)
	r.MustFail(t, "n1", recoverQuorum(), "cannot replay", "--allow-data-loss")
	r.recoverWithPlan(t, "n1", "cannot replay", "--allow-data-loss", "--take-over")
	r.checkBackups(t, "first second", "diverged")
	r.mustPowerOn(t, "n2")
	r.AwaitCondition(t, "n2", api.CodeGenerationReplaced)
	r.MustRun(t, "n2", "reset", "--force", "--yes")
	r.MustJoin(t, "n2", r.createToken(t, "n1"))
}

// TestRevertedTogether gets the archived commits back after a quorum of reverted hosts has started without a command.
func TestRevertedTogether(t *testing.T) {
	r := newVMRig(t)
	clustertest.Must(t, r.Host("witness").Freeze())
	r.Query(t, "n1", "INSERT INTO marks (name) VALUES ('second')")
	clustertest.Must(t, r.Host("n1").Freeze())
	disks := map[string]string{"n1": r.snapshotDisk(t, "n1"), "witness": r.snapshotDisk(t, "witness")}
	clustertest.Must(t, r.PowerOff("n2")) // it must not take over
	for host := range disks {
		clustertest.Must(t, r.Host(host).Thaw())
	}
	r.until(t, "a commit", func() error {
		_, err := r.Pgha(timeoutCtx(t, waitTimeout), "n1", "psql", "-d", testbed.AppDatabase, "-c", "UPDATE marks SET name = name")
		return err
	})
	r.archiveMark(t, "n1", "third")
	r.archiveMark(t, "n1", "fourth")
	clustertest.Must(t, r.PowerOff("n1", "witness"))
	for host, disk := range disks {
		r.revertVM(t, host, disk)
	}
	r.AwaitCondition(t, "n1", api.CodeArchiveConflict)
	r.mustPowerOff(t, "witness")
	r.revertVM(t, "n1", disks["n1"])
	r.AwaitNoQuorum(t, "n1")
	r.recoverWithPlan(t, "n1", "newer commits are replayed", "--allow-data-loss", "--take-over")
	r.checkBackups(t, "first second third fourth", "replayed")
}
