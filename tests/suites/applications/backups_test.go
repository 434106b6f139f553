//go:build full

package applications

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/restore/check"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/objectstore"
	"pgha/tests/kit/testbed"
)

// testBackupRepositories tests a shared directory and object stores as backup destinations.
func testBackupRepositories(t *testing.T, c *clustertest.Cluster) {
	var repoDir string
	var enabled bool
	c.Setup(t, func(t *testing.T) { repoDir, enabled = filepath.Join(publicTempDir(t), "store"), false })
	ensureEnabled := func(t *testing.T) {
		t.Helper()
		if enabled {
			return
		}
		createRepoDir(t, c, repoDir)
		c.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime(), "file://"+repoDir)
		c.AwaitStatus(t, "n1", "the time of the next backup",
			func(s api.Status) bool { return s.Backups != nil && !s.Backups.Next.IsZero() })
		enabled = true
	}
	c.Scenario(t, "enable and lose the primary", func(t *testing.T) {
		enableAndLosePrimary(t, c, repoDir)
		enabled = true
	})
	c.Scenario(t, "schedule", func(t *testing.T) {
		ensureEnabled(t)
		testBackupSchedule(t, c, repoDir)
	})
	c.Step(t, "object stores", func(t *testing.T, w *testbed.Writer) {
		ensureEnabled(t)
		last := testObjectStores(t, c)
		c.RequireNoClientErrors(t, w)
		testHungRepository(t, c, w, last)
	})
	c.Scenario(t, "disable", func(t *testing.T) {
		ensureEnabled(t)
		c.MustRun(t, "n2", "backup", "off", "--yes")
		c.AwaitStatus(t, "witness", "no backups", func(s api.Status) bool { return s.Backups != nil && !s.Backups.On })
		if _, err := os.Stat(repoDir); err != nil {
			t.Errorf("the backups are gone: %v", err)
		}
	})
}

func createRepoDir(t *testing.T, c *clustertest.Cluster, repoDir string) {
	t.Helper()
	_, err := c.Host("n1").Run(clustertest.Within(t, clustertest.Timeout), "install", "--directory", "--owner=postgres", repoDir)
	clustertest.Must(t, err)
}

// enableAndLosePrimary enables backups to a shared directory, then powers off the primary while it has unarchived WAL. The new
// primary must archive that WAL without gaps.
func enableAndLosePrimary(t *testing.T, c *clustertest.Cluster, repoDir string) {
	c.MustFail(t, "n1", []string{"backup", "now"}, "backups are off", "pgha backup on")
	c.MustFail(t, "n1", []string{"backup", "on", "--yes", "file://" + repoDir}, "there is no directory "+repoDir)
	c.MustFail(t, "n1", []string{"backup", "on", "--yes", repoDir}, "a repository URL is")
	createRepoDir(t, c, repoDir)
	// A cluster created by an older pgha has archiving disabled.
	c.MustRun(t, "n1", "config", "unset", "--yes", "--restart", "postgresql.archive_mode", "postgresql.archive_command")
	c.MustFail(t, "n1", []string{"backup", "on", "--yes", "file://" + repoDir}, "archive_mode is off", "--restart")
	c.MustRun(t, "n1", "backup", "on", "--yes", "--restart", "--at", clustertest.DistantBackupTime(), "file://"+repoDir)
	c.MustRun(t, "n1", "backup", "off", "--yes")
	err := testbed.Until(clustertest.Within(t, clustertest.Timeout), "n2 to hear that backups are off, and to plan anew", func() error {
		if plan := c.MustRun(t, "n2", "backup", "on", "--dry-run", "file://"+repoDir); !strings.Contains(plan, "It is not restarted") {
			return fmt.Errorf("the plan: %s", plan)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		t.Logf("%s", c.MustRun(t, "n2", "backup", "on", "--yes", "file://"+repoDir))
		c.RequireNoClientErrors(t, w)
		c.MustRun(t, "n2", "backup", "on", "--yes", "file://"+repoDir)
		c.MustFail(t, "n1", []string{"config", "set", "--yes", "postgresql.archive_command=cp %p /x"}, "pgha backup off")
	})

	c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		lost := c.AwaitHealthy(t).Leader
		chownRepo := func(owner string) {
			if _, err := c.Host(clustertest.OtherDataNode(lost)).Run(clustertest.Within(t, clustertest.Timeout),
				"chown", "--recursive", owner, repoDir); err != nil {
				t.Fatal(err)
			}
		}
		chownRepo("root") // makes the repository inaccessible
		for range 3 {
			c.MustRun(t, lost, "psql", "-c", "SELECT pg_switch_wal()")
			c.AwaitCommit(t, w)
		}
		s := c.AwaitStatus(t, lost, "WAL that waits", func(s api.Status) bool { return s.Backups != nil && s.Backups.Waiting >= 3 })
		t.Logf("%d WAL files wait", s.Backups.Waiting)
		if err := c.PowerOff(lost); err != nil {
			t.Fatal(err)
		}
		c.AwaitCommit(t, w)
		chownRepo("postgres")
		next := clustertest.OtherDataNode(lost)
		c.AwaitStatus(t, next, "WAL that is stored",
			func(s api.Status) bool { return s.Leader == next && s.Backups != nil && s.Backups.Waiting == 0 })
		checkArchiveComplete(t, c, next)
		t.Logf("%s", c.MustRun(t, next, "backup", "now"))
		if err := c.PowerOn(clustertest.Within(t, clustertest.Timeout), lost); err != nil {
			t.Fatal(err)
		}
	})

	var list []api.Backup
	clustertest.Decode(t, c.MustRun(t, "n1", "backup", "list", "--json"), &list)
	// The first backup predates pgha backup off.
	if len(list) != 3 || !list[0].Full || !list[1].Full || list[2].Full || list[2].Timeline <= list[1].Timeline {
		t.Errorf("the backups: %+v", list)
	}
	t.Logf("%s%s", c.MustRun(t, "n1", "backup"), c.MustRun(t, "n1", "backup", "list"))
}

