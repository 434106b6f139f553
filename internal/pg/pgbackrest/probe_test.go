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

	"pgha/internal/base/wal"
	"pgha/tests/kit/must"
	"pgha/tests/kit/objectstore"
)

// TestProbe probes other stores while a server archives to a repository of type cifs, which must stay complete.
func TestProbe(t *testing.T) {
	env, ctx := newTestEnv(t), t.Context()
	inUse := Repo{Number: 3, Store: mustParseStore(t, "file://"+env.dir+"/share"),
		ID: "shop", Passphrase: "p", RetentionDays: 1, CIFS: true}
	config := Config{Repos: []Repo{inUse}, LockDir: filepath.Join(env.dir, "lock"), Port: testPort}
	live, r := env.startArchivingServer(t, "live", config)
	must.Succeed(t, r.CreateStanza(ctx))
	tablespace := filepath.Join(env.dir, "space")
	must.Succeed(t, os.Mkdir(tablespace, 0o700))
	must.Succeed(t, os.Chown(tablespace, int(env.user.Uid), int(env.user.Gid)))
	live.query(t, "CREATE TABLESPACE space LOCATION '"+tablespace+"'")
	live.query(t, "CREATE TABLE orders TABLESPACE space AS SELECT 7 AS id")
	must.Succeed(t, r.Backup(ctx, 3, true, nil))
	if _, err := os.Lstat(env.dir + "/share/shop/backup/main/latest"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the repository of type cifs has a symbolic link: %v", err)
	}
	newProbe := func(repo Repo) Probe {
		c := config
		c.Repos, c.DataDir, c.SocketDir = []Repo{repo}, live.dataDir(), live.socketDir()
		c.RedirectForProbe()
		return Probe{Runner: env.runner(t, "proof.conf", c), Repo: repo}
	}
	must.Succeed(t, newProbe(inUse).CheckAccess(ctx))

	cert, ca := objectstore.SelfSignedCert(t)
	azure := objectstore.New(t, objectstore.Azure, "/acme/backups/")
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", "127.0.0.1:0")
	must.Succeed(t, err)
	azure.Serve(l, cert)
	_, port, _ := net.SplitHostPort(l.Addr().String())
	next := inUse
	next.Store = mustParseStore(t, "azure://acme/backups?style=path&endpoint=localhost:"+port+"&ca="+env.write(t, "ca.pem", ca))
	next.Key.Secret = "a2V5"
	probe := newProbe(next)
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
		if err = probe.CheckAccess(ctx); err == nil {
			err = probe.CheckBackup(ctx, false, nil)
		}
		if err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%+v: %v", tc, err)
		}
	}
	must.Succeed(t, r.Check(ctx)) // the stop file of the failed deletion does not stop archiving
	azure.Override("", "", 0)
	must.Succeed(t, probe.CheckAccess(ctx))
	must.Succeed(t, probe.CheckBackup(ctx, false, nil))
	if leftover, err := probe.Runner.output(ctx, shortTimeout, "repo-ls", repoFlag(3), "--recurse"); err != nil || len(leftover) > 0 {
		t.Errorf("the proof left %q, %v", leftover, err)
	}

	info, err := r.Info(ctx)
	if err != nil || len(info.Backups) != 1 {
		t.Fatalf("the repository in use has %+v, %v", info, err)
	}
	archive, err := r.Archive(ctx, 3, info.Backups[0].Archive)
	must.Succeed(t, err)
	if gaps := FindGaps(archive, info.Backups, wal.DefaultSegmentSize); len(gaps) > 0 {
		t.Errorf("the repository in use lacks %+v", gaps)
	}
}
