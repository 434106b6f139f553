//go:build full && extended

package backups

import (
	"crypto/tls"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/azure"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/objectstore"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

const firstIdentity, secondIdentity = "11111111-1111-1111-1111-111111111111", "22222222-2222-2222-2222-222222222222"

// azureRig is a cluster whose hosts have stand-ins for Blob Storage and the metadata service on their loopback interfaces.
type azureRig struct {
	*clustertest.Cluster
	store *objectstore.Store
	cert  tls.Certificate
	url   string
}

func newAzureRig(t *testing.T, hosts ...string) azureRig {
	t.Helper()
	cert, ca := objectstore.SelfSignedCert(t)
	caFile := filepath.Join(clustertest.RepositoryDir(t), "ca.pem")
	clustertest.Must(t, os.WriteFile(caFile, []byte(ca), 0o644))
	r := azureRig{clustertest.NewEmpty(t, bin), objectstore.New(t, objectstore.Azure, "/acme/backups/"), cert,
		"azure://acme/backups?endpoint=localhost:10000&style=path&ca=" + caFile}
	clustertest.Must(t, r.AddHosts(timeoutCtx(t, waitTimeout), hosts...))
	return r
}

// serveAzure starts the stand-ins on a host that has just booted, and points pgha at them.
func (r azureRig) serveAzure(t *testing.T, host string, identities ...string) *objectstore.Metadata {
	t.Helper()
	listen := func(address string) (l net.Listener) {
		clustertest.Must(t, r.Host(host).InNetwork(func() (err error) {
			l, err = (&net.ListenConfig{}).Listen(t.Context(), "tcp", address)
			return err
		}))
		return l
	}
	r.store.Serve(listen("127.0.0.1:10000"), r.cert)
	r.store.Serve(listen("[::1]:10000"), r.cert)
	m := objectstore.ServeMetadata(t, listen("127.0.0.1:10080"))
	m.Assign(identities...)
	dir := r.Host(host).Path("/etc/pgha")
	clustertest.Must(t, os.MkdirAll(dir, 0o755))
	clustertest.Must(t, os.WriteFile(filepath.Join(dir, azure.EndpointFile), []byte(m.URL), 0o644))
	clustertest.Must(t, r.Host(host).Sync())
	return m
}

func (r azureRig) backupOn(flags ...string) []string {
	return append([]string{"backup", "on", r.url, "--yes", "--at", clustertest.DistantBackupTime()}, flags...)
}

// awaitStoredKey waits until the host's recovery key, and thus the settings in etcd, hold this access key.
func (r azureRig) awaitStoredKey(t *testing.T, host string, want pgbackrest.Key) {
	t.Helper()
	r.AwaitStatus(t, host, "the expected access key", func(api.Status) bool {
		text, _ := r.Pgha(timeoutCtx(t, waitTimeout), host, "backup", "key") // fails while the node's settings are outdated
		key, err := recoverybundle.ParseRecoveryKey(text)
		return err == nil && key.Secrets.Key == want
	})
}

// TestManagedIdentity moves a repository from a key to an identity, interrupts the renewal, loses the cluster, restores it on
// VMs with another identity, and returns to the key.
func TestManagedIdentity(t *testing.T) {
	r := newAzureRig(t, "n1", "m1", "m2")
	metadata := r.serveAzure(t, "n1")
	_, err := r.Init(timeoutCtx(t, waitTimeout), "n1")
	clustertest.Must(t, err)
	r.MustRun(t, "n1", "psql", "-c", "CREATE DATABASE "+testbed.AppDatabase)
	accountKey := filepath.Join(t.TempDir(), "key")
	clustertest.Must(t, os.WriteFile(accountKey, []byte("a2V5"), 0o600))
	r.MustRun(t, "n1", r.backupOn("--key-file", accountKey)...)

	useIdentity := r.backupOn("--identity", "--client-id", firstIdentity)
	r.MustFail(t, "n1", r.backupOn("--identity"), "n1: this VM has no managed identity")
	metadata.Assign(firstIdentity)
	r.store.Grant(firstIdentity, objectstore.Role{ReadOnly: true})
	r.MustFail(t, "n1", useIdentity, "Storage Blob Data Contributor")
	r.awaitStoredKey(t, "n1", pgbackrest.Key{Secret: "a2V5"})
	r.store.Grant(firstIdentity, objectstore.Role{})
	r.MustRun(t, "n1", useIdentity...)
	r.awaitStoredKey(t, "n1", pgbackrest.IdentityKey(firstIdentity))

	t.Log("reboot without the metadata service")
	clustertest.Must(t, r.PowerOff("n1"))
	clustertest.Must(t, r.Host("n1").PowerOn(timeoutCtx(t, waitTimeout)))
	metadata = r.serveAzure(t, "n1", firstIdentity)
	metadata.SetUnavailable(true)
	clustertest.Must(t, r.Run(timeoutCtx(t, waitTimeout), "n1"))
	clustertest.Must(t, testbed.Until(timeoutCtx(t, waitTimeout), "archived WAL", func() error {
		_, err := r.Pgha(timeoutCtx(t, waitTimeout), "n1", "backup", "point", "rebooted")
		return err
	}))
	recoveryKey := r.RecoveryKeyFile(t, "n1")

	t.Log("let the SAS expire")
	metadata.SetUnavailable(false)
	r.store.Grant(firstIdentity, objectstore.Role{KeyLifetime: 20 * time.Second})
	r.MustRun(t, "n1", useIdentity...)
	metadata.SetUnavailable(true)
	r.AwaitStatus(t, "n1", "an expired SAS", func(s api.Status) bool {
		return strings.Contains(strings.Join(s.Conditions.With(api.CodeBackupIdentity).Lines(), ""), "no valid SAS")
	})
	r.MustFail(t, "n1", []string{"backup", "list"}, "has expired")
	r.Query(t, "n1", "CREATE TABLE receipts AS SELECT generate_series(1, 100) AS id")
	r.store.Grant(firstIdentity, objectstore.Role{})
	metadata.SetUnavailable(false)
	r.AwaitStatus(t, "n1", "a new SAS", func(s api.Status) bool { return !s.Conditions.Has(api.CodeBackupIdentity) })
	r.MustRun(t, "n1", "backup", "point", "renewed") // waits until the WAL is archived
	if log := r.Stderr("n1"); strings.Contains(log, objectstore.TokenPrefix) || signatureRE.MatchString(log) {
		t.Errorf("the log has a token or a signature:\n%s", log)
	}

	clustertest.Must(t, r.PowerOff("n1"))
	r.recoverWithSecondIdentity(t, recoveryKey)
	r.MustRun(t, "m1", r.backupOn("--key-file", accountKey)...)
	r.awaitStoredKey(t, "m1", pgbackrest.Key{Secret: "a2V5"})
	r.AwaitStatus(t, "m2", "the deletion of the SAS", func(api.Status) bool {
		_, err := os.Stat(r.Host("m2").Path("/var/lib/pgha/backup/sas.json"))
		return os.IsNotExist(err)
	})
}

var signatureRE = regexp.MustCompile(`sig=[\w%]{20}`)

// recoverWithSecondIdentity restores the cluster on m1 and adds the replica m2, both with the newest pgBackRest.
func (r azureRig) recoverWithSecondIdentity(t *testing.T, recoveryKey string) {
	t.Helper()
	program := newestPgBackRest(t)
	for _, host := range []string{"m1", "m2"} {
		r.serveAzure(t, host, secondIdentity)
		_, err := r.Host(host).Run(timeoutCtx(t, waitTimeout), "mount", "--bind", program, pgbackrest.Program)
		clustertest.Must(t, err)
	}
	r.store.Grant(secondIdentity, objectstore.Role{})
	r.MustFail(t, "m1", []string{"init", "--no-service", "--yes", "--name", "m1", "--address", r.Addr("m1"), "--restore-file", recoveryKey},
		firstIdentity, "--client-id")
	start := time.Now()
	r.store.SetModified(start.Add(-time.Hour)) // the restore need not wait to rule out a writer
	restored, err := r.Restore(timeoutCtx(t, waitTimeout), "m1", recoveryKey, "--identity", "--client-id", secondIdentity)
	clustertest.Must(t, err)
	r.CheckData(t, safety.WrongRestoredData, "m1", "SELECT count(*) FROM receipts", "100")
	r.MustJoin(t, "m2", restored.Data.Token)
	r.AwaitStatus(t, "m1", "a scheduled full backup", func(s api.Status) bool {
		return s.Backups != nil && s.Backups.LastFull != nil && s.Backups.LastFull.Started.After(start)
	})
	r.awaitStoredKey(t, "m2", pgbackrest.IdentityKey(secondIdentity))
	var check api.RestoreCheck
	clustertest.Decode(t, r.MustRun(t, "m2", "backup", "check", "--now", "--json"), &check)
	if check.Problem != "" {
		t.Errorf("restore check: %+v", check)
	}
}
