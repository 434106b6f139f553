package take

import (
	"pgha/internal/node"
	"pgha/internal/ops/backup/deletion"
	"pgha/internal/ops/backup/inventory"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/tests/kit/backuptest"
)

// newNode returns a node n1 whose repository is engine and has free bytes. With a nil engine, backups are off.
func newNode(engine *backuptest.Engine, free int64) (*node.Node, *Taker) {
	n, cache, repos := backuptest.NewNode(engine, free)
	taker := New(n, cache, repos, deletion.New(n, cache, repos, nil), inventory.New(n, cache, repos),
		recoverybundle.New(n, cache, repos, nil, nil))
	taker.RegisterTasks()
	return n, taker
}
