package ldap

import (
	"context"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/gate/kernel"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/supervisor"
)

// Feature declares the operations, and the jobs that configure the local PostgreSQL.
func Feature(n *node.Node, owner *supervisor.User, k *kernel.Kernel) ops.Feature {
	m := &manager{n: n, owner: owner, kernel: k, stored: ops.NewSealedState[api.LDAP](n, key, "LDAP")}
	m.rejected = newRejections(m.probe)
	return ops.Feature{
		Operations: []ops.Spec{
			ops.Implement(api.OpLDAPOn, ops.DataNode|ops.Lock, m.planOn, m.turnOn),
			ops.Implement(api.OpLDAPOff, ops.DataNode|ops.Lock, m.planOff, m.turnOff),
			ops.Implement(api.OpLDAPShow, ops.DataNode|ops.Query, ops.Shows[node.None]("the LDAP settings"), m.show),
			ops.Implement(api.OpLDAPAdd, ops.DataNode|ops.Commit, m.planAdd, m.add),
		},
		Tasks: func() {
			tryTask.Register(n, m.try)
			applyTask.Register(n, m.apply)
		},
		DataJobs: []schedule.Job{m.syncJob(), m.stalledJob()},
		Keys:     []string{key},
		Load: func(ctx context.Context, store *cluster.Reader, w *node.World) error {
			w.LDAPRev, _, _ = store.Value(ctx, key, new([]byte))
			_, _ = m.stored.Read(ctx, store) // a damaged value keeps the previous settings, and must not fail the pass
			return nil
		},
	}
}
