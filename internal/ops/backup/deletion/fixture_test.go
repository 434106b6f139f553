package deletion

import (
	"pgha/internal/node"
	"pgha/tests/kit/backuptest"
)

// Short names keep the tables readable.
const gb = backuptest.GB

var onDay = backuptest.OnDay

// newNode returns a node n1 whose repository is engine and has free bytes. With a nil engine, backups are off.
func newNode(engine *backuptest.Engine, free int64) (*node.Node, *Deleter) {
	n, cache, repos := backuptest.NewNode(engine, free)
	return n, New(n, cache, repos, nil)
}