// testBackupSchedule checks that a scheduled backup and a scheduled restore check each run exactly once, despite a failover
// before the backup and a switchover after the check.
func testBackupSchedule(t *testing.T, c *clustertest.Cluster, repoDir string) {
	c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		s := c.AwaitHealthy(t)
		old, next, start := s.Leader, clustertest.OtherDataNode(s.Leader), time.Now()
		// Backups start at a fixed offset of under an hour after the configured time.
		offset := time.Duration(s.Backups.Next.Minute()) * time.Minute
		due := start.Add(90 * time.Second).Truncate(time.Minute)
		c.MustRun(t, old, "backup", "on", "--yes", "--at", due.Add(-offset).Local().Format("15:04"), "file://"+repoDir)
		if err := c.PowerOff(old); err != nil {
			t.Fatal(err)
		}
		c.AwaitCommit(t, w)
		if err := c.PowerOn(clustertest.Within(t, clustertest.Timeout), old); err != nil {
			t.Fatal(err)
		}
		c.AwaitStatus(t, next, "the backup that is due", func(s api.Status) bool {
			return s.Leader == next && s.Backups.Last.Started.After(due.Add(-time.Second)) && s.Backups.Next.After(due.Add(time.Hour))
		})
		clustertest.AwaitTrue(t, "the end of the scheduled backup", func() bool {
			return len(scheduledEventsSince(t, c, next, start)["backup-now is done"]) > 0
		})
		s = awaitScheduledCheck(t, c, next, start)
		if s.Backups.Check.Problem != "" || s.Backups.Check.Size == 0 {
			t.Errorf("the restore check: %+v", s.Backups.Check)
		}

		c.AwaitHealthy(t)
		switchoverAt := time.Now()
		c.MustRun(t, next, "switchover", "--yes")
		c.AwaitStatus(t, old, "a look at the store by the next primary",
			func(s api.Status) bool { return s.Leader == old && s.Backups.Looked.After(switchoverAt) })
		if events := scheduledEventsSince(t, c, old, start); len(events["backup-now is done"]) != 1 ||
			len(events["backup-check is done"]) != 1 {
			t.Errorf("made by the schedule: %v", events)
		}
		t.Logf("%s", c.MustRun(t, old, "backup"))
	})
}

