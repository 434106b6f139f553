package switchover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

const (
	// scheduleEvery is how often it is looked whether a planned switchover is due.
	scheduleEvery = time.Second
	// scheduleLate is how late a planned switchover may still be carried out, as
	// after a failover at that very time. Later nobody expects it any more.
	scheduleLate = 5 * time.Minute

	// KeySchedule is where the plan stands, below the cluster's own prefix.
	KeySchedule = "switchover"
)

// planObservation is what decidePlan looks at.
type planObservation struct {
	now, at time.Time
	target  string
	planned *node.ScheduledSwitchover
	leader  string
	members []Member
}

// decidePlan says why a switchover cannot be planned, or nil. What may change
// until then is looked at when the time has come.
func decidePlan(o planObservation) error {
	i := slices.IndexFunc(o.members, func(m Member) bool { return m.Name == o.target })
	switch {
	case o.planned != nil:
		return cluster.Errorf(cluster.CodeConflict, "there is a %s already: pgha switchover --cancel first", o.planned)
	case !o.at.After(o.now):
		return cluster.Errorf(cluster.CodeBadRequest, "%s is not in the future: it is %s now", o.at.UTC().Format(time.RFC3339), o.now.UTC().Format(time.RFC3339))
	case o.target == "":
		return nil
	case i < 0:
		return node.UnknownNodeError(o.target, Names(o.members))
	case o.members[i].Role == cluster.RoleWitness:
		return cluster.Errorf(cluster.CodeBadRequest, "%s is a witness and has no PostgreSQL: name a data node", o.target)
	case o.members[i].Maintenance != nil:
		return cluster.Errorf(cluster.CodeConflict, "%s is in maintenance (pgha maintenance leave %s)", o.target, o.target)
	case o.target == o.leader:
		return cluster.Errorf(cluster.CodeConflict, "%s is the primary already", o.target)
	}
	return nil
}

func observePlan(s api.Status, req api.SwitchoverRequest, planned *node.ScheduledSwitchover) planObservation {
	o := planObservation{now: time.Now(), at: req.At, target: req.Target, planned: planned, leader: s.Leader}
	for _, m := range s.Members {
		o.members = append(o.members, Member{MemberStatus: m})
	}
	return o
}

// schedule plans a switchover.
func schedule(ctx context.Context, n *node.Node, o *ops.Run, req api.SwitchoverRequest) (any, error) {
	store, err := n.Store()
	if err != nil {
		return nil, err
	}
	planned, err := Planned(ctx, &store.Reader)
	if err != nil {
		return nil, err
	}
	seen := observePlan(n.Status(ctx), req, planned)
	if err := decidePlan(seen); err != nil {
		return nil, err
	}
	p := api.PlannedSwitchover{At: req.At.UTC().Truncate(time.Second), Target: req.Target, From: seen.leader, By: o.Actor()}
	value, err := json.Marshal(p)
	if err != nil {
		return nil, fmt.Errorf("encode planned switchover: %w", err)
	}
	c, err := n.Etcd()
	if err != nil {
		return nil, err
	}
	if _, err := c.Put(ctx, scheduleKey(n), string(value)); err != nil {
		return nil, fmt.Errorf("store planned switchover: %w", err)
	}
	n.Wake()
	o.Report("planned: %s", p)
	return p, nil
}

func cancelSwitchover(ctx context.Context, n *node.Node, o *ops.Run) (any, error) {
	plans, err := cancellable(ctx, n)
	if err != nil {
		return nil, err
	}
	for _, p := range plans {
		if ok, err := takePlan(ctx, n, *p); err != nil || !ok {
			return nil, errors.Join(err, cluster.Errorf(cluster.CodeConflict, "the %s has just been carried out", p))
		}
		o.Report("cancelled: %s", p)
	}
	return plans[0], nil
}

// cancellable are the planned switchover, and what Patroni itself was asked for. It is a
// refusal that there is neither.
func cancellable(ctx context.Context, n *node.Node) (plans []*node.ScheduledSwitchover, err error) {
	store, err := n.Store()
	if err != nil {
		return nil, err
	}
	planned, err := Planned(ctx, &store.Reader)
	if err != nil {
		return nil, err
	}
	l, err := n.Leadership(ctx)
	if err != nil {
		return nil, err
	}
	if planned != nil {
		plans = append(plans, planned)
	}
	if p := asked(l); p != nil {
		p.Key = patroni.Prefix(n.Config.Cluster) + patroni.KeyFailover
		plans = append(plans, p)
	}
	if len(plans) == 0 {
		return nil, cluster.Errorf(cluster.CodeConflict, "no switchover is planned")
	}
	return plans, nil
}

