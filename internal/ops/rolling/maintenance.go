package rolling

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
)

const maxReasonBytes = 200

// maintenanceObservation is the input to decideMaintenance.
type maintenanceObservation struct {
	node          string
	leave         bool
	force         bool
	leader        string
	switchoverErr error // nil if a replica can take over
	members       []switchover.Member
}

type maintenanceAction string

const (
	maintenanceNone        maintenanceAction = ""
	maintenanceSwitchover  maintenanceAction = "switch over, then mark"
	maintenanceMark        maintenanceAction = "mark"
	maintenanceKeepPrimary maintenanceAction = "mark the primary as it is"
	maintenanceUnmark      maintenanceAction = "unmark"
)

// decideMaintenance returns the action that puts a node into maintenance or takes it out.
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
		if other.Maintenance != nil && other.Name != o.node && !other.Remote && !m.Remote {
			return maintenanceNone, cluster.Errorf(cluster.CodeConflict,
				"%s is in maintenance already, and the cluster cannot do without two nodes: pgha maintenance leave %s first", other.Name, other.Name)
		}
	}
	switch {
	case m.Name != o.leader:
		return maintenanceMark, nil
	case o.switchoverErr == nil:
		return maintenanceSwitchover, nil
	case o.force:
		return maintenanceKeepPrimary, nil
	}
	return maintenanceNone, cluster.Errorf(cluster.CodeConflict,
		"%s is the primary, and %v; with --force it stays the primary, and stopping it causes an outage", o.node, o.switchoverErr)
}

// observeMaintenance observes the cluster. Leaving maintenance needs only the member list: a lost primary must not keep its
// successor in maintenance.
func observeMaintenance(ctx context.Context, n *node.Node, leave bool) (o switchover.Observation, err error) {
	if !leave {
		o, _, err = switchover.Observe(ctx, n)
		return o, err
	}
	for _, m := range n.World().Members {
		o.Members = append(o.Members,
			switchover.Member{MemberStatus: api.MemberStatus{Name: m.Name, Role: m.Role, Maintenance: m.Maintenance}})
	}
	return o, nil
}

// evaluateMaintenance validates req, defaults req.Node to this node and returns the action to take.
func evaluateMaintenance(
	ctx context.Context, n *node.Node, req *api.MaintenanceRequest,
) (maintenanceAction, switchover.Observation, error) {
	if len(req.Reason) > maxReasonBytes || strings.ContainsFunc(req.Reason, func(r rune) bool { return r < ' ' }) {
		return maintenanceNone, switchover.Observation{}, cluster.Errorf(cluster.CodeBadRequest,
			"the reason must be one line of at most %d bytes", maxReasonBytes)
	}
	req.Node = cmp.Or(req.Node, n.Config.Name)
	obs, err := observeMaintenance(ctx, n, req.Leave)
	if err != nil {
		return maintenanceNone, obs, err
	}
	o := maintenanceObservation{node: req.Node, leave: req.Leave, force: req.Force, members: obs.Members, leader: obs.Leader}
	if o.leader != "" {
		_, o.switchoverErr = switchover.Decide(obs, "")
	}
	action, err := decideMaintenance(o)
	return action, obs, err
}

// runMaintenance enters or leaves maintenance.
func runMaintenance(ctx context.Context, n *node.Node, o *ops.Run, req api.MaintenanceRequest) (any, error) {
	action, _, err := evaluateMaintenance(ctx, n, &req)
	if err != nil {
		return nil, err
	}
	switch action {
	case maintenanceSwitchover:
		if _, err := switchover.Execute(ctx, n, o, ""); err != nil {
			return nil, err
		}
		o.IfAborted("the primary has switched over; %s is not in maintenance yet: repeat the command", req.Node)
	case maintenanceKeepPrimary:
		o.Report("no replica can take over: %s stays the primary", req.Node)
	case maintenanceNone:
		if req.Leave {
			o.Report("%s is not in maintenance", req.Node)
		} else {
			o.Report("%s is in maintenance already", req.Node)
		}
	}
	if action != maintenanceNone {
		if err := storeMaintenance(ctx, n, o, req, action == maintenanceKeepPrimary); err != nil {
			return nil, err
		}
	}
	if req.Leave {
		return nil, waitInService(ctx, n, o, req.Node)
	}
	return nil, waitInMaintenance(ctx, n, o, req.Node)
}

