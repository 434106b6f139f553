// Package restart has everything that takes a node's PostgreSQL out of service for a while,
// one node after the other: restarts, new packages, a new copy of the data, maintenance.
package restart

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// successorTimeout is for how long it is waited that a replica that was restarted can
// take over again.
const successorTimeout = time.Minute

// settingsTimeout bounds the question to the primary which settings wait for a restart.
const settingsTimeout = 5 * time.Second

const stopsPostgres = ops.Lock | ops.DataNode | ops.ReplicaOutage

// Operations are all that can be asked for.
var Operations = []ops.Spec{
	ops.Implement(api.OpRestart, stopsPostgres, planRestart, restart),
	ops.Implement(api.OpReload, ops.DataNode, planReload, reload),
	ops.Implement(api.OpReinit, stopsPostgres, planReinit, reinit),
	ops.Implement(api.OpMaintenance, stopsPostgres, planMaintenance, maintenance),
	ops.Implement(api.OpUpgradePostgres, stopsPostgres, planUpgradePostgres, upgradePostgres),
}

// restartObservation is what decideRestart looks at.
type restartObservation struct {
	switchover.Observation
	// pending says by name why a PostgreSQL waits for a restart.
	pending map[string]string
	// unsure are nodes whose Patroni does not say whether settings wait.
	unsure []string
	// programs are those beside PostgreSQL that wait for one, by node.
	programs map[string][]string
	// smaller and larger are the parameters that wait for a restart of the primary and
	// of which no replica may have less than it.
	smaller, larger []string
}

// restartPlan is whom to restart, in order.
type restartPlan struct {
	replicas []string // each in place
	primary  string   // "" = it stays
	handOver bool     // before the primary's turn
	smaller  []string // what the primary takes before these can
	after    []string // replicas, once the primary has restarted
	renew    []string // nodes with other programs to start anew
}

// decideRestart makes the plan. An empty plan says that there is nothing to do.
func decideRestart(o restartObservation, req api.RestartRequest) (restartPlan, error) {
	var p restartPlan
	var data []string
	for _, m := range o.Members {
		if m.Role == cluster.RoleData {
			data = append(data, m.Name)
		}
	}
	named, known := o.Member(req.Node)
	switch {
	case req.Node == "" && !req.Rolling:
		return p, cluster.Errorf(cluster.CodeBadRequest, "which node? Name one of %s, or restart all, one after the other, with --rolling", strings.Join(data, ", "))
	case req.Node != "" && !known:
		return p, node.UnknownNodeError(req.Node, switchover.Names(o.Members))
	case req.Node != "" && named.Role == cluster.RoleWitness:
		return p, cluster.Errorf(cluster.CodeBadRequest, "%s is a witness and has no PostgreSQL: the data nodes are %s", req.Node, strings.Join(data, ", "))
	case o.Leader == "":
		return p, cluster.Errorf(cluster.CodeConflict, "there is no primary now, and no restart can fix that: see pgha status")
	case o.UnderWay != "":
		return p, cluster.Errorf(cluster.CodeConflict, "Patroni has been asked for %s already: wait until it is over", o.UnderWay)
	case req.Rolling && o.Paused:
		return p, cluster.Errorf(cluster.CodeConflict, "automatic failover is paused, and nobody can take over meanwhile: pgha resume first, or restart the nodes one by one by their names")
	}
	if req.Node != "" {
		data = []string{req.Node}
	}
	for _, name := range data {
		m, _ := o.Member(name)
		if req.Pending && slices.Contains(o.unsure, name) {
			return p, cluster.Errorf(cluster.CodeUnavailable, "the Patroni of %s does not answer, and only it knows whether settings wait for a restart: see pgha logs patroni there, and repeat", name)
		}
		if req.Pending && len(o.programs[name]) > 0 {
			p.renew = append(p.renew, name)
		}
		if req.Pending && o.pending[name] == "" {
			continue
		}
		switch {
		case !m.Reachable:
			return p, cluster.Errorf(cluster.CodeConflict, "the pgha of %s does not answer: bring it back first", name)
		case name == o.Leader:
			p.primary, p.handOver = name, req.Rolling
		case req.Rolling && !m.Streaming:
			return p, cluster.Errorf(cluster.CodeConflict, "%s does not stream from %s%s: wait until it does, or restart it alone with pgha restart %s", name, o.Leader, api.Paren(m.State), name)
		default:
			p.replicas = append(p.replicas, name)
		}
	}
	if req.Node == "" && req.Pending && p.primary != "" && len(o.smaller) > 0 {
		// Whoever took over would go on with the larger value.
		p.handOver, p.smaller, p.after = false, o.smaller, p.replicas
		if len(o.larger) == 0 {
			p.replicas = nil
		}
	}
	if p.handOver {
		if _, err := switchover.Decide(o.Observation, ""); err != nil {
			return p, cluster.Errorf(cluster.CodeConflict, "%s; pgha restart %s restarts it in place, and clients wait for that long", err, o.Leader)
		}
	}
	return p, nil
}

