package restoretest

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

// FakePostgres reports each stop on the channel Stopped.
type FakePostgres struct {
	ops.LocalPostgres
	Running atomic.Bool
	Stopped chan struct{}
}

// DatabaseUser returns root.
func (*FakePostgres) DatabaseUser() supervisor.User { return supervisor.User{} }

// CheckMounted always succeeds.
func (*FakePostgres) CheckMounted() error { return nil }

// CheckMovable always succeeds.
func (*FakePostgres) CheckMovable() error { return nil }

// IsDatabaseRunning returns the field Running.
func (f *FakePostgres) IsDatabaseRunning() bool { return f.Running.Load() }

// StopDatabase waits until the test receives from Stopped.
func (f *FakePostgres) StopDatabase(context.Context) error {
	f.Running.Store(false)
	f.Stopped <- struct{}{}
	return nil
}

// ListOnlyRepository returns fixed backup and WAL listings.
type ListOnlyRepository struct {
	*pgbackrest.Runner // nil; it only supplies the other methods
	Backups            []pgbackrest.Backup
	Archives           map[string]pgbackrest.Archive
	OnList             func(context.Context) // runs in each WAL listing; may be nil
}

// Info lists one repository with all backups.
func (r ListOnlyRepository) Info(context.Context) (pgbackrest.Info, error) {
	return pgbackrest.Info{Repos: []pgbackrest.RepoInfo{{Number: 1}}, Backups: r.Backups}, nil
}

// Archive returns the listing of that name.
func (r ListOnlyRepository) Archive(ctx context.Context, _ int, archive string) (pgbackrest.Archive, error) {
	if r.OnList != nil {
		r.OnList(ctx)
	}
	return r.Archives[archive], nil
}

// WithEtcd gives a node an etcd of its own.
func WithEtcd(t *testing.T, n *node.Node) {
	t.Helper()
	c := testetcd.New(t)
	n.SetEtcd(c, cluster.NewStore(c, n.State.ClusterID))
}

// WriteMinimalData writes the files by which a data directory counts as complete.
func WriteMinimalData(t *testing.T, dir string) {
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

// MakeUnreadable puts a link to itself at path, which not even root can list.
func MakeUnreadable(t *testing.T, path string) {
	t.Helper()
	must.Succeed(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must.Succeed(t, os.Symlink(path, path))
}

// Date parses a time such as "2026-12-21 14:02:59+00".
func Date(t *testing.T, text string) time.Time {
	t.Helper()
	at, err := time.Parse("2006-01-02 15:04:05.999999-07", text)
	if err != nil {
		t.Fatal(err)
	}
	return at.UTC()
}
