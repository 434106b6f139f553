//go:build full

package ordinary

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/lab/testbed"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/backup"
	"pgha/internal/ops/restore"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/clustertest"
	"pgha/tests/objectstore"
)

// backups tests a shared directory and object stores as backup destinations.
func backups(t *testing.T, c *clustertest.Cluster) {
	var store string
	var enabled bool
	c.Setup(t, func(t *testing.T) { store, enabled = filepath.Join(reachable(t), "store"), false })
	ensureEnabled := func(t *testing.T) {
		t.Helper()
		if enabled {
			return
		}
		createStore(t, c, store)
		c.MustRun(t, "n1", "backup", "on", "--yes", "--at", clustertest.DistantBackupTime(), "file://"+store)
		c.AwaitStatus(t, "n1", "the time of the next backup", func(s api.Status) bool { return s.Backups != nil && !s.Backups.Next.IsZero() })
		enabled = true
	}
	c.Scenario(t, "enable and lose the primary", func(t *testing.T) {
		enableAndLosePrimary(t, c, store)
		enabled = true
	})
	c.Scenario(t, "schedule", func(t *testing.T) {
		ensureEnabled(t)
		scheduled(t, c, store)
	})
	c.Step(t, "object stores", func(t *testing.T, w *testbed.Writer) {
		ensureEnabled(t)
		last := objectStores(t, c)
		c.RequireNoClientErrors(t, w)
		withoutStore(t, c, w, last)
	})
	c.Scenario(t, "disable", func(t *testing.T) {
		ensureEnabled(t)
		c.MustRun(t, "n2", "backup", "off", "--yes")
		c.AwaitStatus(t, "witness", "no backups", func(s api.Status) bool { return s.Backups != nil && !s.Backups.On })
		if _, err := os.Stat(store); err != nil {
			t.Errorf("the backups are gone: %v", err)
		}
	})
}

func createStore(t *testing.T, c *clustertest.Cluster, store string) {
	t.Helper()
	_, err := c.Host("n1").Run(clustertest.Within(t, clustertest.Timeout), "install", "--directory", "--owner=postgres", store)
	clustertest.Must(t, err)
}

// enableAndLosePrimary: backups go to a directory that all hosts see. The primary is lost with WAL that the
// store does not have: its successor brings it there, and nothing is missing.
func enableAndLosePrimary(t *testing.T, c *clustertest.Cluster, store string) {
	c.MustFail(t, "n1", []string{"backup", "now"}, "backups are off", "pgha backup on")
	c.MustFail(t, "n1", []string{"backup", "on", "--yes", "file://" + store}, "there is no directory "+store)
	c.MustFail(t, "n1", []string{"backup", "on", "--yes", store}, "stores are")
	createStore(t, c, store)
	// A cluster that an older pgha has made does not archive.
	c.MustRun(t, "n1", "config", "unset", "--yes", "--restart", "postgresql.archive_mode", "postgresql.archive_command")
	c.MustFail(t, "n1", []string{"backup", "on", "--yes", "file://" + store}, "archive_mode is off", "--restart")
	c.MustRun(t, "n1", "backup", "on", "--yes", "--restart", "--at", clustertest.DistantBackupTime(), "file://"+store)
	c.MustRun(t, "n1", "backup", "off", "--yes")
	err := testbed.Until(clustertest.Within(t, clustertest.Timeout), "n2 to hear that backups are off, and to plan anew", func() error {
		if plan := c.MustRun(t, "n2", "backup", "on", "--dry-run", "file://"+store); !strings.Contains(plan, "It is not restarted") {
			return fmt.Errorf("the plan: %s", plan)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}

	c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		t.Logf("%s", c.MustRun(t, "n2", "backup", "on", "--yes", "file://"+store))
		c.RequireNoClientErrors(t, w)
		c.MustRun(t, "n2", "backup", "on", "--yes", "file://"+store)
		c.MustFail(t, "n1", []string{"config", "set", "--yes", "postgresql.archive_command=cp %p /x"}, "pgha backup off")
	})

	c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		lost := c.AwaitHealthy(t).Leader
		as := func(owner string) {
			if _, err := c.Host(clustertest.OtherDataNode(lost)).Run(clustertest.Within(t, clustertest.Timeout), "chown", "--recursive", owner, store); err != nil {
				t.Fatal(err)
			}
		}
		as("root") // the store is away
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
		as("postgres")
		next := clustertest.OtherDataNode(lost)
		c.AwaitStatus(t, next, "WAL that is stored", func(s api.Status) bool { return s.Leader == next && s.Backups != nil && s.Backups.Waiting == 0 })
		whole(t, c, next)
		t.Logf("%s", c.MustRun(t, next, "backup", "now"))
		if err := c.PowerOn(clustertest.Within(t, clustertest.Timeout), lost); err != nil {
			t.Fatal(err)
		}
	})

	var list []api.Backup
	clustertest.Decode(t, c.MustRun(t, "n1", "backup", "list", "--json"), &list)
	// The first one is from before they were off.
	if len(list) != 3 || !list[0].Full || !list[1].Full || list[2].Full || list[2].Timeline <= list[1].Timeline {
		t.Errorf("the backups: %+v", list)
	}
	t.Logf("%s%s", c.MustRun(t, "n1", "backup"), c.MustRun(t, "n1", "backup", "list"))
}