// awaitScheduledCheck pretends that the backups are two hours old and that the last restore check is over a week old. It then waits for
// the result of a check that has started after since.
func awaitScheduledCheck(t *testing.T, c *clustertest.Cluster, primary string, since time.Time) api.Status {
	t.Helper()
	etcd := c.EtcdClient(t, primary)
	prefix := cluster.NewStore(nil, c.AwaitHealthy(t).ClusterID).Prefix()
	put := func(key string, v any) {
		data, err := json.Marshal(v)
		clustertest.Must(t, err)
		_, err = etcd.Put(clustertest.Within(t, clustertest.Timeout), prefix+key, string(data))
		clustertest.Must(t, err)
	}
	put(check.Key, api.RestoreCheck{Node: primary, Started: since.AddDate(0, 0, -8)})
	pretendedFrom := since.Add(-2 * time.Hour)
	return c.AwaitStatus(t, primary, "the restore check that is due", func(s api.Status) bool {
		if s.Backups.Check != nil && s.Backups.Check.Started.After(since) {
			return true
		}
		// The primary scans the repository when it finds a status that it has not written, and so restores the true age each time.
		if s.Backups.From.After(pretendedFrom) {
			pretended := *s.Backups
			pretended.From, pretended.Check = pretendedFrom, nil
			put(settings.KeyStatus, pretended)
		}
		return false
	})
}

// scheduledEventsSince returns the times of the scheduler's events on host, keyed by event text.
func scheduledEventsSince(t *testing.T, c *clustertest.Cluster, host string, since time.Time) map[string][]time.Time {
	t.Helper()
	events := map[string][]time.Time{}
	for line := range strings.Lines(c.MustRun(t, host, "events", "--json", "--lines", "0")) {
		var e api.Event
		clustertest.Decode(t, line, &e)
		if strings.HasPrefix(e.Actor, "schedule@") && e.At.After(since) {
			events[e.Text] = append(events[e.Text], e.At)
		}
	}
	return events
}

// publicTempDir creates a temporary directory that, unlike t.TempDir, the postgres user can access.
func publicTempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "pghastore")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	if err := os.Chmod(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	return dir
}

// testHungRepository switches over while the repository accepts requests but never responds. Writes must continue, the old
// primary must become a replica without extra delay, and no WAL may be missing afterwards.
func testHungRepository(t *testing.T, c *clustertest.Cluster, w *testbed.Writer, store *objectstore.Store) {
	// Blocking on the repository takes longer than this. The normal case takes 15 s, or more on a busy machine.
	const maxDuration = 90 * time.Second
	resume := store.Hang()
	defer resume()
	from := c.AwaitHealthy(t).Leader
	c.MustRun(t, from, "psql", "-c", "SELECT pg_switch_wal()")
	c.AwaitStatus(t, from, "WAL that waits", func(s api.Status) bool { return s.Backups.Waiting > 0 })
	start := time.Now()
	c.MustRun(t, from, "switchover")
	t.Logf("handed over in %s", time.Since(start).Round(time.Millisecond))
	c.AwaitCommit(t, w)
	c.AwaitHealthy(t)
	elapsed := time.Since(start)
	t.Logf("the former primary is a replica again after %s", elapsed.Round(time.Millisecond))
	if elapsed > maxDuration {
		t.Errorf("the former primary was no replica for %s", elapsed)
	}
	start = time.Now()
	c.MustFail(t, from, []string{"backup", "on", "--yes", c.AwaitHealthy(t).Backups.Store}, "does not answer")
	if elapsed := time.Since(start); elapsed > maxDuration {
		t.Errorf("a store that does not answer was refused after %s", elapsed)
	}
	resume()
	next := clustertest.OtherDataNode(from)
	c.AwaitStatus(t, next, "WAL that is stored", func(s api.Status) bool { return s.Leader == next && s.Backups.Waiting == 0 })
	checkArchiveComplete(t, c, next)
}

