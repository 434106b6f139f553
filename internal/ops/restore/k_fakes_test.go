package restore

import (
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"
	_ "time/tzdata" // the host may have no time zone database

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/pgbackrest"
	"pgha/supervisor"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
)

// fakePostgres reports each stop on the channel stopped.
type fakePostgres struct {
	ops.LocalPostgres
	running atomic.Bool
	stopped chan struct{}
}

func (*fakePostgres) DatabaseUser() supervisor.User { return supervisor.User{} }

func (*fakePostgres) CheckMounted() error { return nil }

func (*fakePostgres) CheckMovable() error { return nil }

func (f *fakePostgres) IsDatabaseRunning() bool { return f.running.Load() }

func (f *fakePostgres) StopDatabase(context.Context) error {
	f.running.Store(false)
	f.stopped <- struct{}{}
	return nil
}

// listOnlyRepository returns fixed backup and WAL listings.
type listOnlyRepository struct {
	*pgbackrest.Runner // nil; it only supplies the other methods
	backups            []pgbackrest.Backup
	archives           map[string]pgbackrest.Archive
	onList             func(context.Context) // runs in each WAL listing; may be nil
}

func (e listOnlyRepository) Info(context.Context) (pgbackrest.Info, error) {
	return pgbackrest.Info{Repos: []pgbackrest.RepoInfo{{Number: 1}}, Backups: e.backups}, nil
}

func (e listOnlyRepository) Archive(ctx context.Context, _ int, archive string) (pgbackrest.Archive, error) {
	if e.onList != nil {
		e.onList(ctx)
	}
	return e.archives[archive], nil
}

// withEtcd gives a node an etcd of its own.
func withEtcd(t *testing.T, n *node.Node) {
	t.Helper()
	c := testetcd.New(t)
	n.SetEtcd(c, cluster.NewStore(c, n.State.ClusterID))
}

// writeMinimalData writes the files by which a data directory counts as complete.
func writeMinimalData(t *testing.T, dir string) {
	t.Helper()
	control, err := binary.Append(nil, binary.NativeEndian, struct {
		SystemID                uint64
		Version, Catalog, State uint32
	}{7000000000000000001, 1300, 202209061, 1})
	must.Succeed(t, err)
	for _, name := range []string{"base/5/PG_VERSION", "global/pg_filenode.map", "pg_xact/0000", "pg_multixact/offsets/0000",
		"pg_multixact/members/0000", "pg_wal/000000010000000000000001"} {
		must.Succeed(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		must.Succeed(t, os.WriteFile(filepath.Join(dir, name), []byte("content"), 0o600))
	}
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "global", "pg_control"), control, 0o600))
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "PG_VERSION"), []byte("15\n"), 0o600))
}

// makeUnreadable puts a link to itself at path, which not even root can list.
func makeUnreadable(t *testing.T, path string) {
	t.Helper()
	must.Succeed(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must.Succeed(t, os.Symlink(path, path))
}

func date(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse("2006-01-02 15:04:05.999999-07", text)
	if err != nil {
		t.Fatal(err)
	}
	return at.UTC()
}
