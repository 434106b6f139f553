package scheduler

import (
	"pgha/internal/node"
	"pgha/internal/ops/backup/deletion"
	"pgha/internal/ops/backup/inventory"
	"pgha/internal/ops/backup/otherwriter"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/ops/backup/take"
	"pgha/tests/kit/backuptest"
)

// newNode returns a node n1 whose repository is engine and has free bytes. With a nil engine, backups are off.
func newNode(engine *backuptest.Engine, free int64) (*node.Node, *Scheduler) {
	n, cache, repos := backuptest.NewNode(engine, free)
	inv, bundles := inventory.New(n, cache, repos), recoverybundle.New(n, cache, repos, nil, nil)
	taker := take.New(n, cache, repos, deletion.New(n, cache, repos, nil), inv, bundles)
	taker.RegisterTasks()
	return n, New(n, cache, repos, inv, otherwriter.New(n, cache, repos, bundles, nil, nil), taker, nil)
}
