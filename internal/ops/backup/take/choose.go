package take

import (
	"context"
	"slices"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
)

// observation is the cluster state that is collected before a backup.
type observation struct {
	switchover.Observation
	nodes     map[string]State // reachable data nodes, by name
	restoring *api.Restoring   // nil unless a restore has stopped the database
	clocks    clocks.Survey
}

// observe collects the cluster state that a backup depends on.
func (t *Taker) observe(ctx context.Context, n *node.Node) (observation, error) {
	h, _, err := switchover.Observe(ctx, n)
	o := observation{Observation: h, nodes: map[string]State{}}
	if err != nil {
		return o, err
	}
	if w := n.World(); w.RestoreHoldsClients() {
		o.restoring = w.Restoring
	}
	o.clocks = dates.ReadClocks(ctx, n)
	for name, a := range StateTask.RunOnMembers(ctx, n, n.World().PromotableNodes(), node.None{}) {
		if a.Err == nil {
			o.nodes[name] = a.Value
		}
	}
	return o, nil
}

// chooseNodeAndKind selects the node and the backup type. The first backup is always full.
func (t *Taker) chooseNodeAndKind(o observation, req api.BackupRequest) (name string, kind Kind, err error) {
	v, _ := t.settings.Get()
	if name, err = decideNode(o, v.Settings.From); err != nil {
		return "", KindNone, err
	}
	s := o.nodes[name]
	switch {
	case s.Problem != "":
		return "", KindNone, cluster.Errorf(cluster.CodeConflict, "%s cannot make a backup: %s", name, s.Problem)
	case req.Full || len(s.Backups) == 0:
		return name, KindFull, nil
	}
	return name, KindIncremental, nil
}

// decideNode chooses the node that takes the backup. A replica saves the primary the I/O, but must be in sync and reach the
// primary, where every backup starts and stops. A node with damaged data is chosen only if no other can serve.
func decideNode(o observation, from string) (string, error) {
	for _, m := range o.Members {
		if o.nodes[m.Name].Running {
			return "", cluster.Errorf(cluster.CodeConflict, "a backup is already running on %s: wait until it has finished", m.Name)
		}
	}
	primary, reachable := o.nodes[o.Leader]
	leader, _ := o.Member(o.Leader)
	switch {
	case o.restoring != nil:
		return "", cluster.Errorf(cluster.CodeConflict, "%s has not finished, and a full backup follows automatically: see pgha status",
			o.restoring.What)
	case o.Leader == "":
		return "", cluster.Errorf(cluster.CodeConflict, "there is no primary, and a backup needs one: see pgha status")
	case !reachable:
		return "", cluster.Errorf(cluster.CodeUnavailable,
			"the primary %s does not report its backup status: see pgha status", o.Leader)
	case !primary.On:
		return "", cluster.Errorf(cluster.CodeConflict, "backups are off: pgha backup on")
	case from == settings.FromPrimary && !leader.Data.IsDamaged():
		return o.Leader, nil
	}
	for _, m := range o.Members {
		s := o.nodes[m.Name]
		follows := m.Postgres == api.Replica && m.Streaming && (m.Sync || o.Async)
		knowsTime := o.clocks.Decide(m.Name).State != clocks.Wrong
		canBackUp := s.On && s.AsksPrimary
		isFit := knowsTime && m.Maintenance == nil && !m.Data.IsDamaged()
		if follows && canBackUp && isFit {
			return m.Name, nil
		}
	}
	return o.Leader, nil
}

// LeavesBackupToOthers reports whether a node with a local repository is damaged, while another such node runs and is intact.
func LeavesBackupToOthers(w node.World, repoNodes []string, name string) bool {
	return w.Data[name].IsDamaged() && slices.ContainsFunc(repoNodes, func(other string) bool {
		m, _ := w.View.Member(other)
		return patroni.IsRunningState(m.State) && !w.Data[other].IsDamaged()
	})
}