func (p restartPlan) empty() bool {
	return len(p.replicas) == 0 && p.primary == "" && len(p.renew) == 0
}

// observeRestart looks at everything that restarts depend on.
func observeRestart(ctx context.Context, n *node.Node) (restartObservation, error) {
	h, _, err := switchover.Observe(ctx, n)
	o := restartObservation{Observation: h, pending: map[string]string{}, programs: map[string][]string{}}
	if err != nil {
		return o, err
	}
	for i := range h.Members {
		m := &h.Members[i]
		if m.Reachable && m.State == node.StatePatroniUnreachable && m.Postgres != "" { // it was asked for a moment only
			waits, err := settingsWait(ctx, n, m.Name)
			if m.SettingsPending = waits; err != nil {
				o.unsure = append(o.unsure, m.Name)
			}
		}
		if !m.SettingsPending && m.Reachable && m.Postgres != "" { // Patroni 4 reports a change a second later than PostgreSQL
			m.SettingsPending = len(pendingParameters(ctx, n, m.Name)) > 0
		}
		if m.SettingsPending {
			o.pending[m.Name] = "changed settings"
		}
		for _, p := range m.RestartPending {
			if p.Part == api.PartPostgres {
				o.pending[m.Name] = p.Reason
			} else {
				o.programs[m.Name] = append(o.programs[m.Name], p.Part)
			}
		}
	}
	if primary, ok := o.Member(o.Leader); ok && primary.SettingsPending {
		o.smaller, o.larger = sortShrinking(pendingParameters(ctx, n, o.Leader))
	}
	return o, nil
}

func settingsWait(ctx context.Context, n *node.Node, name string) (bool, error) {
	m, err := n.Member(name)
	if err != nil {
		return false, err
	}
	st, err := n.PatroniStatus(ctx, m)
	return st.PendingRestart, err
}

