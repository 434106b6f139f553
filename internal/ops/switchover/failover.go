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
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

// forcedTimelineDistance leaves room for promotions that a lost node made but could not record in etcd.
const forcedTimelineDistance = 10

// failoverObservation is what decideFailover looks at.
type failoverObservation struct {
	serving string // a primary that serves; "" = there is none
	paused  bool
	async   bool
	last    string   // the node that had every acknowledged commit last
	syncOf  string   // whose sync key it is
	standby []string // who is in it, each with every acknowledged commit; nil when that is not sure
	optime  uint64   // the last primary's position as it reported it last
	system  string   // the identifier of the cluster's database; "" = not known
	members []api.MemberStatus
}

// candidates judges each data node, the best first.
func (o failoverObservation) candidates() []api.Candidate {
	head := o.optime
	for _, m := range o.members {
		head = max(head, m.LSN)
	}
	last := cmp.Or(o.last, "the last primary")
	var out []api.Candidate
	for _, m := range o.members {
		if m.Role != cluster.RoleData {
			continue
		}
		c := api.Candidate{Name: m.Name, State: m.State, Timeline: m.Timeline, LSN: m.LSN, LagBytes: -1, Sync: slices.Contains(o.standby, m.Name)}
		if m.LSN > 0 && m.Reachable {
			c.LagBytes = int64(head - m.LSN)
		}
		if c.Unfit = unfit(m); c.Unfit == "" && o.system != "" && m.SystemID != "" && m.SystemID != o.system {
			// Its timeline may be higher, and says nothing.
			c.Unfit = fmt.Sprintf("its data is of another system (%s) than the cluster's (%s), as that from before a major upgrade is", m.SystemID, o.system)
		}
		switch {
		case c.Unfit != "":
		case m.LacksCommits && (c.Sync || m.Name == o.last):
			c.Loss = "loses acknowledged commits, which are missing from its WAL"
		case m.Name == o.last:
		case c.Sync && o.syncOf == o.last && !o.async:
		case o.async:
			c.Loss = fmt.Sprintf("may lose what %s acknowledged and had not sent: %s of what is known, and all since its last report", last, api.LagText(c.LagBytes))
		default:
			c.Loss = fmt.Sprintf("may lose what %s acknowledged alone: %s of what is known, and all since its last report", last, api.LagText(c.LagBytes))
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

// decideFailover names the node to promote where there is no primary.
func decideFailover(o failoverObservation, req api.FailoverRequest) (api.Candidate, error) {
	all := o.candidates()
	i := 0
	if req.Target != "" {
		i = slices.IndexFunc(all, func(c api.Candidate) bool { return c.Name == req.Target })
	}
	switch {
	case i < 0 && slices.ContainsFunc(o.members, func(m api.MemberStatus) bool { return m.Name == req.Target }):
		return api.Candidate{}, cluster.Errorf(cluster.CodeBadRequest, "%s is a witness and has no PostgreSQL: name a data node", req.Target)
	case i < 0:
		var known []string
		for _, m := range o.members {
			known = append(known, m.Name)
		}
		return api.Candidate{}, node.UnknownNodeError(req.Target, known)
	case o.serving != "":
		return api.Candidate{}, cluster.Errorf(cluster.CodeConflict, "%s is the primary and serves: to move the primary use pgha switchover", o.serving)
	case o.paused:
		return api.Candidate{}, cluster.Errorf(cluster.CodeConflict, "automatic failover is paused, and nobody is promoted meanwhile: pgha resume; a replica that has everything then takes over by itself")
	case len(all) == 0:
		return api.Candidate{}, cluster.Errorf(cluster.CodeConflict, "there is no data node")
	}
	c := all[i]
	switch {
	case c.Unfit != "" && req.Target != "":
		return c, cluster.Errorf(cluster.CodeConflict, "%s cannot be promoted: %s", c.Name, c.Unfit)
	case c.Unfit != "":
		var why []string
		for _, c := range all {
			why = append(why, c.Name+": "+c.Unfit)
		}
		return c, cluster.Errorf(cluster.CodeConflict, "nobody can be promoted: %s", strings.Join(why, "; "))
	case c.Loss != "" && !req.AllowDataLoss:
		source := cmp.Or(o.last, "the last primary")
		if source == c.Name {
			source = "a node with these commits"
		}
		return c, cluster.Errorf(cluster.CodeConflict, "promoting %s %s: bring %s back if you can; if not, repeat with --allow-data-loss", c.Name, c.Loss, source)
	}
	return c, nil
}

// observeFailover looks at whoever could be promoted. One that is silent while its Patroni holds its
// session may have what all others lack, and is waited for a while.
func observeFailover(ctx context.Context, n *node.Node, l node.Leadership, serving string) failoverObservation {
	o := failoverObservation{
		serving: serving, paused: l.View.Paused, async: !l.View.Synchronous(),
		last: cmp.Or(l.Record.LastOpened, l.Record.Owner), syncOf: l.View.Sync.Leader, optime: l.View.Status.Optime, system: l.View.SystemID,
	}
	if l.View.Sync.Quorum == 0 {
		o.standby = l.View.Sync.Standbys
	}
	for began := time.Now(); ; {
		o.members = n.Status(ctx).Members
		if !silentAlive(o.members, l) || time.Since(began) > hushed || !node.Sleep(ctx, time.Second) {
			return o
		}
	}
}

// silentAlive says whether a data node does not answer that may be alive. The last primary, or who
// was to follow it, is the one that was lost.
func silentAlive(members []api.MemberStatus, l node.Leadership) bool {
	return slices.ContainsFunc(members, func(m api.MemberStatus) bool {
		_, session := l.View.Member(m.Name)
		return session && !m.Reachable && m.Name != l.Record.Owner && m.Name != l.Record.LastOpened
	})
}

// PlanFailover looks at everything and changes nothing. It does not wait until a
// primary that has gone silent is surely shut: the failover does, and decides anew.
func PlanFailover(ctx context.Context, n *node.Node, req api.FailoverRequest) (api.FailoverPlan, error) {
	if err := n.RequireDataNode("cannot judge the data nodes"); err != nil {
		return api.FailoverPlan{}, err
	}
	l, err := n.Leadership(ctx)
	if err != nil {
		return api.FailoverPlan{}, err
	}
	if l.Record.Owner == "" {
		return api.FailoverPlan{}, noPrimaryEver()
	}
	serving := ""
	if l.Record.State != gate.Closed && serves(ctx, n, l.Record.Owner) {
		serving = l.Record.Owner
	}
	o := observeFailover(ctx, n, l, serving)
	c, err := decideFailover(o, req)
	return api.FailoverPlan{Promotes: c, Candidates: o.candidates()}, err
}

func noPrimaryEver() error {
	return cluster.Errorf(cluster.CodeConflict, "this cluster has never had a primary: see pgha status")
}

// failover promotes a replica where there is no primary and none comes by itself.
func failover(ctx context.Context, n *node.Node, o *ops.Run, req api.FailoverRequest) (api.HandOverResult, error) {
	l, serving, err := waitSilent(ctx, n, o)
	if err != nil {
		return api.HandOverResult{}, err
	}
	fo := observeFailover(ctx, n, l, serving)
	if serving == "" {
		for _, c := range fo.candidates() {
			o.Report("%s", c)
		}
	}
	c, err := decideFailover(fo, req)
	if err != nil {
		return api.HandOverResult{}, err
	}
	if err := appoint(ctx, n, l, c, req.AllowDataLoss); err != nil {
		return api.HandOverResult{}, err
	}
	o.Report("%s is appointed", c.Name)
	o.IfAborted("%s was appointed and is promoted by itself if it can be: pgha status", c.Name)
	h := &handing{n: n, tell: o, r: api.HandOverResult{From: l.Record.Owner, To: c.Name}}
	err = ops.PollUntil(ctx, o, handOverPoll, "promote "+c.Name, func(ctx context.Context) (string, bool, error) {
		now, err := n.Leadership(ctx)
		h.r.Epoch = now.Record.Epoch
		return "", err == nil && now.Serving() == c.Name, nil
	})
	if err != nil {
		return api.HandOverResult{}, fmt.Errorf("%w: pgha logs patroni on %s says why", err, c.Name)
	}
	if err := h.waitWritable(ctx); err != nil {
		return api.HandOverResult{}, err
	}
	n.Event(api.EventRole, c.Name, o.Actor(), "%s was promoted by hand; %s", c.Name, c)
	return h.r, nil
}

// waitSilent waits until the last owner's gate is surely shut, or somebody
// serves.
func waitSilent(ctx context.Context, n *node.Node, tell ops.Steps) (l node.Leadership, serving string, err error) {
	if l, err = n.Leadership(ctx); err != nil {
		return l, "", err
	}
	if l.Record.Owner == "" {
		return l, "", noPrimaryEver()
	}
	began := time.Now()
	for told := false; l.Record.State != gate.Closed; told = true {
		if serves(ctx, n, l.Record.Owner) {
			return l, l.Record.Owner, nil
		}
		need := l.Record.Promise() + gate.Margin(l.Record.Promise())
		if time.Since(began) >= need {
			return l, "", nil
		}
		if !told {
			tell.Report("waiting until the gate of %s is surely shut (%s)", l.Record.Owner, need.Round(100*time.Millisecond))
		}
		if !node.Sleep(ctx, 2*handOverPoll) {
			return l, "", context.Cause(ctx)
		}
		now, err := n.Leadership(ctx)
		if err != nil {
			return l, "", err
		}
		moved := now.Rev != l.Rev
		l = now // who is in sync may have changed although the record has not
		if moved {
			began = time.Now()
			if owner := l.Serving(); owner != "" {
				return l, owner, nil // it renews its promise, whether or not it answers this node
			}
		}
	}
	return l, "", nil
}

// serves says whether a node passes clients to a PostgreSQL that takes writes, by
// its own word.
func serves(ctx context.Context, n *node.Node, name string) bool {
	m, err := n.Member(name)
	if err != nil {
		return false
	}
	r, err := n.FetchReport(ctx, m)
	return err == nil && TakesWrites(r)
}

// TakesWrites says whether the node's kernel passes clients to a PostgreSQL that
// takes writes.
func TakesWrites(r api.Report) bool {
	return r.Gate.AdmitsWriters() && r.Postgres.Role == api.Primary
}

// appoint overwrites Patroni's leader key with a member's name, on its own
// session, if nothing has changed since l was read. The member's Patroni promotes
// it after the gate's admission. The key is never deleted: docs/gate.md.
//
// Unless loss was allowed, it must also still be in sync as it was then.
func appoint(ctx context.Context, n *node.Node, l node.Leadership, candidate api.Candidate, allowLoss bool) error {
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
	same := clientv3.Compare(clientv3.CreateRevision(leader), "=", 0)
	if l.View.Leader != "" {
		same = clientv3.Compare(clientv3.Value(leader), "=", l.View.Leader)
	}
	as := []clientv3.Cmp{
		same,
		clientv3.Compare(clientv3.ModRevision(n.GateKey()), "=", l.Rev),
		clientv3.Compare(clientv3.ModRevision(prefix+patroni.KeyConfig), "=", l.View.ModRevisions[patroni.KeyConfig]),
		clientv3.Compare(clientv3.LeaseValue(prefix+patroni.KeyMembers+name), "=", m.LeaseID),
	}
	if !allowLoss {
		as = append(as, clientv3.Compare(clientv3.ModRevision(prefix+patroni.KeySync), "=", l.View.ModRevisions[patroni.KeySync]))
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	// With allowLoss the sync key is not compared, so even a candidate without a known loss may lack commits.
	config, err := l.View.SkipTimelines(max(candidate.Timeline, l.Record.Acked.Timeline), forcedTimelineDistance, allowLoss)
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
	r, err := c.Txn(ctx).If(as...).Then(writes...).Commit()
	switch {
	case err != nil:
		return fmt.Errorf("appoint %s: %w", name, err)
	case !r.Succeeded:
		return cluster.Errorf(cluster.CodeConflict, "the leadership has changed just now: see pgha status, and repeat if there is still no primary")
	}
	return nil
}