// scheduled has a backup and a restore check begin by themselves. The primary is lost before
// the backup, and hands over after the check: each is made once.
func scheduled(t *testing.T, c *clustertest.Cluster, store string) {
	c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		s := c.AwaitHealthy(t)
		old, next, began := s.Leader, clustertest.OtherDataNode(s.Leader), time.Now()
		// They are later than the time that is set, by the same part of an hour each day.
		late := time.Duration(s.Backups.Next.Minute()) * time.Minute
		due := began.Add(90 * time.Second).Truncate(time.Minute)
		c.MustRun(t, old, "backup", "on", "--yes", "--at", due.Add(-late).Local().Format("15:04"), "file://"+store)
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
		// The primary looks at the store once more then, and in an hour again: that would undo
		// what follows.
		var done time.Time
		err := testbed.Until(clustertest.Within(t, clustertest.Timeout), "the schedule to be done with it", func() error {
			made := scheduledSince(t, c, next, began)["backup-now is done"]
			if len(made) == 0 {
				return errors.New("it is not")
			}
			done = made[len(made)-1]
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		s = c.AwaitStatus(t, next, "a look at the store after the backup", func(s api.Status) bool { return s.Backups.Looked.After(done) })

		// As if there had been backups for longer, and the last check was made a week ago.
		seen := *s.Backups
		seen.From, seen.Check, seen.Looked = began.Add(-2*time.Hour), nil, began // it was looked at later: this is no news
		put := func(key string, v any) {
			data, err := json.Marshal(v)
			if err != nil {
				t.Fatal(err)
			}
			if _, err := c.EtcdClient(t, next).Put(clustertest.Within(t, clustertest.Timeout), cluster.NewStore(nil, s.ClusterID).Prefix()+key, string(data)); err != nil {
				t.Fatal(err)
			}
		}
		put(restore.KeyCheck, api.RestoreCheck{Node: old, Started: began.AddDate(0, 0, -8)})
		put(backup.KeyStatus, seen)
		s = c.AwaitStatus(t, next, "the restore check that is due", func(s api.Status) bool { return s.Backups.Check != nil && s.Backups.Check.Started.After(began) })
		if s.Backups.Check.Problem != "" || s.Backups.Check.Size == 0 {
			t.Errorf("the restore check: %+v", s.Backups.Check)
		}

		c.AwaitHealthy(t)
		moved := time.Now()
		c.MustRun(t, next, "switchover", "--yes")
		c.AwaitStatus(t, old, "a look at the store by the next primary", func(s api.Status) bool { return s.Leader == old && s.Backups.Looked.After(moved) })
		if made := scheduledSince(t, c, old, began); len(made["backup-now is done"]) != 1 || len(made["backup-check is done"]) != 1 {
			t.Errorf("made by the schedule: %v", made)
		}
		t.Logf("%s", c.MustRun(t, old, "backup"))
	})
}

// scheduledSince gives what the schedule has done since a time, by the events that a node
// knows: when, by their text.
func scheduledSince(t *testing.T, c *clustertest.Cluster, host string, since time.Time) map[string][]time.Time {
	t.Helper()
	made := map[string][]time.Time{}
	for line := range strings.Lines(c.MustRun(t, host, "events", "--json", "--lines", "0")) {
		var e api.Event
		clustertest.Decode(t, line, &e)
		if strings.HasPrefix(e.Actor, "schedule@") && e.At.After(since) {
			made[e.Text] = append(made[e.Text], e.At)
		}
	}
	return made
}

