//go:build full

package pgbackrest

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"testing"

	"pgha/internal/base/wal"
	"pgha/tests/kit/must"
	"pgha/tests/kit/objectstore"
)

// TestObjectStores backs up one database to both Azure Blob Storage and S3.
func TestObjectStores(t *testing.T) {
	env := newTestEnv(t)
	cert, ca := objectstore.SelfSignedCert(t)
	azure, s3 := objectstore.New(t, objectstore.Azure, "/acme/backups/"), objectstore.New(t, objectstore.S3, "/acme/")
	serve := func(o *objectstore.Store) string {
		l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
		must.Succeed(t, err)
		o.Serve(l, cert)
		_, port, _ := net.SplitHostPort(l.Addr().String())
		return port
	}
	trust := "&style=path&ca=" + env.write(t, "ca.pem", ca)
	config := Config{
		Repos: []Repo{
			{Number: 1, Store: mustParseStore(t, "azure://acme/backups/pg?endpoint=localhost:"+serve(azure)+trust),
				ID: "shop", Passphrase: "p", Key: Key{Secret: "a2V5"}, RetentionDays: 1},
			{Number: 3, Store: mustParseStore(t, "s3://acme?region=here&endpoint=localhost:"+serve(s3)+trust),
				ID: "shop", Passphrase: "q", Key: Key{ID: "me", Secret: "key"}, RetentionDays: 1},
		},
		LockDir: filepath.Join(env.dir, "lock"), Port: testPort,
	}
	live, r := env.startArchivingServer(t, "live", config)
	ctx := t.Context()
	must.Succeed(t, r.CreateStanza(ctx))
	must.Succeed(t, r.Check(ctx))
	for _, repo := range []int{1, 3} {
		must.Succeed(t, r.Backup(ctx, repo, true, nil))
		must.Succeed(t, r.Restore(ctx, RestoreOptions{Repo: repo, Dir: filepath.Join(env.dir, fmt.Sprint("copy", repo))}, nil))
	}
	info, err := r.Info(ctx)
	must.Succeed(t, err)
	if len(info.Backups) != 2 || info.Backups[0].Repo != 1 || info.Backups[1].Repo != 3 {
		t.Fatalf("backups: %+v", info)
	}
	for _, b := range info.Backups {
		checkAttachment(t, r, b.Repo)
		if _, err := r.BackupFile(ctx, b.Repo, b.Label, "no"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("repository %d: what is not there was read: %v", b.Repo, err)
		}
		archive, err := r.Archive(ctx, b.Repo, b.Archive)
		must.Succeed(t, err)
		if gaps := FindGaps(archive, []Backup{b}, wal.DefaultSegmentSize); len(archive.Segments) == 0 || len(gaps) > 0 {
			t.Errorf("repository %d: %d WAL files, gaps %+v", b.Repo, len(archive.Segments), gaps)
		}
	}

	for _, tc := range []struct {
		o            *objectstore.Store
		refuse, want string
	}{
		{azure, "AuthorizationFailure", "firewall"}, {azure, "ContainerNotFound", "container does not exist"},
		{s3, "SignatureDoesNotMatch", "refuses the key"}, {s3, "NoSuchBucket", "bucket does not exist"},
	} {
		tc.o.FailWith(tc.refuse)
		checkError(t, r.CreateStanza(ctx), tc.want)
		tc.o.FailWith("")
	}
	config.DataDir, config.SocketDir = live.dataDir(), live.socketDir()
	config.Repos[0].Store.CA = ""
	file := filepath.Join(live.dataDir(), "pg_wal", live.query(t, "SELECT pg_walfile_name(pg_switch_wal())"))
	// pgBackRest retries this repository for 5 s, and encrypts the file for the other.
	checkError(t, env.runner(t, "trust.conf", config).runLogged(ctx, shortTimeout, nil, "archive-push", file), "unknown CA")
}
