package switchover

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/advice"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

// failoverObservation is the input to decideFailover.
type failoverObservation struct {
	serving  string // the serving primary, or ""
	paused   bool
	commits  gate.Commits
	optime   uint64 // the last primary's last reported LSN
	systemID string // database system identifier; "" if unknown
	members  []api.MemberStatus
}

// candidates evaluates the data nodes and returns the best first.
func (o failoverObservation) candidates(analysis node.LossAnalysis) []api.Candidate {
	head := o.optime
	for _, m := range o.members {
		head = max(head, m.LSN)
	}
	last := cmp.Or(o.commits.Last, "the last primary")
	var out []api.Candidate
	for _, m := range o.members {
		if m.Role != cluster.RoleData {
			continue
		}
		c := api.Candidate{Name: m.Name, State: m.State, Timeline: m.Timeline, LSN: m.LSN,
			LagBytes: -1, Sync: slices.Contains(o.commits.Standbys, m.Name)}
		if m.LSN > 0 && m.Reachable {
			c.LagBytes = int64(head - m.LSN)
		}
		c.Unfit = promotionBlocker(m)
		if c.Unfit == "" && m.DataDir.IsAbsent() { // its server may still run
			c.Unfit = "its data directory is " + string(m.DataDir.State)
		}
		if c.Unfit == "" && o.systemID != "" && m.SystemID != "" && m.SystemID != o.systemID {
			// Its timeline may be higher but is not comparable.
			c.Unfit = fmt.Sprintf("its system identifier (%s) differs from the cluster's (%s); its data may predate a major upgrade", m.SystemID, o.systemID)
		}
		switch loss := analysis.Loss(m.Name); {
		case c.Unfit != "", loss == gate.LossNone:
		case loss == gate.LossMissing:
			c.Loss = "may lose acknowledged commits: its WAL ends before that of the last primary"
		case len(o.commits.AnyOf) > 0:
			c.Loss = "may lose commits that only " + strings.Join(o.commits.AnyOf, " or ") + " confirmed"
		case loss == gate.LossAsync:
			c.Loss = fmt.Sprintf("may lose what %s acknowledged and had not sent: a known lag of %s, "+
				"plus all commits since its last report",
				last, api.LagText(c.LagBytes))
		default:
			c.Loss = fmt.Sprintf("may lose what %s acknowledged alone: a known lag of %s, plus all commits since its last report",
				last, api.LagText(c.LagBytes))
		}
		out = append(out, c)
	}
	rank := func(c api.Candidate) int {
		switch {
		case c.Unfit != "":
			return 2
		case c.Loss != "":
			return 1
		}
		return 0
	}
	slices.SortStableFunc(out, func(a, b api.Candidate) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(b.Timeline, a.Timeline), cmp.Compare(b.LSN, a.LSN))
	})
	return out
}

// decideFailover selects the node to promote when there is no primary. A refusal has the candidates too.
func decideFailover(o failoverObservation, req api.FailoverRequest) (api.FailoverPlan, error) {
	analysis := node.AnalyzeLoss(o.commits, o.members)
	all := o.candidates(analysis)
	plan := api.FailoverPlan{Candidates: all}
	i := 0
	if req.Target != "" {
		i = slices.IndexFunc(all, func(c api.Candidate) bool { return c.Name == req.Target })
	}
	switch {
	case i < 0 && slices.ContainsFunc(o.members, func(m api.MemberStatus) bool { return m.Name == req.Target }):
		return plan, cluster.Errorf(cluster.CodeBadRequest,
			"%s is a witness and has no PostgreSQL: name a data node", req.Target)
	case i < 0:
		var known []string
		for _, m := range o.members {
			known = append(known, m.Name)
		}
		return plan, node.UnknownNodeError(req.Target, known)
	case o.serving != "":
		return plan, cluster.Errorf(cluster.CodeConflict,
			"%s is the primary and serves: to move the primary use pgha switchover", o.serving)
	case o.paused:
		return plan, cluster.Errorf(cluster.CodeConflict,
			"automatic failover is paused, so no replica can be promoted: pgha resume; "+
				"a replica with all commits then takes over automatically")
	case len(all) == 0:
		return plan, cluster.Errorf(cluster.CodeConflict, "there is no data node")
	}
	c := all[i]
	plan.Promotes, plan.Alternative = c, analysis.Alternative(c.Name)
	if c.Loss != "" {
		plan.NewerCopies = advice.DescribeNewerCopies(o.members, c.Name, gate.Position{Timeline: c.Timeline, LSN: c.LSN})
	}
	switch {
	case c.Unfit != "" && req.Target != "":
		return plan, cluster.Errorf(cluster.CodeConflict, "%s cannot be promoted: %s", c.Name, c.Unfit)
	case c.Unfit != "":
		var reasons []string
		for _, c := range all {
			reasons = append(reasons, c.Name+": "+c.Unfit)
		}
		return plan, cluster.Errorf(cluster.CodeConflict, "no node can be promoted: %s", strings.Join(reasons, "; "))
	case c.Loss != "" && !req.AllowDataLoss && plan.Alternative != "":
		return plan, cluster.Errorf(cluster.CodeConflict, "promoting %s %s; %s", c.Name, c.Loss, plan.Alternative)
	case c.Loss != "" && !req.AllowDataLoss && plan.NewerCopies != "":
		return plan, cluster.Errorf(cluster.CodeConflict, "promoting %s %s; %s: see pgha status, or give that up with --allow-data-loss",
			c.Name, c.Loss, plan.NewerCopies)
	case c.Loss != "" && !req.AllowDataLoss:
		source := cmp.Or(o.commits.Last, "the last primary")
		if source == c.Name {
			source = "a node with these commits"
		}
		return plan, cluster.Errorf(cluster.CodeConflict, "promoting %s %s: bring %s back if you can; if not, repeat with --allow-data-loss",
			c.Name, c.Loss, source)
	}
	return plan, nil
}

