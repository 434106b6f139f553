//go:build full && extended

package backups

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// versionedRig has hosts with access to the versioned bucket "acme".
type versionedRig struct {
	*clustertest.Cluster
	s3 minioServer
}

func newVersionedRig(t *testing.T, hosts ...string) versionedRig {
	t.Helper()
	c := clustertest.NewEmpty(t, bin)
	clustertest.Must(t, c.AddHosts(timeoutCtx(t, waitTimeout), append(hosts, "s3")...))
	s3 := startMinIO(t, c.Host("s3"))
	s3.mc(t, "mb", "--with-versioning", "admin/acme")
	s3.mc(t, "admin", "user", "add", "admin", "node", minioSecret)
	s3.mc(t, "admin", "policy", "create", "admin", "node", s3.writeFile(t, "policy.json", documentedPolicy(t)))
	s3.mc(t, "admin", "policy", "attach", "admin", "node", "--user", "node")
	for _, host := range hosts {
		s3.serveOn(t, c.Host(host))
	}
	return versionedRig{c, s3}
}

// documentedPolicy returns the rights that the manual gives to a node.
func documentedPolicy(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../../../docs/guides/backups.md")
	clustertest.Must(t, err)
	_, rest, _ := strings.Cut(string(page), "```json")
	policy, _, _ := strings.Cut(rest, "```")
	return strings.ReplaceAll(policy, "BUCKET", "acme")
}

// storeTime returns a time that separates earlier from later changes of the storage. pgBackRest compares whole seconds.
func storeTime(t *testing.T) string {
	t.Helper()
	at := time.Now()
	clustertest.Must(t, testbed.Until(timeoutCtx(t, waitTimeout), "the next second", func() error {
		if time.Now().Unix() < at.Unix()+2 {
			return errors.New("it has not passed")
		}
		return nil
	}))
	return at.Add(time.Second).UTC().Format(time.RFC3339)
}

func (r versionedRig) initArgs(host, key string, flags ...string) []string {
	return append([]string{"init", "--no-service", "--yes", "--name", host, "--address", r.Addr(host), "--restore-file", key}, flags...)
}

func (r versionedRig) restoreRows(t *testing.T, host, key, rows string, flags ...string) {
	t.Helper()
	_, err := r.Restore(timeoutCtx(t, waitTimeout), host, key, flags...)
	t.Logf("%s", r.Stderr(host))
	clustertest.Must(t, err)
	r.CheckData(t, safety.WrongRestoredData, host, "SELECT count(*) FROM receipts", rows)
}

// upgradeOldPgBackRest expects a refusal on a system whose pgBackRest cannot read versions, and gives its hosts a newer one.
func (r versionedRig) upgradeOldPgBackRest(t *testing.T, key string, hosts ...string) {
	t.Helper()
	if (pgbackrest.Store{Kind: pgbackrest.S3}).CheckVersionsReadable(pgbackrest.InstalledRelease(t.Context())) == nil {
		return
	}
	program := newestPgBackRest(t)
	for _, host := range hosts {
		r.MustFail(t, host, r.initArgs(host, key, "--store-time", "1 s ago"), "install 2.54 or later")
		_, err := r.Host(host).Run(timeoutCtx(t, waitTimeout), "mount", "--bind", program, pgbackrest.Program)
		clustertest.Must(t, err)
	}
}