// asked is what Patroni was asked for and has not done, nil for nothing: with patronictl,
// or by somebody who has given up.
func asked(l node.Leadership) *node.ScheduledSwitchover {
	r := l.View.Later
	if l.View.Request.Pending(l.Record.Owner) != "" {
		r = l.View.Request
	}
	if r == (patroni.Request{}) {
		return nil
	}
	if r.At.IsZero() {
		r.At = time.Now()
	}
	return &node.ScheduledSwitchover{PlannedSwitchover: api.PlannedSwitchover{At: r.At, Target: r.Member, By: "patronictl"}, Rev: l.View.ModRevisions[patroni.KeyFailover]}
}

func scheduleKey(n *node.Node) string {
	return cluster.NewStore(nil, n.State.ClusterID).Prefix() + KeySchedule
}

// Planned reads the plan, nil for none.
func Planned(ctx context.Context, store *cluster.Reader) (*node.ScheduledSwitchover, error) {
	var p node.ScheduledSwitchover
	rev, ok, err := store.Value(ctx, KeySchedule, &p.PlannedSwitchover)
	if err != nil {
		return nil, fmt.Errorf("read planned switchover: %w", err)
	}
	if !ok {
		return nil, nil
	}
	p.Key, p.Rev = store.Prefix()+KeySchedule, rev
	return &p, nil
}

// takePlan deletes a plan, and says whether it was there: whoever has deleted it
// carries it out.
func takePlan(ctx context.Context, n *node.Node, p node.ScheduledSwitchover) (bool, error) {
	c, err := n.Etcd()
	if err != nil {
		return false, err
	}
	r, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(p.Key), "=", p.Rev)).Then(clientv3.OpDelete(p.Key)).Commit()
	if err != nil {
		return false, fmt.Errorf("take planned switchover: %w", err)
	}
	n.Wake()
	return r.Succeeded, nil
}

type planAction string

const (
	planWait planAction = ""
	planDo   planAction = "carry it out"
	planDrop planAction = "drop it"
)

// decideDue says what this node does about a planned switchover.
func decideDue(p api.PlannedSwitchover, self, primary string, now time.Time) (planAction, string) {
	switch {
	case primary != self:
		return planWait, "another node is the primary"
	case now.Before(p.At):
		return planWait, "it is not due"
	case now.After(p.At.Add(scheduleLate)):
		return planDrop, fmt.Sprintf("nobody could carry it out within %s", scheduleLate)
	case p.Target == self:
		return planDrop, self + " is the primary already"
	case p.Target == "" && p.From != "" && p.From != self: // after a failover it would lead back to who was lost
		return planDrop, fmt.Sprintf("it was to take %s from its place, and %s is the primary now", p.From, self)
	}
	return planDo, "it is due"
}

// CarryOut carries planned switchovers out, on the node that is the primary when
// the time has come: primary says whether this one is.
func CarryOut(ctx context.Context, n *node.Node, runner *ops.Runner, primary func() bool) error {
	var refused struct {
		rev int64
		why error // the last time
	}
	for node.WaitTick(ctx, scheduleEvery) {
		p := n.World().Planned
		if p == nil {
			continue
		}
		leader := ""
		if primary() {
			leader = n.Config.Name
		}
		switch what, why := decideDue(p.PlannedSwitchover, n.Config.Name, leader, time.Now()); what {
		case planDrop:
			if refused.rev == p.Rev {
				why = fmt.Sprintf("%s: %v", why, refused.why)
			}
			if ok, err := takePlan(ctx, n, *p); err == nil && ok {
				n.Event(api.EventOperation, p.Target, api.ActorPgha, "the %s is dropped: %s", p, why)
			}
		case planDo:
			_, _, _, err := choose(ctx, n, p.Target) // what is refused now may be possible in a moment
			if err == nil {
				req := api.OperationRequest{ID: "planned", Actor: "planned", Timeout: scheduleLate}
				end := runner.Do(ctx, due(p), req, func(api.OperationLine) {})
				if end.Error == nil {
					continue
				}
				err = end.Error
			}
			if refused.rev != p.Rev { // it is tried again until it is too late
				n.Log.Warn("planned switchover not carried out", "plan", p.String(), "err", err)
			}
			refused.rev, refused.why = p.Rev, err
		}
	}
	return nil
}

// due is the operation that carries a plan out.
func due(p *node.ScheduledSwitchover) ops.Spec {
	return ops.Implement(api.OpSwitchover, ops.Lock|ops.DataNode, nil,
		func(ctx context.Context, n *node.Node, o *ops.Run, _ api.SwitchoverRequest) (any, error) {
			if ok, err := takePlan(ctx, n, *p); err != nil || !ok {
				return nil, errors.Join(err, errors.New("somebody else has taken it"))
			}
			n.Event(api.EventOperation, p.Target, p.By, "carrying out the planned %s", p)
			r, err := Move(ctx, n, o, p.Target, true)
			if err != nil {
				n.Event(api.EventOperation, p.Target, p.By, "the planned %s has failed: %v", p, err)
			}
			return r, err
		})
}