// storeMaintenance sets or clears a node's maintenance flag in the member list.
func storeMaintenance(ctx context.Context, n *node.Node, o *ops.Run, req api.MaintenanceRequest, primary bool) error {
	store, err := n.Store()
	if err != nil {
		return err
	}
	err = store.UpdateMember(ctx, req.Node, func(m *cluster.Member) error {
		m.Maintenance = nil
		if !req.Leave {
			m.Maintenance = &cluster.Maintenance{Since: time.Now().UTC().Truncate(time.Second),
				By: o.Actor(), Reason: req.Reason, Primary: primary}
		}
		return nil
	})
	if err != nil {
		return err
	}
	n.Wake()
	if req.Leave {
		o.IfAborted("%s is out of maintenance and returns to service automatically", req.Node)
		n.Event(api.EventOperation, req.Node, o.Actor(), "%s is out of maintenance", req.Node)
		return nil
	}
	o.IfAborted("%s is in maintenance, but may not have applied the change yet", req.Node)
	n.Event(api.EventOperation, req.Node, o.Actor(), "%s is in maintenance%s", req.Node, api.Because(req.Reason))
	return nil
}

// checkPatroniTags reports whether a node's Patroni publishes the expected tags, and whether it is running.
func checkPatroniTags(w node.World, v patroni.ClusterView, m cluster.Member) (applied, running bool) {
	k, ok := v.Member(m.Name)
	want := w.Tags(m)
	return ok && k.NoFailover() == want.NoFailover && k.NoSync() == want.NoSync, ok
}

// waitInMaintenance waits until Patroni has applied a node's maintenance tags and no commit waits for the node.
func waitInMaintenance(ctx context.Context, n *node.Node, o *ops.Run, name string) error {
	wake := switchover.NewPatroniWaker(n)
	return poll.Report(ctx, o, 100*time.Millisecond, "wait until "+name+" has applied the change",
		func(ctx context.Context) (string, bool, error) {
			m, l, err := readMember(ctx, n, name)
			applied, running := checkPatroniTags(n.World(), l.View, m)
			switch {
			case err != nil: // an etcd election may be in progress
				return "", false, nil
			case m.Maintenance == nil:
				return "", false, fmt.Errorf("%s has been taken out of maintenance meanwhile", name)
			case m.Role != cluster.RoleData:
				o.Report("%s is in maintenance", name)
			case !running:
				o.Report("%s is in maintenance; its Patroni is not running and applies the change when it starts", name)
			case !applied:
				wake(ctx, name)
				return "for " + name + " to apply the change", false, nil
			case slices.Contains(l.View.Sync.Standbys, name) && !m.Maintenance.Primary:
				wake(ctx, l.View.Leader)
				return "", false, nil
			case m.Maintenance.Primary:
				o.Report("%s is in maintenance and stays the primary: stopping it causes an outage", name)
			default:
				o.Report("%s is in maintenance: it is not promoted, and no commit waits for it", name)
			}
			return "", true, nil
		})
}

// waitInService waits until a node has resumed its role after maintenance.
func waitInService(ctx context.Context, n *node.Node, o *ops.Run, name string) error {
	defer switchover.WatchCatchUp(ctx, n, name)()
	wake := switchover.NewPatroniWaker(n)
	return poll.Report(ctx, o, 100*time.Millisecond, "wait until "+name+" is back in service",
		func(ctx context.Context) (string, bool, error) {
			m, l, err := readMember(ctx, n, name)
			applied, running := checkPatroniTags(n.World(), l.View, m)
			_, primaryReachable := n.Peers.RecentReports()[l.View.Leader]
			suffix := inServiceText(name, l.View, primaryReachable || n.HoldsLeaderKey(l.View))
			switch {
			case err != nil:
				return "", false, nil
			case m.Role != cluster.RoleData:
				o.Report("%s is out of maintenance", name)
			case !running:
				o.Report("%s is out of maintenance, but its Patroni is not running: start it (systemctl start pgha)", name)
			case !applied:
				wake(ctx, name)
				return "", false, nil
			case suffix != "":
				o.Report("%s is out of maintenance%s", name, suffix)
			default:
				wake(ctx, l.View.Leader)
				return "until " + name + " is in sync again", false, nil
			}
			return "", true, nil
		})
}

// inServiceText describes a node that has left maintenance, or returns "" until it is in sync.
func inServiceText(name string, v patroni.ClusterView, primaryReachable bool) string {
	switch m, _ := v.Member(name); {
	case v.Leader == "" || v.Leader == name || !v.Synchronous() || len(v.Sync.Standbys) > 0 || m.NoSync():
		return " and back in service"
	case !primaryReachable:
		return ", and the primary " + v.Leader + " does not answer: pgha status"
	}
	return ""
}

// readMember reads a member and the leadership state from etcd.
func readMember(ctx context.Context, n *node.Node, name string) (cluster.Member, node.Leadership, error) {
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