// TestDeletedBackups deletes every object of a repository with a node's key, and restores the cluster from the versions.
func TestDeletedBackups(t *testing.T) {
	r := newVersionedRig(t, "n1", "m1", "earlier", "later", "copied")
	created, err := r.Init(timeoutCtx(t, waitTimeout), "n1")
	clustertest.Must(t, err)
	r.MustRun(t, "n1", "psql", "-c", "CREATE DATABASE "+testbed.AppDatabase)
	r.MustRun(t, "n1", "backup", "on", "s3://acme/pg?region=us-east-1&style=path&endpoint="+minioEndpoint+"&ca="+r.s3.caFile(),
		"--yes", "--at", clustertest.DistantBackupTime(), "--key-file", r.s3.writeFile(t, "key", "node:"+minioSecret))
	key := r.RecoveryKeyFile(t, "n1")
	r.Query(t, "n1", "CREATE TABLE receipts AS SELECT generate_series(1, 100) AS id")
	hundredRows := storeTime(t)
	r.Query(t, "n1", "INSERT INTO receipts SELECT generate_series(101, 1000)")
	r.MustRun(t, "n1", "backup", "point", "written") // waits until the WAL is archived
	intact := storeTime(t)
	r.Query(t, "n1", "DELETE FROM receipts")
	r.MustRun(t, "n1", "backup", "point", "deleted")
	r.upgradeOldPgBackRest(t, key, "m1", "earlier", "later", "copied")
	r.MustFail(t, "m1", r.initArgs("m1", key, "--store-time", intact), "the cluster is not lost")
	clustertest.Must(t, r.PowerOff("n1"))

	repository := "node/acme/pg/" + created.ClusterID + "/"
	r.s3.mc(t, "rm", "--recursive", "--force", "node/acme")
	if left := r.s3.mc(t, "ls", "--recursive", "node/acme"); left != "" {
		t.Fatalf("the bucket still has %s", left)
	}
	r.MustFail(t, "m1", r.initArgs("m1", key), "has no backup", "add --store-time")
	for _, wrong := range []string{"1 h ago", storeTime(t)} {
		r.MustFail(t, "m1", r.initArgs("m1", key, "--store-time", wrong), "before the deletion")
	}
	r.s3.mc(t, "cp", r.s3.writeFile(t, "garbage", "overwritten"), repository+"backup/main/backup.info")
	r.MustFail(t, "m1", r.initArgs("m1", key), "add --store-time")
	versions := r.s3.mc(t, "ls", "--recursive", "--versions", repository)
	for _, args := range [][]string{{"rm", "--recursive", "--force", "--versions", repository}, {"version", "suspend", "node/acme"}} {
		if _, err := r.s3.run(t, "mc", args...); !strings.Contains(fmt.Sprint(err), "Access Denied") {
			t.Errorf("mc %s with a node's key: %v", args, err)
		}
	}

	start := time.Now()
	r.restoreRows(t, "m1", key, "1000", "--store-time", intact)
	r.AwaitStatus(t, "m1", "a full backup, and a request to save the new key", func(s api.Status) bool {
		return s.Backups != nil && s.Backups.LastFull != nil && s.Backups.LastFull.Started.After(start) &&
			s.Backups.From.After(start) && len(s.Backups.Gaps) == 0 && s.Conditions.Has(api.CodeRecoveryKeyUnsaved)
	})
	r.Query(t, "m1", "INSERT INTO receipts VALUES (1001)")
	r.MustRun(t, "m1", "backup", "point", "restored")
	r.restoreRows(t, "later", r.RecoveryKeyFile(t, "m1"), "1001", "--as", "later")
	clustertest.Must(t, r.PowerOff("m1", "later"))
	r.restoreRows(t, "earlier", key, "100", "--as", "earlier", "--store-time", intact, "--to", hundredRows)
	clustertest.Must(t, r.PowerOff("earlier"))
	if after := r.s3.mc(t, "ls", "--recursive", "--versions", repository); after != versions {
		t.Errorf("the old repository has changed from\n%s\nto\n%s", versions, after)
	}
	r.restoreFromLargeRepository(t, key, repository, intact)
}

// restoreFromLargeRepository follows the manual for a directory that has more versions than one listing returns.
func (r versionedRig) restoreFromLargeRepository(t *testing.T, key, repository, intact string) {
	t.Helper()
	for i := range 1000 {
		r.s3.writeFile(t, fmt.Sprint("many/", i), "x")
	}
	r.s3.mc(t, "mirror", filepath.Join(r.s3.dir, "many"), repository+"backup/main/")
	release, err := r.Host("copied").Run(timeoutCtx(t, waitTimeout), pgbackrest.Program, "version")
	clustertest.Must(t, err)
	if !strings.HasPrefix(release, "pgBackRest 2.5") { // 2.60 reads all pages of a listing
		r.restoreRows(t, "copied", key, "1000", "--as", "copied", "--store-time", intact)
		return
	}
	r.MustFail(t, "copied", r.initArgs("copied", key, "--store-time", intact), "more than 1,000 versions")
	dir := clustertest.RepositoryDir(t)
	_, err = r.s3.run(t, "rclone", "copy", "--s3-version-at", intact, "node:acme/pg", dir)
	clustertest.Must(t, err)
	_, err = r.Host("copied").Run(timeoutCtx(t, waitTimeout), "chown", "-R", "postgres:", dir)
	clustertest.Must(t, err)
	r.restoreRows(t, "copied", key, "1000", "--as", "copied", "--store", "file://"+dir)
}
