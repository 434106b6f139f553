//go:build integration || full

package pgbackrest

import (
	"errors"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/objectstore"
)

// TestProof tests other stores while a server archives to a repository of type cifs, which must stay complete.
func TestProof(t *testing.T) {
	site, ctx := newSite(t), t.Context()
	inUse := Repo{Number: 3, Store: store(t, "file://"+site.dir+"/share"), ID: "shop", Passphrase: "p", KeepDays: 1, CIFS: true}
	config := Config{Repos: []Repo{inUse}, LockDir: filepath.Join(site.dir, "lock"), Port: testPort}
	live, r := site.archiving(t, "live", config)
	must(t, r.Create(ctx))
	space := filepath.Join(site.dir, "space")
	must(t, os.Mkdir(space, 0o700))
	must(t, os.Chown(space, int(site.user.Uid), int(site.user.Gid)))
	live.ask(t, "CREATE TABLESPACE space LOCATION '"+space+"'")
	live.ask(t, "CREATE TABLE orders TABLESPACE space AS SELECT 7 AS id")
	must(t, r.Backup(ctx, 3, true, nil))
	if _, err := os.Lstat(site.dir + "/share/shop/backup/main/latest"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the repository of type cifs has a symbolic link: %v", err)
	}
	proofOf := func(repo Repo) Proof {
		c := config
		c.Repos, c.DataDir, c.SocketDir = []Repo{repo}, live.data(), live.socket()
		c.ForProof()
		return Proof{Runner: site.runner(t, "proof.conf", c), Repo: repo}
	}
	must(t, proofOf(inUse).Access(ctx))

	cert, ca := objectstore.Authority(t)
	azure := objectstore.New(t, objectstore.Azure, "/acme/backups/")
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
	must(t, err)
	azure.Serve(l, cert)
	_, port, _ := net.SplitHostPort(l.Addr().String())
	next := inUse
	next.Store = store(t, "azure://acme/backups?style=path&endpoint=localhost:"+port+"&ca="+site.write(t, "ca.pem", ca))
	next.Key.Secret = "a2V5"
	proof := proofOf(next)
	for _, tc := range []struct {
		method, suffix string
		status         int
		want           string
	}{
		{http.MethodPut, "", http.StatusForbidden, "cannot write files"},
		{http.MethodGet, "/archive.info", http.StatusForbidden, "cannot read files"},
		{http.MethodHead, "/archive/main", http.StatusOK, "hierarchical namespace"},
		{http.MethodPut, "/backup.manifest", http.StatusForbidden, "cannot make a backup"},
		{http.MethodDelete, "", http.StatusForbidden, "cannot delete files"},
	} {
		azure.Override(tc.method, tc.suffix, tc.status)
		if err = proof.Access(ctx); err == nil {
			err = proof.Backup(ctx, false, nil)
		}
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%+v: %v", tc, err)
		}
	}
	must(t, r.Check(ctx)) // the stop file of the failed deletion does not stop archiving
	azure.Override("", "", 0)
	must(t, proof.Access(ctx))
	must(t, proof.Backup(ctx, false, nil))
	if left, err := proof.Runner.ask(ctx, short, "repo-ls", at(3), "--recurse"); err != nil || len(left) > 0 {
		t.Errorf("the proof left %q, %v", left, err)
	}

	info, err := r.Info(ctx)
	if err != nil || len(info.Backups) != 1 {
		t.Fatalf("the repository in use has %+v, %v", info, err)
	}
	archive, err := r.Archive(ctx, 3, info.Backups[0].Archive)
	must(t, err)
	if gaps := Gaps(archive, info.Backups, DefaultSegmentSize); len(gaps) > 0 {
		t.Errorf("the repository in use lacks %+v", gaps)
	}
}
