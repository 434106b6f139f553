package restart

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
)

// maintenanceReason is how long a reason may be, in bytes.
const maintenanceReason = 200

// maintenanceObservation is what decideMaintenance looks at.
type maintenanceObservation struct {
	node    string
	leave   bool
	force   bool
	leader  string
	refusal error // why nobody can take over from the leader; nil = somebody can
	members []switchover.Member
}

type maintenanceAction string

const (
	maintenanceNone     maintenanceAction = ""
	maintenanceHandOver maintenanceAction = "switch over, then mark"
	maintenanceMark     maintenanceAction = "mark"
	maintenanceKeep     maintenanceAction = "mark the primary as it is"
	maintenanceUnmark   maintenanceAction = "unmark"
)

// decideMaintenance says what is to be done so that a node is in maintenance, or
// is not any more.
func decideMaintenance(o maintenanceObservation) (maintenanceAction, error) {
	i := slices.IndexFunc(o.members, func(m switchover.Member) bool { return m.Name == o.node })
	if i < 0 {
		return maintenanceNone, node.UnknownNodeError(o.node, switchover.Names(o.members))
	}
	m := o.members[i]
	switch {
	case o.leave && m.Maintenance == nil:
		return maintenanceNone, nil
	case o.leave:
		return maintenanceUnmark, nil
	case m.Maintenance != nil && m.Name != o.leader:
		return maintenanceNone, nil
	}
	for _, other := range o.members {
		if other.Maintenance != nil && other.Name != o.node {
			return maintenanceNone, cluster.Errorf(cluster.CodeConflict, "%s is in maintenance already, and the cluster cannot do without two nodes: pgha maintenance leave %s first", other.Name, other.Name)
		}
	}
	switch {
	case m.Name != o.leader:
		return maintenanceMark, nil
	case o.refusal == nil:
		return maintenanceHandOver, nil
	case o.force:
		return maintenanceKeep, nil
	}
	return maintenanceNone, cluster.Errorf(cluster.CodeConflict, "%s is the primary, and %v; with --force it stays the primary, and to stop it stops the database", o.node, o.refusal)
}

// observeMaintenance looks at the cluster. To leave, the node list is enough: a primary that
// is lost must not keep its successor in maintenance.
func observeMaintenance(ctx context.Context, n *node.Node, leave bool) (o switchover.Observation, err error) {
	if !leave {
		o, _, err = switchover.Observe(ctx, n)
		return o, err
	}
	for _, m := range n.World().Members {
		o.Members = append(o.Members, switchover.Member{MemberStatus: api.MemberStatus{Name: m.Name, Role: m.Role, Maintenance: m.Maintenance}})
	}
	return o, nil
}

// judgeMaintenance says what a request comes to now, and names its node in it.
func judgeMaintenance(ctx context.Context, n *node.Node, req *api.MaintenanceRequest) (maintenanceAction, switchover.Observation, error) {
	if len(req.Reason) > maintenanceReason || strings.ContainsFunc(req.Reason, func(r rune) bool { return r < ' ' }) {
		return maintenanceNone, switchover.Observation{}, cluster.Errorf(cluster.CodeBadRequest, "the reason must be one line of at most %d bytes", maintenanceReason)
	}
	req.Node = cmp.Or(req.Node, n.Config.Name)
	ho, err := observeMaintenance(ctx, n, req.Leave)
	if err != nil {
		return maintenanceNone, ho, err
	}
	o := maintenanceObservation{node: req.Node, leave: req.Leave, force: req.Force, members: ho.Members, leader: ho.Leader}
	if o.leader != "" {
		_, o.refusal = switchover.Decide(ho, "")
	}
	what, err := decideMaintenance(o)
	return what, ho, err
}

// maintenance enters and leaves it.
func maintenance(ctx context.Context, n *node.Node, o *ops.Run, req api.MaintenanceRequest) (any, error) {
	what, _, err := judgeMaintenance(ctx, n, &req)
	if err != nil {
		return nil, err
	}
	switch what {
	case maintenanceHandOver:
		if _, err := switchover.Move(ctx, n, o, "", true); err != nil {
			return nil, err
		}
		o.IfAborted("the primary has switched over; %s is not in maintenance yet: repeat the command", req.Node)
	case maintenanceKeep:
		o.Report("nobody can take over: %s stays the primary", req.Node)
	case maintenanceNone:
		if req.Leave {
			o.Report("%s is not in maintenance", req.Node)
		} else {
			o.Report("%s is in maintenance already", req.Node)
		}
	}
	if what != maintenanceNone {
		if err := mark(ctx, n, o, req, what == maintenanceKeep); err != nil {
			return nil, err
		}
	}
	if req.Leave {
		return nil, waitBack(ctx, n, o, req.Node)
	}
	return nil, waitTagged(ctx, n, o, req.Node)
}

