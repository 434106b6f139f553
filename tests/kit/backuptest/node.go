// Package backuptest has fake repositories and a node for the tests of the packages in ops/backup.
package backuptest

import (
	"context"
	"log/slog"
	"os"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/integrity"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
)

// NewNode returns a data node n1, the only member of its cluster, with its backup settings and its access to a fake repository that has
// free bytes. With a nil engine, backups are off.
func NewNode(engine *Engine, free int64) (*node.Node, *settings.Cache, *repository.Access) {
	n := node.New(config.Paths{}, config.File{Name: "n1", Role: cluster.RoleData}, config.State{},
		slog.New(slog.DiscardHandler), node.Deps{})
	n.SetWorld(node.World{ViewFresh: true, Members: []cluster.Member{{Name: "n1", Role: cluster.RoleData}}})
	cache := settings.NewCache(n)
	repos := repository.New(n, cache, repository.Deps{})
	UseEngine(repos, engine, free)
	return n, cache, repos
}

// UseEngine replaces pgBackRest by engine, for a database of 1000 bytes. With a nil engine, backups are off.
func UseEngine(repos *repository.Access, engine *Engine, free int64) {
	repos.Engine = func() (repository.Engine, int) {
		if engine == nil {
			return nil, 0
		}
		return engine, repository.External
	}
	repos.FreeSpace = func() int64 { return free }
	repos.DatabaseSize = func(context.Context) (int64, error) { return 1000, nil }
}

// CurrentUser stands in for the PostgreSQL user.
func CurrentUser() *syscall.Credential {
	return &syscall.Credential{Uid: uint32(os.Getuid()), Gid: uint32(os.Getgid())}
}

// WithEtcd gives a node an etcd of its own.
func WithEtcd(t *testing.T, n *node.Node) {
	t.Helper()
	c, stop, err := testetcd.Start(t.TempDir())
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, stop()) })
	n.SetEtcd(c, cluster.NewStore(c, n.State.ClusterID).WithKey(n.EncryptionKey))
}

// NewNodeWithEtcd returns a data node n1 with a sealing key, temporary directories and an etcd of its own.
func NewNodeWithEtcd(t *testing.T, state config.State) *node.Node {
	t.Helper()
	key, err := cluster.NewSealingKey()
	must.Succeed(t, err)
	n := node.New(config.Paths{Lib: t.TempDir(), Run: t.TempDir()}, config.File{Name: "n1", Role: cluster.RoleData}, state,
		slog.New(slog.DiscardHandler), node.Deps{Status: func(context.Context) api.Status { return api.Status{} }})
	n.EncryptionKey = &key
	WithEtcd(t, n)
	return n
}

// Refresh reads the backup keys from etcd, as a reconcile pass of the daemon does.
func Refresh(t *testing.T, n *node.Node, cache *settings.Cache, repos *repository.Access) {
	t.Helper()
	store, err := n.Store()
	must.Succeed(t, err)
	view, err := store.View(t.Context(), settings.KeySettings, settings.KeyStatus, integrity.KeyEvidence)
	must.Succeed(t, err)
	w := n.World()
	must.Succeed(t, cache.Refresh(t.Context(), view, &w, repos))
	w.ViewFresh = true
	n.SetWorld(w)
}
