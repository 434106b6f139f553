package enable

import (
	"context"
	"errors"

	"pgha/internal/base/reasons"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/backup/settings"
)

// IdentitySupportTask succeeds on a node whose version of pgha supports managed identities.
var IdentitySupportTask = node.Task[node.None, node.None]{Name: "supports-managed-identity", RunsOnWitness: true, Urgent: true}

// checkIdentitySupport refuses a managed identity unless all members support it. An older primary could not archive WAL.
func checkIdentitySupport(ctx context.Context, n *node.Node, before, next settings.Stored) error {
	if !next.Secrets.Key.IsIdentity() {
		return nil
	}
	results := IdentitySupportTask.RunOnAll(ctx, n, node.None{})
	for _, m := range n.World().Members {
		if err := decideIdentitySupport(m, results[m.Name].Err, before.Secrets.Key.IsIdentity()); err != nil {
			return err
		}
	}
	return nil
}

// decideIdentitySupport judges m's result of [IdentitySupportTask]. A member that does not answer is tolerated if it is a witness, or if
// the cluster already uses an identity (inUse).
func decideIdentitySupport(m cluster.Member, result error, inUse bool) error {
	switch {
	case result == nil: // it supports them
	case errors.Is(result, reasons.UnknownTask):
		return cluster.Errorf(cluster.CodeConflict, "%s runs an older pgha that cannot use a managed identity: run pgha upgrade first", m.Name)
	case !inUse && m.Role == cluster.RoleData:
		return cluster.Errorf(cluster.CodeConflict, "%s does not answer, so its managed identity cannot be tested: "+
			"start or remove that node, then repeat", m.Name)
	}
	return nil
}
