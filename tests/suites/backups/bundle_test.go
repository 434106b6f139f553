//go:build full && extended

package backups

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/ops/recovery"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/cache"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// TestRecoveryWithNewestPgBackRest changes settings, CA and passwords after the last backup, loses both data nodes, and
// restores the cluster from a repository that was moved. All hosts run the pgBackRest of Debian testing.
func TestRecoveryWithNewestPgBackRest(t *testing.T) {
	program := newestPgBackRest(t)
	r := testRig{Cluster: clustertest.NewEmpty(t, bin)}
	hosts := []string{"n1", "n2", "m1"}
	clustertest.Must(t, r.AddHosts(timeoutCtx(t, waitTimeout), hosts...))
	for _, name := range hosts { // each host has a private mount namespace
		_, err := r.Host(name).Run(timeoutCtx(t, waitTimeout), "mount", "--bind", program, pgbackrest.Program)
		clustertest.Must(t, err)
	}
	initResult, err := r.Init(timeoutCtx(t, waitTimeout), "n1", "--profile", "steady")
	clustertest.Must(t, err)
	_, err = r.Join(timeoutCtx(t, waitTimeout), "n2", initResult.Data.Token)
	clustertest.Must(t, err)
	clustertest.Must(t, r.CreateApp(timeoutCtx(t, waitTimeout), "n1"))
	repoDir, movedDir := clustertest.RepositoryDir(t), clustertest.RepositoryDir(t)
	r.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime(), "file://"+repoDir)
	// n2's bundle stays in the repository, and becomes outdated
	key, err := recoverybundle.ParseRecoveryKey(r.MustRun(t, "n2", "backup", "key"))
	clustertest.Must(t, err)

	r.Query(t, "n1", "CREATE TABLE orders AS SELECT generate_series(1, 100) AS id")
	r.MustRun(t, "n1", "backup", "point", "written")
	r.MustRun(t, "n1", "rotate", "passwords", "--yes")
	r.MustRun(t, "n1", "rotate", "ca", "--yes")
	ca := r.MustRun(t, "n1", "cert", "ca")
	r.MustRun(t, "n1", "config", "set", "--yes", "postgresql.work_mem=7MB")
	engine, repo := openRepository(t, key, program)
	clustertest.Must(t, testbed.Until(timeoutCtx(t, waitTimeout), "a bundle with the new setting", func() error {
		bundles, _, err := key.Bundles(t.Context(), engine, repo, nil)
		for _, b := range bundles {
			contents, err := recovery.OpenBundle(t.Context(), b.State, t.TempDir())
			if err != nil || contents.Settings.Postgres["work_mem"] == "7MB" {
				return err
			}
		}
		return fmt.Errorf("%d outdated bundles: %w", len(bundles), err)
	}))
	password := statsPassword(t, r, "n1")
	clustertest.Must(t, r.PowerOff("n1"))
	clustertest.Must(t, r.PowerOff("n2"))

	// Earlier versions of pgha stored the bundle in a backup's directory.
	legacy := filepath.Join(repoDir, key.ClusterID, "backup", pgbackrest.Stanza, "label")
	clustertest.Must(t, os.Mkdir(legacy, 0o755))
	clustertest.Must(t, os.WriteFile(filepath.Join(legacy, "file"), []byte("sealed"), 0o644))
	if data, err := engine.BackupFile(t.Context(), repo, "label", "file"); err != nil || string(data) != "sealed" {
		t.Errorf("a file in a backup's directory reads as %q, %v", data, err)
	}
	clustertest.Must(t, os.RemoveAll(legacy))

	restore := []string{"init", "--no-service", "--yes", "--memory", testbed.Memory, "--name", "m1", "--address", r.Addr("m1"),
		"--restore", key.String(), "--store", "file://" + movedDir}
	r.MustFail(t, "m1", restore, "has no backup of this cluster", key.ClusterID)
	clustertest.Must(t, os.Rename(filepath.Join(repoDir, key.ClusterID), filepath.Join(movedDir, key.ClusterID)))
	clustertest.BackdateRepository(t, movedDir)
	clustertest.Must(t, r.Start(timeoutCtx(t, waitTimeout), "m1", restore...))
	clustertest.Must(t, testbed.Until(timeoutCtx(t, waitTimeout), "the end of init", func() error {
		out, err := r.Output("m1")
		if !strings.Contains(string(out), "users and passwords are restored") || strings.Contains(string(out), "pgha user create") {
			return fmt.Errorf("init prints %s%s: %w", out, r.Stderr("m1"), err)
		}
		return nil
	}))
	r.CheckData(t, safety.WrongRestoredData, "m1", "SELECT count(*), current_setting('work_mem') FROM orders", "100|7MB")
	if r.MustRun(t, "m1", "cert", "ca") != ca || statsPassword(t, r, "m1") != password {
		safety.WrongRestoredData.Errorf(t, "the CA or the passwords are older than the last change")
	}
	s := r.AwaitStatus(t, "m1", "backups in the moved repository", func(s api.Status) bool {
		return s.Gate != nil && s.Backups != nil && s.Backups.Store == "file://"+movedDir && len(s.Backups.KeyToDo()) > 0
	})
	for _, f := range s.Gate.Failovers {
		if f.To == "m1" {
			t.Errorf("the restore is reported as a failover: %+v", f)
		}
	}
}

func statsPassword(t *testing.T, r testRig, name string) string {
	t.Helper()
	data, err := os.ReadFile(r.Host(name).Path("/var/lib/pgha/stats-password"))
	clustertest.Must(t, err)
	return string(data)
}

// openRepository reads a cluster's repository from outside its hosts.
func openRepository(t *testing.T, key recoverybundle.RecoveryKey, program string) (pgbackrest.Runner, int) {
	t.Helper()
	uid, gid, _, err := host.LookupUser("postgres")
	clustertest.Must(t, err)
	dir := filepath.Dir(program)
	engine, repo, err := key.OpenRepository(dir, dir, &syscall.Credential{Uid: uid, Gid: gid})
	clustertest.Must(t, err)
	engine.Program = program
	return engine, repo
}

// newestPgBackRest returns a script that runs the pgBackRest of Debian testing with that suite's C library.
// Debian unstable is a few days ahead, but its packages cannot always be installed.
func newestPgBackRest(t *testing.T) string {
	t.Helper()
	dir := clustertest.RepositoryDir(t) // PostgreSQL's user may have no access to the cache
	run := func(name string, args ...string) []byte {
		out, err := exec.CommandContext(t.Context(), name, args...).CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v: %s", name, err, out)
		}
		return out
	}
	run("cp", "--archive", filepath.Join(cache.DebianPackage(t, "testing", "pgbackrest", true), "usr"), dir)
	loaders, err := filepath.Glob(filepath.Join(dir, "usr/lib/*-linux-*/ld-linux*.so.*"))
	if len(loaders) == 0 {
		t.Fatalf("%s has no dynamic loader: %v", dir, err)
	}
	// pgBackRest starts its workers by argv[0], so that must name the script.
	script := fmt.Sprintf("#!/bin/sh\nexec '%s' --library-path '%s' --argv0 \"$0\" '%s' \"$@\"\n",
		loaders[0], filepath.Dir(loaders[0]), dir+pgbackrest.Program)
	program := filepath.Join(dir, "pgbackrest")
	clustertest.Must(t, os.WriteFile(program, []byte(script), 0o755))
	t.Logf("%s", run("/bin/sh", program, "version"))
	return program
}
