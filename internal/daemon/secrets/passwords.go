package secrets

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// rotatePasswords gives Patroni's API and the status page new passwords. The
// roles that pgha uses in PostgreSQL have none (docs/design/architecture.md).
func (m *Manager) rotatePasswords(ctx context.Context, _ *node.Node, o *ops.Run, _ node.None) (api.RotatePasswordsResult, error) {
	store, err := m.n.Store()
	if err != nil {
		return api.RotatePasswordsResult{}, err
	}
	var next cluster.Secrets
	err = func() error {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
		defer cancel()
		old, err := store.EncryptedSecrets(ctx)
		if err != nil {
			return err
		}
		secrets, err := cluster.DecryptSecrets(*m.n.EncryptionKey, m.n.State.ClusterID, old)
		if err != nil {
			return err
		}
		if secrets.Former[len(secrets.Former)-1] != "" {
			return &cluster.Error{Code: cluster.CodeConflict,
				Message: fmt.Sprintf("a node has not applied the passwords of the last %d rotations: start it, "+
					"or remove it from the cluster, and try again", len(secrets.Former))}
		}
		if next, err = secrets.Rotate(); err != nil {
			return err
		}
		encrypted, err := cluster.EncryptSecrets(*m.n.EncryptionKey, m.n.State.ClusterID, next)
		if err != nil {
			return err
		}
		return store.ReplaceSecrets(ctx, old, encrypted)
	}()
	if err != nil {
		return api.RotatePasswordsResult{}, err
	}
	o.IfAborted("the new passwords are in force; the remaining nodes apply them automatically, " +
		"and until then the old passwords are tried too")
	o.Report("new passwords for Patroni's API and the status page are stored encrypted in etcd")
	m.n.Event(api.EventSecrets, "", o.Actor(), "new passwords for Patroni's API and the status page (generation %d)", next.Generation)
	m.n.Wake()
	unreachable, err := m.waitForConfirmations(ctx, o, "Patroni and HAProxy use the new passwords",
		func(member cluster.Member) bool { return member.Role == cluster.RoleData },
		func(t cluster.RotationProgress) bool { return t.Secrets >= next.Generation }, true)
	var timeout *unconfirmedError
	if errors.As(err, &timeout) {
		return api.RotatePasswordsResult{}, timeout.toOperationError(ctx,
			"the new passwords are in force, and the remaining nodes apply them automatically")
	}
	if err != nil {
		return api.RotatePasswordsResult{}, err
	}
	if len(unreachable) > 0 {
		o.Report("%s did not answer: it applies the new passwords when it returns; until then the old passwords are kept", strings.Join(unreachable, " and "))
		return api.RotatePasswordsResult{Generation: next.Generation, Silent: unreachable}, nil
	}
	o.Report("the old passwords are deleted")
	return api.RotatePasswordsResult{Generation: next.Generation}, nil
}