// testObjectStores moves the backups to an Azure mock and then to an S3 mock, which it returns. A repository that rejects
// requests must leave the settings unchanged.
func testObjectStores(t *testing.T, c *clustertest.Cluster) (last *objectstore.Store) {
	dir := publicTempDir(t)
	cert, ca := objectstore.SelfSignedCert(t)
	writeFile := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil { // pgBackRest runs as postgres
			t.Fatal(err)
		}
		return path
	}
	trust := "&style=path&ca=" + writeFile("ca.pem", ca)
	for _, s := range []struct {
		kind                   objectstore.Protocol
		base, store, key       string
		port                   string
		errorCode, wantMessage string
	}{
		{objectstore.Azure, "/acme/backups/", "azure://acme/backups/pg?endpoint=localhost:10000" + trust,
			"\ufeffAccountName=acme;AccountKey=a2V5;EndpointSuffix=example\r\n", "10000", "AuthorizationFailure", "firewall"},
		{objectstore.S3, "/acme/", "s3://acme/pg?region=here&endpoint=localhost:10001" + trust,
			"me:key", "10001", "NoSuchBucket", "the bucket does not exist"},
	} {
		o := objectstore.New(t, s.kind, s.base)
		last = o
		for _, host := range []string{"n1", "n2"} { // the same store is at localhost on both
			for _, addr := range []string{"127.0.0.1", "::1"} { // pgBackRest tries only the first resolved address
				var l net.Listener
				err := c.Host(host).InNetwork(func() (err error) {
					l, err = (&net.ListenConfig{}).Listen(t.Context(), "tcp", net.JoinHostPort(addr, s.port))
					return err
				})
				if err != nil {
					t.Fatal(err)
				}
				o.Serve(l, cert)
			}
		}
		before := c.AwaitHealthy(t).Backups.Store
		enableArgs := []string{"backup", "on", "--yes", "--key-file", writeFile("key", s.key), s.store}
		o.FailWith(s.errorCode)
		c.MustFail(t, "n1", enableArgs, s.wantMessage)
		o.FailWith("")
		if s.kind == objectstore.Azure { // only the end of a backup fails
			o.Override(http.MethodPut, "/backup.manifest", http.StatusForbidden)
			c.MustFail(t, "n1", enableArgs, "cannot make a backup", "settings are unchanged")
			o.Override("", "", 0)
		}
		if got := c.AwaitHealthy(t).Backups.Store; got != before {
			t.Errorf("after a refusal the backups go to %s", got)
		}
		t.Logf("%s", c.MustRun(t, "n1", enableArgs...))
		var list []api.Backup
		clustertest.Decode(t, c.MustRun(t, "n2", "backup", "list", "--json"), &list)
		if len(list) != 1 || !list[0].Full {
			t.Errorf("the backups in %s: %+v", s.store, list)
		}
	}
	return last
}

// checkArchiveComplete checks from host that the WAL archive has no gaps.
func checkArchiveComplete(t *testing.T, c *clustertest.Cluster, host string) {
	t.Helper()
	ctx := clustertest.Within(t, clustertest.Timeout)
	runPgBackRest := func(ctx context.Context, args ...string) []byte {
		out, err := c.Host(host).RunAs(ctx, "postgres", pgbackrest.Program,
			append([]string{"--config=/var/lib/pgha/backup/pgbackrest.conf", "--stanza=" + pgbackrest.Stanza,
				"--log-level-console=off", "--log-level-stderr=warn"}, args...)...)
		if err != nil {
			t.Fatal(err)
		}
		return []byte(out)
	}
	info, err := pgbackrest.ParseInfo(runPgBackRest(ctx, "info", "--output=json"))
	if err != nil || len(info.Backups) == 0 {
		t.Fatalf("the backups: %+v, %v", info, err)
	}
	// Backups were disabled before the last full backup, so that WAL was not archived.
	for len(info.Backups) > 1 && info.Backups[1].Full {
		info.Backups = info.Backups[1:]
	}
	dir := "archive/" + pgbackrest.Stanza + "/" + info.Backups[0].Archive
	archive, err := pgbackrest.ParseArchive(bytes.NewReader(runPgBackRest(ctx, "repo-ls", "--repo=3", "--recurse", "--output=json", dir)))
	if err != nil {
		t.Fatal(err)
	}
	for timeline := range archive.Forks {
		if archive.Forks[timeline], err = wal.ParseFork(runPgBackRest(ctx,
			"repo-get", "--repo=3", fmt.Sprintf("%s/%08X.history", dir, timeline))); err != nil {
			t.Fatal(err)
		}
	}
	if len(archive.Forks) == 0 {
		t.Error("the history of the new timeline is not there")
	}
	if gaps := pgbackrest.FindGaps(archive, info.Backups, wal.DefaultSegmentSize); len(gaps) > 0 {
		t.Errorf("WAL is missing: %+v", gaps)
	}
	t.Logf("%d WAL files are in the store", len(archive.Segments))
}