// observeFailover observes the candidates. It waits briefly for an unreachable node whose Patroni session is alive, because that
// node may have commits that all others lack.
func observeFailover(ctx context.Context, n *node.Node, l node.Leadership, serving string) failoverObservation {
	o := failoverObservation{
		serving: serving, paused: l.View.Paused, commits: l.Commits(), optime: l.View.Status.Optime, systemID: l.View.SystemID,
	}
	for start := time.Now(); ; {
		o.members = n.Status(ctx).Members
		if !hasUnreachableLiveNode(o.members, l) || time.Since(start) > busyMemberTimeout || !poll.Sleep(ctx, time.Second) {
			return o
		}
	}
}

// hasUnreachableLiveNode reports whether an unreachable data node may be alive. It ignores the last primary and its designated
// successor, which are presumed lost.
func hasUnreachableLiveNode(members []api.MemberStatus, l node.Leadership) bool {
	return slices.ContainsFunc(members, func(m api.MemberStatus) bool {
		_, session := l.View.Member(m.Name)
		return session && !m.Reachable && m.Name != l.Record.Owner && m.Name != l.Record.LastOpened
	})
}

// PlanFailover is a dry run of a failover. It does not wait until an unreachable primary is certainly fenced; the real failover
// does, and then decides again.
func PlanFailover(ctx context.Context, n *node.Node, req api.FailoverRequest) (api.FailoverPlan, error) {
	if err := n.RequireDataNode("cannot evaluate the data nodes"); err != nil {
		return api.FailoverPlan{}, err
	}
	l, err := n.Leadership(ctx)
	if err != nil {
		return api.FailoverPlan{}, err
	}
	if l.Record.Owner == "" {
		return api.FailoverPlan{}, neverHadPrimaryError()
	}
	serving := ""
	if l.Record.State != gate.Closed && isServing(ctx, n, l.Record.Owner) {
		serving = l.Record.Owner
	}
	return decideFailover(observeFailover(ctx, n, l, serving), req)
}

func neverHadPrimaryError() error {
	return cluster.Errorf(cluster.CodeConflict, "this cluster has never had a primary: see pgha status")
}

// failover promotes a replica when there is no primary and none is promoted automatically.
func failover(ctx context.Context, n *node.Node, o *ops.Run, req api.FailoverRequest) (api.HandOverResult, error) {
	l, serving, err := waitFenced(ctx, n, o)
	if err != nil {
		return api.HandOverResult{}, err
	}
	plan, err := decideFailover(observeFailover(ctx, n, l, serving), req)
	if serving == "" {
		for _, c := range plan.Candidates {
			o.Report("%s", c)
		}
	}
	if err != nil {
		return api.HandOverResult{}, err
	}
	c := plan.Promotes
	if plan.NewerCopies != "" { // --yes skips the plan
		o.Report("warning: %s", plan.NewerCopies)
	}
	if err := assignLeaderKey(ctx, n, l, c, req.AllowDataLoss); err != nil {
		return api.HandOverResult{}, err
	}
	o.Report("%s is selected for promotion", c.Name)
	o.IfAborted("%s was selected and is promoted automatically if possible: pgha status", c.Name)
	t := &tracker{n: n, steps: o, result: api.HandOverResult{From: l.Record.Owner, To: c.Name}}
	err = poll.Report(ctx, o, pollInterval, "promote "+c.Name, func(ctx context.Context) (string, bool, error) {
		current, err := n.Leadership(ctx)
		t.result.Epoch = current.Record.Epoch
		return "", err == nil && current.Serving() == c.Name, nil
	})
	if err != nil {
		return api.HandOverResult{}, fmt.Errorf("%w: pgha logs patroni on %s says why", err, c.Name)
	}
	if err := t.waitWritable(ctx); err != nil {
		return api.HandOverResult{}, err
	}
	n.Event(api.EventRole, c.Name, o.Actor(), "%s was promoted by hand; %s", c.Name, c)
	return t.result, nil
}

