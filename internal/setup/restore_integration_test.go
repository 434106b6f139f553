//go:build integration || full

package setup

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/objectstore"
)

// The repository's access key was rotated after the recovery key was saved. A restore with the old access key must ask for a valid
// one, and a restore with the new one must reach the repository.
func TestRestoreWithRotatedStoreKey(t *testing.T) {
	// PostgreSQL's user cannot enter t.TempDir.
	dir, err := os.MkdirTemp("", "pghalost")
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })

	// An empty S3 repository that accepts only the key "new".
	cert, authority := objectstore.SelfSignedCert(t)
	ca := filepath.Join(dir, "ca.pem")
	must.Succeed(t, errors.Join(os.Chmod(dir, 0o755), os.WriteFile(ca, []byte(authority), 0o644)))
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must.Succeed(t, err)
	_, port, _ := net.SplitHostPort(l.Addr().String())
	store := objectstore.New(t, objectstore.S3, "/acme/")
	store.Serve(l, cert)
	store.AcceptOnlyKey("new")
	must.Succeed(t, os.Remove(ca)) // a blank host has the CA only in the recovery key

	k := recoverybundle.RecoveryKey{Store: "s3://acme?region=here&style=path&endpoint=localhost:" + port + "&ca=" + ca, ClusterID: "ID",
		Secrets: settings.Secrets{Passphrase: "open sesame", Key: pgbackrest.Key{ID: "old", Secret: "secret"}, CA: authority},
		State:   make([]byte, len(cluster.SealingKey{}))}
	for id, want := range map[string]string{
		"old": "refuses the key: the key is wrong, has expired, or lacks write permission (the server says: InvalidAccessKeyId: no). " +
			"Give a valid access key with --key-file FILE",
		"new": "has no backup of this cluster", // the empty repository was listed
	} {
		h := newFakeHost(t)
		h.Paths, h.DryRun = config.Paths{Lib: dir, Run: filepath.Join(dir, id)}, true
		k.Secrets.Key.ID = id
		r := restoreRun{Setup: h.Setup, RestoreOptions: RestoreOptions{Key: k}}
		const noCalls = "" // the inspection changes nothing on the host
		h.expect(r.inspectRepository(t.Context(), config.Default()), want, noCalls)
	}
}
