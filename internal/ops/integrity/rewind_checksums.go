package integrity

import (
	"context"
	"fmt"
	"os/exec"

	"pgha/internal/node"
	"pgha/internal/pg/pgtool"
)

// checksumsTask reports whether a node has data checksums. It reads pg_control, because a server may be stopped or admit no session.
var checksumsTask = node.Task[node.None, bool]{Name: "has-checksums"}

// RegisterChecksumsTask lets the node answer whether it has data checksums.
func RegisterChecksumsTask(n *node.Node, command func(context.Context, string, ...string) *exec.Cmd) {
	checksumsTask.Register(n, func(ctx context.Context, _ node.None) (bool, error) {
		tools := pgtool.Tools{BinDir: n.Config.Postgres.BinDir, Command: command}
		control, err := tools.ReadControl(ctx, n.Config.Postgres.DataDir)
		return control.Checksums, err
	})
}

// addChecksums compares the nodes, which differ while an operator enables checksums on one after the other.
func (g *RewindGuard) addChecksums(ctx context.Context, q *launcherQuestion) error {
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	has := func(name string) (bool, error) {
		member, err := g.n.Member(name)
		if err != nil {
			return false, err
		}
		return checksumsTask.RunOn(ctx, g.n, member, node.None{})
	}
	own, err := has(q.Node)
	if err != nil {
		return fmt.Errorf("find out whether this node has data checksums: %w", err)
	}
	if own {
		return nil
	}
	q.LacksChecksums, err = has(q.Primary)
	if err != nil && !isOlderVersion(err) { // that version cannot compare the files either, which then keeps the data
		return fmt.Errorf("compare the data checksums with those of the primary: %w", err)
	}
	return nil
}
