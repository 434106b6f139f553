//go:build integration || full

package main

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/ops/backup"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/objectstore"
)

// TestStoreHasAnotherKey: backups are found whose store takes no longer the key that is inside of
// the recovery key.
func TestStoreHasAnotherKey(t *testing.T) {
	// Not t.TempDir: PostgreSQL's user has to reach it.
	dir, err := os.MkdirTemp("", "pghalost")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(err)
	t.Cleanup(func() { must(os.RemoveAll(dir)) })
	cert, authority := objectstore.Authority(t)
	ca, file := filepath.Join(dir, "ca.pem"), filepath.Join(dir, "key")
	must(errors.Join(os.Chmod(dir, 0o755), os.WriteFile(ca, []byte(authority), 0o644), os.WriteFile(file, []byte("new:secret\n"), 0o600)))
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must(err)
	_, port, _ := net.SplitHostPort(l.Addr().String())
	store := objectstore.New(t, objectstore.S3, "/acme/")
	store.Serve(l, cert)
	store.Take("new")
	k := backup.RecoveryKey{Store: "s3://acme?region=here&style=path&endpoint=localhost:" + port + "&ca=" + ca, ClusterID: "ID",
		Secrets: backup.Secrets{Passphrase: "open sesame", Key: pgbackrest.Key{ID: "old", Secret: "secret"}}, State: make([]byte, len(cluster.SealingKey{}))}
	for _, tc := range []struct {
		flags map[string]string
		want  string
	}{
		{map[string]string{"restore": k.String()}, "refuses the key: it is wrong, has ended, or may not write there. Give one that it takes, with --key-file FILE"},
		{map[string]string{"restore": k.String(), "key-file": file}, "has no backup of this cluster"}, // the empty repository was listed
	} {
		c := initContext(t, tc.flags)
		c.Context = t.Context()
		key, err := readRecoveryKey(c)
		must(err)
		lost, err := lookAtLost(c, newProgress(), config.Paths{Lib: dir, Run: filepath.Join(dir, "run")}, key, config.Default())
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%v, want %s", err, tc.want)
		}
		must(lost.close())
	}
	k.Store = "file:///mnt/store"
	if _, err := readRecoveryKey(initContext(t, map[string]string{"restore": k.String(), "key-file": file})); err == nil || !strings.Contains(err.Error(), "a directory has no key") {
		t.Errorf("a key for a directory: %v", err)
	}
}