// mark writes into the roster that a node is in maintenance, or is not.
func mark(ctx context.Context, n *node.Node, o *ops.Run, req api.MaintenanceRequest, primary bool) error {
	store, err := n.Store()
	if err != nil {
		return err
	}
	err = store.UpdateMember(ctx, req.Node, func(m *cluster.Member) error {
		m.Maintenance = nil
		if !req.Leave {
			m.Maintenance = &cluster.Maintenance{Since: time.Now().UTC().Truncate(time.Second), By: o.Actor(), Reason: req.Reason, Primary: primary}
		}
		return nil
	})
	if err != nil {
		return err
	}
	n.Wake()
	if req.Leave {
		o.IfAborted("%s is out of maintenance; it takes its part again by itself", req.Node)
		n.Event(api.EventOperation, req.Node, o.Actor(), "%s is out of maintenance", req.Node)
		return nil
	}
	o.IfAborted("%s is in maintenance, and may not have taken notice yet", req.Node)
	n.Event(api.EventOperation, req.Node, o.Actor(), "%s is in maintenance%s", req.Node, api.Because(req.Reason))
	return nil
}

// patroniSees says whether a node's Patroni shows the tags that it should, and
// whether it runs at all.
func patroniSees(v patroni.ClusterView, m cluster.Member) (shown, runs bool) {
	k, ok := v.Member(m.Name)
	want := node.MaintenanceTags(m)
	return ok && (k.Tags["nofailover"] == true) == want.NoFailover && (k.Tags["nosync"] == true) == want.NoSync, ok
}

// waitTagged waits until a node's Patroni has taken notice of its maintenance, and
// no commit waits for it.
func waitTagged(ctx context.Context, n *node.Node, o *ops.Run, name string) error {
	wake := switchover.Waker(n)
	return ops.PollUntil(ctx, o, 100*time.Millisecond, "wait until "+name+" has taken notice", func(ctx context.Context) (string, bool, error) {
		m, l, err := freshMember(ctx, n, name)
		shown, runs := patroniSees(l.View, m)
		switch {
		case err != nil: // etcd may elect a leader of its own just now
			return "", false, nil
		case m.Maintenance == nil:
			return "", false, fmt.Errorf("%s has been taken out of maintenance meanwhile", name)
		case m.Role != cluster.RoleData:
			o.Report("%s is in maintenance", name)
		case !runs:
			o.Report("%s is in maintenance; its Patroni does not run and takes notice when it starts", name)
		case !shown:
			wake(ctx, name)
			return "for the Patroni of " + name + " to take notice", false, nil
		case slices.Contains(l.View.Sync.Standbys, name) && !m.Maintenance.Primary:
			wake(ctx, l.View.Leader)
			return "", false, nil
		case m.Maintenance.Primary:
			o.Report("%s is in maintenance and stays the primary: to stop it stops the database", name)
		default:
			o.Report("%s is in maintenance: it is not promoted, and no commit waits for it", name)
		}
		return "", true, nil
	})
}

// waitBack waits until a node takes its part again.
func waitBack(ctx context.Context, n *node.Node, o *ops.Run, name string) error {
	wake := switchover.Waker(n)
	return ops.PollUntil(ctx, o, 100*time.Millisecond, "wait until "+name+" takes its part again", func(ctx context.Context) (string, bool, error) {
		m, l, err := freshMember(ctx, n, name)
		shown, runs := patroniSees(l.View, m)
		_, answers := n.Peers.RecentReports()[l.View.Leader]
		back := backText(name, l.View, answers || l.View.Leader == n.Config.Name)
		switch {
		case err != nil:
			return "", false, nil
		case m.Role != cluster.RoleData:
			o.Report("%s is out of maintenance", name)
		case !runs:
			o.Report("%s is out of maintenance, but its Patroni does not run: start it (systemctl start pgha)", name)
		case !shown:
			wake(ctx, name)
			return "", false, nil
		case back != "":
			o.Report("%s is out of maintenance%s", name, back)
		default:
			wake(ctx, l.View.Leader)
			return "until " + name + " is in sync again", false, nil
		}
		return "", true, nil
	})
}

// backText says what has become of a node that is out of maintenance, or "" while it is not
// in sync yet. answers says whether the primary does.
func backText(name string, v patroni.ClusterView, answers bool) string {
	switch {
	case v.Leader == "" || v.Leader == name || !v.Synchronous() || slices.Contains(v.Sync.Standbys, name):
		return " and takes its part again"
	case !answers:
		return ", and the primary " + v.Leader + " does not answer: pgha status"
	}
	return ""
}

// freshMember reads a member of the roster, and who leads.
func freshMember(ctx context.Context, n *node.Node, name string) (cluster.Member, node.Leadership, error) {
	store, err := n.Store()
	if err != nil {
		return cluster.Member{}, node.Leadership{}, err
	}
	members, _, err := store.Members(ctx)
	if err != nil {
		return cluster.Member{}, node.Leadership{}, err
	}
	m, err := node.FindMember(members, name)
	if err != nil {
		return cluster.Member{}, node.Leadership{}, err
	}
	l, err := n.Leadership(ctx)
	return m, l, err
}