// waitFenced waits until the last owner's gate is certainly closed or a primary is serving.
func waitFenced(ctx context.Context, n *node.Node, steps ops.Steps) (l node.Leadership, serving string, err error) {
	if l, err = n.Leadership(ctx); err != nil {
		return l, "", err
	}
	if l.Record.Owner == "" {
		return l, "", neverHadPrimaryError()
	}
	start := time.Now()
	for reported := false; l.Record.State != gate.Closed; reported = true {
		if isServing(ctx, n, l.Record.Owner) {
			return l, l.Record.Owner, nil
		}
		if l.Record.IsSealed() {
			return l, "", cluster.Errorf(cluster.CodeConflict, "%s", advice.DescribeSeal(l.Record.Owner))
		}
		fenceDelay := l.Record.Promise() + gate.Margin(l.Record.Promise())
		if time.Since(start) >= fenceDelay {
			return l, "", nil
		}
		if !reported {
			steps.Report("waiting until %s can no longer accept writes (%s)", l.Record.Owner, fenceDelay.Round(100*time.Millisecond))
		}
		if !poll.Sleep(ctx, 2*pollInterval) {
			return l, "", context.Cause(ctx)
		}
		current, err := n.Leadership(ctx)
		if err != nil {
			return l, "", err
		}
		changed := current.Rev != l.Rev
		l = current // the sync state can change independently of the record
		if changed {
			start = time.Now()
			if owner := l.Serving(); owner != "" {
				return l, owner, nil // it renews its lease, even if unreachable from here
			}
		}
	}
	return l, "", nil
}

// isServing asks a node whether it accepts writes.
func isServing(ctx context.Context, n *node.Node, name string) bool {
	m, err := n.Member(name)
	if err != nil {
		return false
	}
	r, err := n.FetchReport(ctx, m)
	return err == nil && AcceptsWrites(r)
}

// AcceptsWrites reports whether the node's gate passes clients to a writable PostgreSQL.
func AcceptsWrites(r api.Report) bool {
	return r.Gate.AdmitsWriters() && r.Postgres.Role == api.Primary
}

// assignLeaderKey overwrites Patroni's leader key with the candidate's name and etcd lease, if nothing has changed since l was
// read. The candidate's Patroni promotes it once the gate admits it. The key is never deleted; see docs/design/fencing.md.
//
// Unless allowLoss is set, the sync state must also be unchanged.
func assignLeaderKey(ctx context.Context, n *node.Node, l node.Leadership, candidate api.Candidate, allowLoss bool) error {
	name := candidate.Name
	c, err := n.Etcd()
	if err != nil {
		return err
	}
	m, ok := l.View.Member(name)
	if !ok || m.LeaseID == 0 {
		return cluster.Errorf(cluster.CodeConflict, "the Patroni of %s has no session in etcd: pgha logs patroni on %s", name, name)
	}
	prefix := patroni.Prefix(n.Config.Cluster)
	leader := prefix + patroni.KeyLeader
	leaderUnchanged := clientv3.Compare(clientv3.CreateRevision(leader), "=", 0)
	if l.View.Leader != "" {
		leaderUnchanged = clientv3.Compare(clientv3.Value(leader), "=", l.View.Leader)
	}
	conditions := []clientv3.Cmp{
		leaderUnchanged,
		clientv3.Compare(clientv3.ModRevision(n.GateKey()), "=", l.Rev),
		clientv3.Compare(clientv3.ModRevision(prefix+patroni.KeyConfig), "=", l.View.ModRevisions[patroni.KeyConfig]),
		clientv3.Compare(clientv3.LeaseValue(prefix+patroni.KeyMembers+name), "=", m.LeaseID),
	}
	if !allowLoss {
		conditions = append(conditions,
			clientv3.Compare(clientv3.ModRevision(prefix+patroni.KeySync), "=", l.View.ModRevisions[patroni.KeySync]))
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	// With allowLoss the sync key is not compared, so even a candidate without a known loss may lack commits.
	config, err := l.View.SkipTimelines(max(candidate.Timeline, l.Record.Acked.Timeline), patroni.UnrecordedPromotions, allowLoss)
	if err != nil {
		return err
	}
	writes := []clientv3.Op{
		clientv3.OpPut(prefix+patroni.KeyConfig, config), // first: Patroni must not see the leader key without it
		clientv3.OpPut(leader, name, clientv3.WithLease(clientv3.LeaseID(m.LeaseID))),
		clientv3.OpDelete(prefix + patroni.KeyFailover),
	}
	// The watermark would forbid the promotion. A new revision of the record only makes candidates wait again.
	if record := l.Record; allowLoss && record.Acked != (gate.Watermark{}) {
		record.Seq, record.Acked = record.Seq+1, gate.Watermark{}
		writes = append(writes, clientv3.OpPut(n.GateKey(), record.Encode()))
	}
	r, err := c.Txn(ctx).If(conditions...).Then(writes...).Commit()
	switch {
	case err != nil:
		return fmt.Errorf("assign the leader key to %s: %w", name, err)
	case !r.Succeeded:
		return cluster.Errorf(cluster.CodeConflict, "the leadership has changed just now: see pgha status, and repeat if there is still no primary")
	}
	return nil
}
