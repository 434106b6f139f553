package inplace

import (
	"context"
	"time"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/external"
)

// usersTimeout keeps a damaged primary from delaying its restore.
const usersTimeout = 10 * time.Second

// readUsers returns the users on the restoring node. The result is nil if they cannot be read, or if the restore cannot change them.
func (op operation) readUsers(ctx context.Context, n *node.Node) external.Users {
	member, err := n.Member(op.Node)
	if err != nil || !op.rewinds() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, usersTimeout)
	defer cancel()
	conn, err := n.ConnectPostgres(ctx, member, "postgres")
	if err != nil {
		return nil
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	users, _ := external.ReadUsers(ctx, conn) // nil after an error
	return users
}

// reportRevivedAccess warns of users to whom the restore has given back a login, a password or a right. It also records each
// warning as an event, because no terminal may be attached.
func (op operation) reportRevivedAccess(ctx context.Context, n *node.Node, run *ops.Run, former external.Users) {
	if !op.rewinds() {
		return
	}
	for _, warning := range external.RevivedAccess(former, op.readUsers(ctx, n)) {
		run.Report("warning: %s", warning)
		n.Event(api.EventSecrets, "", run.Actor(), "after %s, %s", op, warning)
	}
}