// reachable makes a directory that PostgreSQL's user can get to, as those of a test are not.
func reachable(t *testing.T) string {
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

// withoutStore has the primary hand over while the store takes all and answers nothing:
// clients notice nothing, the former primary is a replica again as soon as ever, and no WAL
// is missing afterwards.
func withoutStore(t *testing.T, c *clustertest.Cluster, w *testbed.Writer, store *objectstore.Store) {
	// Who waits for the store waits longer than that. Who does not needs 15 s, and more on a
	// busy machine.
	const held = 90 * time.Second
	answer := store.Hang()
	defer answer()
	from := c.AwaitHealthy(t).Leader
	c.MustRun(t, from, "psql", "-c", "SELECT pg_switch_wal()")
	c.AwaitStatus(t, from, "WAL that waits", func(s api.Status) bool { return s.Backups.Waiting > 0 })
	begun := time.Now()
	c.MustRun(t, from, "switchover")
	t.Logf("handed over in %s", time.Since(begun).Round(time.Millisecond))
	c.AwaitCommit(t, w)
	c.AwaitHealthy(t)
	took := time.Since(begun)
	t.Logf("the former primary is a replica again after %s", took.Round(time.Millisecond))
	if took > held {
		t.Errorf("the former primary was no replica for %s", took)
	}
	begun = time.Now()
	c.MustFail(t, from, []string{"backup", "on", "--yes", c.AwaitHealthy(t).Backups.Store}, "does not answer")
	if took := time.Since(begun); took > held {
		t.Errorf("a store that does not answer was refused after %s", took)
	}
	answer()
	next := clustertest.OtherDataNode(from)
	c.AwaitStatus(t, next, "WAL that is stored", func(s api.Status) bool { return s.Leader == next && s.Backups.Waiting == 0 })
	whole(t, c, next)
}

// objectStores moves the backups to Azure's protocol, and on to S3's, which it returns. A
// store that refuses leaves everything as it was.
func objectStores(t *testing.T, c *clustertest.Cluster) (last *objectstore.Store) {
	dir := reachable(t)
	cert, ca := objectstore.SelfSignedCert(t)
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil { // pgBackRest runs as postgres
			t.Fatal(err)
		}
		return path
	}
	trust := "&style=path&ca=" + file("ca.pem", ca)
	for _, s := range []struct {
		kind               objectstore.Protocol
		base, store, key   string
		port               string
		refusal, inEnglish string
	}{
		{objectstore.Azure, "/acme/backups/", "azure://acme/backups/pg?endpoint=localhost:10000" + trust,
			"\ufeffAccountName=acme;AccountKey=a2V5;EndpointSuffix=example\r\n", "10000", "AuthorizationFailure", "firewall"},
		{objectstore.S3, "/acme/", "s3://acme/pg?region=here&endpoint=localhost:10001" + trust, "me:key", "10001", "NoSuchBucket", "the bucket does not exist"},
	} {
		o := objectstore.New(t, s.kind, s.base)
		last = o
		for _, host := range []string{"n1", "n2"} { // the same store is at localhost on both
			for _, addr := range []string{"127.0.0.1", "::1"} { // pgBackRest tries the first that the name has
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
		on := []string{"backup", "on", "--yes", "--key-file", file("key", s.key), s.store}
		o.FailWith(s.refusal)
		c.MustFail(t, "n1", on, s.inEnglish)
		o.FailWith("")
		if s.kind == objectstore.Azure { // only the end of a backup fails
			o.Override(http.MethodPut, "/backup.manifest", http.StatusForbidden)
			c.MustFail(t, "n1", on, "cannot make a backup", "settings are unchanged")
			o.Override("", "", 0)
		}
		if got := c.AwaitHealthy(t).Backups.Store; got != before {
			t.Errorf("after a refusal the backups go to %s", got)
		}
		t.Logf("%s", c.MustRun(t, "n1", on...))
		var list []api.Backup
		clustertest.Decode(t, c.MustRun(t, "n2", "backup", "list", "--json"), &list)
		if len(list) != 1 || !list[0].Full {
			t.Errorf("the backups in %s: %+v", s.store, list)
		}
	}
	return last
}

// whole checks that no WAL is missing in the store, as a node sees it.
func whole(t *testing.T, c *clustertest.Cluster, host string) {
	t.Helper()
	ctx := clustertest.Within(t, clustertest.Timeout)
	ask := func(ctx context.Context, args ...string) []byte {
		out, err := c.Host(host).RunAs(ctx, "postgres", pgbackrest.Program, append([]string{"--config=/var/lib/pgha/backup/pgbackrest.conf", "--stanza=" + pgbackrest.Stanza, "--log-level-console=off", "--log-level-stderr=warn"}, args...)...)
		if err != nil {
			t.Fatal(err)
		}
		return []byte(out)
	}
	info, err := pgbackrest.ParseInfo(ask(ctx, "info", "--output=json"))
	if err != nil || len(info.Backups) == 0 {
		t.Fatalf("the backups: %+v, %v", info, err)
	}
	// Before the last full one backups were off, and WAL was not kept.
	for len(info.Backups) > 1 && info.Backups[1].Full {
		info.Backups = info.Backups[1:]
	}
	dir := "archive/" + pgbackrest.Stanza + "/" + info.Backups[0].Archive
	archive, err := pgbackrest.ParseArchive(bytes.NewReader(ask(ctx, "repo-ls", "--repo=3", "--recurse", "--output=json", dir)))
	if err != nil {
		t.Fatal(err)
	}
	for timeline := range archive.Forks {
		if archive.Forks[timeline], err = pgbackrest.ParseHistory(ask(ctx, "repo-get", "--repo=3", fmt.Sprintf("%s/%08X.history", dir, timeline))); err != nil {
			t.Fatal(err)
		}
	}
	if len(archive.Forks) == 0 {
		t.Error("the history of the new timeline is not there")
	}
	if gaps := pgbackrest.FindGaps(archive, info.Backups, pgbackrest.DefaultSegmentSize); len(gaps) > 0 {
		t.Errorf("WAL is missing: %+v", gaps)
	}
	t.Logf("%d WAL files are in the store", len(archive.Segments))
}
