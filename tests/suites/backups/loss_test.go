//go:build full

package backups

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// TestTotalLoss loses all hosts of a cluster and restores it on new hosts with the recovery key. The application must be able to
// connect with its existing CA, user and password.
func TestTotalLoss(t *testing.T) {
	r := testRig{Cluster: clustertest.NewEmpty(t, bin)}
	clustertest.Must(t, r.AddHosts(timeoutCtx(t, waitTimeout), "n1", "n2", "m1", "m2"))
	r.Settings = clustertest.FixtureSettings()
	initResult, err := r.Init(timeoutCtx(t, waitTimeout), "n1")
	clustertest.Must(t, err)
	_, err = r.Join(timeoutCtx(t, waitTimeout), "n2", initResult.Data.Token)
	clustertest.Must(t, err)
	clustertest.Must(t, r.CreateApp(timeoutCtx(t, waitTimeout), "n1"))
	fixture := clustertest.LoadFixture(t, r.Bed, bin)
	r.MustFail(t, "n1", []string{"backup", "key"}, "backups are off")
	repoDir := clustertest.RepositoryDir(t)
	r.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime(), "file://"+repoDir)
	r.MustRun(t, "n1", "config", "set", "--yes", "postgresql.work_mem=7MB")
	const tablespaceDir = "/var/lib/pgha/fast"
	createTablespaceDir := func(host string) {
		t.Helper()
		_, err := r.Host(host).Run(timeoutCtx(t, waitTimeout),
			"install", "--directory", "--owner=postgres", "--group=postgres", "--mode=700", tablespaceDir)
		clustertest.Must(t, err)
	}
	createTablespaceDir("n1")
	createTablespaceDir("n2")
	r.MustRun(t, "n1", "psql", "-c", "CREATE TABLESPACE fast LOCATION '"+tablespaceDir+"'")
	r.MustRun(t, "n1", "psql", "-d", testbed.AppDatabase, "-c",
		"CREATE TABLE parcels TABLESPACE fast AS SELECT generate_series(1, 1000) AS id")
	r.MustRun(t, "n1", "backup", "now")
	if s := r.AwaitCondition(t, "n1", api.CodeRecoveryKeyUnsaved); s.Backups.LastFull == nil {
		t.Errorf("the backups: %+v", s.Backups)
	}
	key := r.RecoveryKeyFile(t, "n2")
	r.AwaitStatus(t, "n1", "no more question for the key", func(s api.Status) bool { return !s.Conditions.Has(api.CodeRecoveryKeyUnsaved) })

	old := r.Session(t, "n1", config.Default().Ports.ReadWrite)
	ca := old.Config().TLSConfig.RootCAs
	_, err = old.Exec(t.Context(), "INSERT INTO t SELECT generate_series(1, 1000)")
	clustertest.Must(t, err)
	clustertest.Must(t, old.Close(t.Context()))
	r.MustRun(t, "n1", "backup", "point", "written") // waits until the WAL is archived
	r.MustFail(t, "m1", []string{"init", "--no-service", "--yes", "--name", "m1", "--address", r.Addr("m1"), "--restore-file", key},
		"the tablespace in "+tablespaceDir+" has no directory")
	createTablespaceDir("m1")
	createTablespaceDir("m2")
	r.MustFail(t, "m1", []string{"init", "--no-service", "--yes", "--name", "m1", "--address", r.Addr("m1"), "--restore-file", key},
		"the cluster is not lost", "n1 answers")

	clustertest.Must(t, r.PowerOff("n1"))
	clustertest.Must(t, r.PowerOff("n2"))
	clustertest.BackdateRepository(t, repoDir)
	// Kill the first attempt midway.
	clustertest.Must(t, r.Start(timeoutCtx(t, waitTimeout), "m1", "init", "--no-service", "--yes", "--memory", testbed.Memory,
		"--name", "m1", "--address", r.Addr("m1"), "--restore-file", key))
	clustertest.Must(t, testbed.Until(timeoutCtx(t, waitTimeout), "the copy to begin", func() error {
		if _, err := os.Stat(r.Host("m1").Path(clustertest.DataDir + "/base")); err != nil {
			return fmt.Errorf("%w; it says %s", err, r.Stderr("m1"))
		}
		return nil
	}))
	clustertest.Must(t, r.Kill("m1"))
	r.MustFail(t, "m1", []string{"status"}, "was interrupted", "its process was killed", "repeat the command")
	r.MustFail(t, "m1", []string{"init", "--no-service", "--yes", "--name", "m1", "--address", r.Addr("m1")},
		"pgha init --restore was interrupted")
	start := time.Now()
	restored, err := r.Restore(timeoutCtx(t, waitTimeout), "m1", key)
	t.Logf("%s", r.Stderr("m1"))
	clustertest.Must(t, err)
	t.Logf("the cluster is back after %s", time.Since(start).Round(time.Second))
	if restored.ClusterID != initResult.ClusterID {
		t.Errorf("the cluster was %s, and is %s", initResult.ClusterID, restored.ClusterID)
	}
	for _, want := range []string{`found cluster "main"`, "n1 (" + r.Addr("n1") + ")", ", PostgreSQL ", "its last commit was at"} {
		if !strings.Contains(r.Stderr("m1"), want) {
			t.Errorf("it does not say %q", want)
		}
	}

	c, err := testbed.AppConfig(r.Lab, ca, r.Addr("m1"), config.Default().Ports.ReadWrite)
	clustertest.Must(t, err)
	conn, err := pgx.ConnectConfig(timeoutCtx(t, waitTimeout), c)
	clustertest.Must(t, err)
	var rows int
	var setting string
	clustertest.Must(t, conn.QueryRow(t.Context(), "SELECT count(*), current_setting('work_mem') FROM t").Scan(&rows, &setting))
	r.CheckData(t, safety.WrongRestoredData, "m1", "SELECT count(*) FROM parcels", "1000")
	fixture.Check(t, safety.WrongRestoredData, "m1")
	if rows != 1000 || setting != "7MB" {
		safety.WrongRestoredData.Errorf(t, "there are %d rows, and work_mem is %s", rows, setting)
	}
	_, err = conn.Exec(t.Context(), "INSERT INTO t VALUES (1001)")
	clustertest.Must(t, err)
	clustertest.Must(t, conn.Close(t.Context()))

	r.joinWithLostTerminal(t, "m2", restored.Data.Token)
	r.AwaitStatus(t, "m1", "a full backup by itself", func(s api.Status) bool {
		return s.Backups != nil && s.Backups.LastFull != nil && s.Backups.LastFull.Started.After(start)
	})
	// The new backups must be restorable too.
	var check api.RestoreCheck
	clustertest.Decode(t, r.MustRun(t, "m2", "backup", "check", "--now", "--json"), &check)
	if check.Problem != "" || check.Newest.Before(start) {
		t.Errorf("the backups after that: %+v", check)
	}
	s, err := r.Status(timeoutCtx(t, waitTimeout), "m2")
	clustertest.Must(t, err)
	if s.Generation != 2 || len(s.Members) != 2 || s.Backups == nil || !s.Backups.On {
		t.Errorf("the cluster is %+v with the backups %+v", testbed.FormatMembers(s), s.Backups)
	}
	// A lost host boots. It can learn of its replacement only from the repository.
	clustertest.Must(t, r.PowerOn(timeoutCtx(t, waitTimeout), "n1"))
	r.AwaitCondition(t, "n1", api.CodeGenerationReplaced)
}