// pendingParameters returns the parameters that wait for a restart on a node. A node that does not answer has none, and
// can still be restarted.
func pendingParameters(ctx context.Context, n *node.Node, name string) []postgres.Pending {
	ctx, cancel := context.WithTimeout(ctx, settingsTimeout)
	defer cancel()
	m, err := n.Member(name)
	if err != nil {
		return nil
	}
	conn, err := n.ConnectPostgres(ctx, m, "postgres")
	if err != nil {
		return nil
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	waiting, err := postgres.AwaitingRestart(ctx, conn)
	if err != nil {
		return nil
	}
	return waiting
}

// sortShrinking selects the parameters that must not be lower on a replica than on the primary, by the direction of their change.
func sortShrinking(waiting []postgres.Pending) (smaller, larger []string) {
	for _, p := range waiting {
		now, err := strconv.Atoi(p.Value)
		next, err2 := strconv.Atoi(p.Next)
		switch {
		case err != nil || err2 != nil || !patroni.MustNotShrink(p.Name):
		case next < now:
			smaller = append(smaller, p.Name)
		case next > now:
			larger = append(larger, p.Name)
		}
	}
	return smaller, larger
}

// restart restarts PostgreSQL as the request asks for.
func restart(ctx context.Context, n *node.Node, op *ops.Run, req api.RestartRequest) (api.RestartResult, error) {
	o, err := observeRestart(ctx, n)
	if err != nil {
		return api.RestartResult{}, err
	}
	p, err := decideRestart(o, req)
	if err != nil {
		return api.RestartResult{}, err
	}
	if p.empty() {
		op.Report("nothing waits for a restart")
		return api.RestartResult{Restarted: []string{}}, nil
	}
	return restartAll(ctx, n, op, o, p)
}

// restartAll restarts whom the plan names.
func restartAll(ctx context.Context, n *node.Node, tell *ops.Run, o restartObservation, p restartPlan) (api.RestartResult, error) {
	r := api.RestartResult{Restarted: []string{}, Renewed: map[string][]string{}}
	done := func(name string) {
		if !slices.Contains(r.Restarted, name) {
			r.Restarted = append(r.Restarted, name)
		}
		n.Event(api.EventRestart, name, tell.Actor(), "PostgreSQL was restarted")
	}
	leader := o.Leader
	replicas := func(names []string) error {
		for _, name := range names {
			if err := restartReplica(ctx, n, tell, o.Async, leader, name); err != nil {
				return err
			}
			done(name)
		}
		return nil
	}
	if err := replicas(p.replicas); err != nil {
		return r, err
	}
	switch {
	case p.primary == "":
	case p.handOver:
		to, err := restartByHandOver(ctx, n, tell, o.Async, p.primary)
		if to != "" {
			r.HandedOver, leader = to, to
		}
		if err != nil {
			return r, err
		}
		done(p.primary)
	default:
		if err := restartPrimary(ctx, n, tell, p.primary); err != nil {
			return r, err
		}
		done(p.primary)
	}
	for _, name := range p.after {
		if err := waitReplayed(ctx, n, tell, name, p.primary); err != nil {
			return r, err
		}
	}
	if err := replicas(p.after); err != nil {
		return r, err
	}
	for _, name := range p.renew {
		parts, err := renewPrograms(ctx, n, tell, name)
		if err != nil {
			return r, err
		}
		r.Renewed[name] = parts
	}
	return r, stillPending(ctx, n, tell, o, &r)
}

// stillPending tells of settings that are not in force after all: a replica that was
// restarted by its name does not take a smaller max_connections before the primary has.
func stillPending(ctx context.Context, n *node.Node, tell *ops.Run, before restartObservation, r *api.RestartResult) error {
	for _, name := range r.Restarted {
		if before.pending[name] == "" {
			continue
		}
		waits, err := settingsWait(ctx, n, name)
		if err != nil {
			return fmt.Errorf("ask Patroni of %s whether something still waits for a restart: %w", name, err)
		}
		if waits {
			r.StillPending = append(r.StillPending, name)
		}
	}
	if len(r.StillPending) > 0 {
		tell.Report("settings of %s are still not in force: a value became smaller that the primary has to take first: pgha restart --rolling --pending",
			strings.Join(r.StillPending, ", "))
	}
	return nil
}

// askRestart has the Patroni of a member restart its PostgreSQL, and meanwhile
// keeps the primary's awake, which has to let go of a synchronous standby first.
func askRestart(ctx context.Context, n *node.Node, tell ops.Steps, leader string, m cluster.Member) error {
	tell.Report("%s: writing a checkpoint, so that it stops quickly", m.Name)
	if _, err := switchover.CheckpointTask.RunOn(ctx, n, m, node.None{}); err != nil {
		if ctx.Err() != nil {
			return fmt.Errorf("write a checkpoint on %s: %w", m.Name, context.Cause(ctx))
		}
		tell.Report("%s: without it: %v", m.Name, err)
	}
	if m.Name == leader {
		defer switchover.Hold(ctx, n, tell, m)()
	}
	tell.Report("%s: restarting PostgreSQL", m.Name)
	tell.IfAborted("PostgreSQL on %s was asked to restart, and does it by itself: pgha status", m.Name)
	primary, err := n.Member(leader)
	if err != nil {
		return err
	}
	asked := make(chan error, 1)
	go func() {
		_, err := RestartTask.RunOn(ctx, n, m, node.None{})
		asked <- err
	}()
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case err := <-asked:
			if err != nil {
				return fmt.Errorf("restart PostgreSQL on %s: %w", m.Name, err)
			}
			return nil
		case <-ctx.Done(): // it goes on by itself
			return fmt.Errorf("restart PostgreSQL on %s: %w", m.Name, context.Cause(ctx))
		case <-t.C:
			if m.Name != leader {
				_ = n.Patroni(primary).Wake(ctx) // it looks in its next round otherwise
			}
		}
	}
}

