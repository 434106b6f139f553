//go:build full

package pgbackrest

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"testing"

	"pgha/tests/objectstore"
)

// TestObjectStores has one database in Azure's Blob Storage and in S3 at once.
func TestObjectStores(t *testing.T) {
	site := newSite(t)
	cert, ca := objectstore.Authority(t)
	azure, s3 := objectstore.New(t, objectstore.Azure, "/acme/backups/"), objectstore.New(t, objectstore.S3, "/acme/")
	serve := func(o *objectstore.Store) string {
		l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
		must(t, err)
		o.Serve(l, cert)
		_, port, _ := net.SplitHostPort(l.Addr().String())
		return port
	}
	trust := "&style=path&ca=" + site.write(t, "ca.pem", ca)
	config := Config{
		Repos: []Repo{
			{Number: 1, Store: store(t, "azure://acme/backups/pg?endpoint=localhost:"+serve(azure)+trust), ID: "shop", Passphrase: "p", Key: Key{Secret: "a2V5"}, KeepDays: 1},
			{Number: 3, Store: store(t, "s3://acme?region=here&endpoint=localhost:"+serve(s3)+trust), ID: "shop", Passphrase: "q", Key: Key{ID: "me", Secret: "key"}, KeepDays: 1},
		},
		LockDir: filepath.Join(site.dir, "lock"), Port: testPort,
	}
	live, r := site.archiving(t, "live", config)
	ctx := t.Context()
	must(t, r.Create(ctx))
	must(t, r.Check(ctx))
	for _, repo := range []int{1, 3} {
		must(t, r.Backup(ctx, repo, true, nil))
		must(t, r.Restore(ctx, Restore{Repo: repo, Dir: filepath.Join(site.dir, fmt.Sprint("copy", repo))}, nil))
	}
	info, err := r.Info(ctx)
	must(t, err)
	if len(info.Backups) != 2 || info.Backups[0].Repo != 1 || info.Backups[1].Repo != 3 {
		t.Fatalf("backups: %+v", info)
	}
	for _, b := range info.Backups {
		checkAttachment(t, r, b.Repo)
		if _, err := r.BackupFile(ctx, b.Repo, b.Label, "no"); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("repository %d: what is not there was read: %v", b.Repo, err)
		}
		archive, err := r.Archive(ctx, b.Repo, b.Archive)
		must(t, err)
		if gaps := Gaps(archive, []Backup{b}, DefaultSegmentSize); len(archive.Segments) == 0 || len(gaps) > 0 {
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
		tc.o.Refuse(tc.refuse)
		refused(t, r.Create(ctx), tc.want)
		tc.o.Refuse("")
	}
	config.DataDir, config.SocketDir = live.data(), live.socket()
	config.Repos[0].Store.CA = ""
	file := filepath.Join(live.data(), "pg_wal", live.ask(t, "SELECT pg_walfile_name(pg_switch_wal())"))
	// Not with Push: of its 15 s pgBackRest tries this store for 5, and encrypts the file for the other.
	refused(t, site.runner(t, "trust.conf", config).tell(ctx, short, nil, "archive-push", file), "unknown authority")
}