// TestClone clones a running cluster from its backups. The clone must be independent from the start.
func TestClone(t *testing.T) {
	r := sharedRig(t)
	defer r.EnableBackups(t)()
	key := r.RecoveryKeyFile(t, "n1")
	r.MustFail(t, "witness", []string{"backup", "key"}, "a witness has no key to the repository: run it on n1 or n2")
	clustertest.Must(t, r.AddHosts(timeoutCtx(t, waitTimeout), "copy"))
	r.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		r.Query(t, "n1", "CREATE SUBSCRIPTION feed CONNECTION 'host=nowhere' PUBLICATION p WITH (connect = false); CREATE TABLE copied AS SELECT generate_series(1, 100) AS id")
		target := r.RestoreTarget(t, "n1")
		r.Query(t, "n1", "DROP TABLE copied; ALTER SUBSCRIPTION feed SET (slot_name = NONE); DROP SUBSCRIPTION feed")
		r.MustRun(t, "n1", "backup", "point", "dropped") // waits until the WAL is archived
		clone := r.restoreWithLostTerminal(t, "copy", key, "--as", "staging", "--to", target)
		s := r.AwaitHealthy(t)
		if clone.Cluster != "staging" || clone.ClusterID == s.ClusterID {
			t.Errorf("the copy is cluster %s (%s)", clone.Cluster, clone.ClusterID)
		}
		r.CheckData(t, safety.WrongRestoredData, "copy",
			"SELECT count(*), current_setting('archive_command'), (SELECT count(*) FROM pg_subscription WHERE subenabled OR subslotname IS NOT NULL) FROM copied", "100|/bin/true|0")
		r.Query(t, "copy", "INSERT INTO copied VALUES (101)")
		if s, err := r.Status(timeoutCtx(t, waitTimeout), "copy"); err != nil || len(s.Members) != 1 || s.Backups != nil && s.Backups.On {
			t.Errorf("the copy is %+v, %v", s, err)
		}
		r.RequireNoClientErrors(t, w)
	})
	clustertest.Must(t, r.PowerOff("copy"))
}