// restartReplica restarts a replica and waits until it streams again and commits
// are confirmed by a standby.
func restartReplica(ctx context.Context, n *node.Node, tell ops.Steps, async bool, leader, name string) error {
	m, err := n.Member(name)
	if err != nil {
		return err
	}
	if err := askRestart(ctx, n, tell, leader, m); err != nil {
		return err
	}
	return switchover.WaitFollows(ctx, n, tell, async, name, leader)
}

// restartPrimary restarts the primary in its place and waits until it takes
// writes again.
func restartPrimary(ctx context.Context, n *node.Node, tell ops.Steps, name string) error {
	m, err := n.Member(name)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := askRestart(ctx, n, tell, name, m); err != nil {
		return err
	}
	return ops.PollUntil(ctx, tell, 200*time.Millisecond, "wait until "+name+" takes writes", func(ctx context.Context) (string, bool, error) {
		if r, err := n.FetchReport(ctx, m); err == nil && switchover.TakesWrites(r) {
			tell.Report("%s takes writes again; the restart took %s", name, time.Since(began).Round(100*time.Millisecond))
			tell.IfAborted("PostgreSQL on %s has restarted", name)
			return "", true, nil
		}
		if l, err := n.Leadership(ctx); err == nil && l.Serving() != "" && l.Serving() != name {
			tell.IfAborted("%s is the primary", l.Serving())
			return "", false, cluster.Errorf(cluster.CodeUnavailable, "%s was not back in time, and %s has taken over: pgha logs postgres on %s says why", name, l.Serving(), name)
		}
		return "", false, nil
	})
}

// waitReplayed waits until a replica has replayed what its primary has written by now. A
// replica learns from there with what its primary runs, and can have no less.
func waitReplayed(ctx context.Context, n *node.Node, tell ops.Steps, replica, primary string) error {
	lead, err := n.Member(primary)
	if err != nil {
		return err
	}
	follow, err := n.Member(replica)
	if err != nil {
		return err
	}
	var end uint64
	what := fmt.Sprintf("wait until %s has replayed the restart of %s", replica, primary)
	return ops.PollUntil(ctx, tell, 200*time.Millisecond, what, func(ctx context.Context) (string, bool, error) {
		if end == 0 {
			if st, err := n.PatroniStatus(ctx, lead); err == nil {
				end = st.Location
			}
		}
		st, err := n.PatroniStatus(ctx, follow)
		return "until " + replica + " has learned of it", err == nil && end > 0 && st.ReplayedLocation >= end, nil
	})
}

// waitSuccessor waits until a replica can take over from the primary. One whose
// Patroni or PostgreSQL has just started is left out for a moment.
func waitSuccessor(ctx context.Context, n *node.Node, tell ops.Steps) error {
	end := time.Now().Add(successorTimeout)
	return ops.PollUntil(ctx, tell, time.Second, "wait until a replica can take over", func(ctx context.Context) (string, bool, error) {
		o, l, err := switchover.Observe(ctx, n)
		if err == nil {
			_, err = switchover.Decide(o, "")
		}
		if err == nil || o.Paused || time.Now().After(end) {
			return "", true, err
		}
		if primary, err := n.Member(l.Serving()); err == nil {
			_ = n.Patroni(primary).Wake(ctx) // it looks in its next round otherwise
		}
		return "until a replica can take over: " + err.Error(), false, nil
	})
}

