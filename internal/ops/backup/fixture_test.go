package backup

import (
	"pgha/internal/node"
	"pgha/tests/kit/backuptest"
)

// newNode returns a node n1 whose repository is engine and has free bytes. With a nil engine, backups are off.
func newNode(engine *backuptest.Engine, free int64) (*node.Node, *Manager) {
	n, _, _ := backuptest.NewNode(engine, free)
	m := New(n, Deps{})
	backuptest.UseEngine(m.repos, engine, free)
	return n, m
}