// restartByHandOver hands over from the primary, which restarts it as a replica.
func restartByHandOver(ctx context.Context, n *node.Node, tell ops.Steps, async bool, name string) (to string, err error) {
	m, err := n.Member(name)
	if err != nil {
		return "", err
	}
	before, err := n.PatroniStatus(ctx, m)
	if err != nil {
		return "", fmt.Errorf("ask Patroni of %s: %w", name, err)
	}
	if err := waitSuccessor(ctx, n, tell); err != nil {
		return "", err
	}
	r, err := switchover.Move(ctx, n, tell, "", true)
	if err != nil {
		return r.To, err
	}
	after, err := n.PatroniStatus(ctx, m)
	if err != nil {
		return r.To, fmt.Errorf("ask Patroni of %s: %w", name, err)
	}
	if after.PostmasterStart != before.PostmasterStart {
		tell.Report("%s: PostgreSQL has started again for its new role", name)
		return r.To, nil
	}
	return r.To, restartReplica(ctx, n, tell, async, r.To, name)
}

// renewPrograms has a node start the Patroni and HAProxy that are on disk.
func renewPrograms(ctx context.Context, n *node.Node, tell ops.Steps, name string) ([]string, error) {
	m, err := n.Member(name)
	if err != nil {
		return nil, err
	}
	r, err := RenewProgramsTask.RunOn(ctx, n, m, node.None{})
	if err != nil {
		return nil, fmt.Errorf("start the new programs of %s: %w", name, err)
	}
	if len(r.Parts) > 0 {
		tell.Report("%s: %s started again; PostgreSQL and sessions go on", name, strings.Join(r.Parts, " and "))
	}
	return r.Parts, nil
}

// reloaded are the members that a request means.
func reloaded(n *node.Node, req api.ReloadRequest) ([]cluster.Member, error) {
	var out []cluster.Member
	for _, m := range n.World().Members {
		switch {
		case m.Name == req.Node && m.Role == cluster.RoleWitness:
			return nil, cluster.Errorf(cluster.CodeBadRequest, "%s is a witness and has nothing to reload: the data nodes are %s", m.Name, strings.Join(n.DataNodes(), ", "))
		case m.Name == req.Node, req.Node == "" && m.Role == cluster.RoleData:
			out = append(out, m)
		}
	}
	if len(out) == 0 && req.Node != "" {
		return nil, cluster.Errorf(cluster.CodeBadRequest, "there is no node %q: the data nodes are %s", req.Node, strings.Join(n.DataNodes(), ", "))
	}
	return out, nil
}

// reload has data nodes read their configuration again.
func reload(ctx context.Context, n *node.Node, op *ops.Run, req api.ReloadRequest) (api.ReloadResult, error) {
	members, err := reloaded(n, req)
	if err != nil {
		return api.ReloadResult{}, err
	}
	out := api.ReloadResult{Reloaded: []string{}}
	var errs []error
	for _, m := range members {
		// One that is down reads its configuration when it starts; the others need not wait for it.
		if _, err := ReloadTask.RunOn(ctx, n, m, node.None{}); err != nil {
			op.IfAborted("reloaded: %s", strings.Join(append(out.Reloaded, "and no other"), ", "))
			errs = append(errs, fmt.Errorf("reload %s: %w", m.Name, err))
			continue
		}
		op.Report("%s: Patroni, PostgreSQL and HAProxy have read their configuration again", m.Name)
		out.Reloaded = append(out.Reloaded, m.Name)
	}
	return out, errors.Join(errs...)
}
