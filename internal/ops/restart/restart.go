// Package restart makes the running processes apply new settings and binaries, by a reload or by restarts in a safe order.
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
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
)

// successorStallLimit applies to the wait for a restarted replica to become eligible for promotion.
const successorStallLimit = time.Minute

const pendingQueryTimeout = 5 * time.Second

// restartObservation is the input to decideRestart.
type restartObservation struct {
	switchover.Observation
	// pending maps a node to the reason why its PostgreSQL needs a restart.
	pending map[string]string
	// pendingUnknown lists the nodes whose Patroni did not report its pending-restart state.
	pendingUnknown []string
	// pendingProcesses lists the other processes that need a restart, by node.
	pendingProcesses map[string][]string
	// decreased and increased are the parameters pending on the primary that must not be lower on a replica.
	decreased, increased []string
}

// isStalledByUpdate reports whether a replica does not stream while its files are replaced. The old server may be unable to load
// the new WAL receiver, which only a restart repairs.
func (o restartObservation) isStalledByUpdate(name string) bool {
	m, _ := o.Member(name)
	return !m.Streaming && slices.ContainsFunc(m.RestartPending, func(p api.PendingRestart) bool { return p.Part == api.PartPostgres })
}

// restartPlan lists the nodes to restart, in order.
type restartPlan struct {
	replicas      []string // restarted in place
	primary       string   // "" if it is not restarted
	switchOver    bool     // before restarting the primary
	decreased     []string // parameters that the primary must apply first
	replicasAfter []string // restarted after the primary
	processNodes  []string // nodes with other processes to restart
}

// decideRestart returns the restart plan, which is empty if there is nothing to do.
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
		return p, cluster.Errorf(cluster.CodeBadRequest, "which node? Name one of %s, or restart all, one after the other, with --rolling",
			strings.Join(data, ", "))
	case req.Node != "" && !known:
		return p, node.UnknownNodeError(req.Node, switchover.Names(o.Members))
	case req.Node != "" && named.Role == cluster.RoleWitness:
		return p, cluster.Errorf(cluster.CodeBadRequest, "%s is a witness and has no PostgreSQL: the data nodes are %s",
			req.Node, strings.Join(data, ", "))
	case o.Leader == "":
		return p, cluster.Errorf(cluster.CodeConflict, "there is no primary now, and no restart can fix that: see pgha status")
	case o.PendingRequest != "":
		return p, cluster.Errorf(cluster.CodeConflict, "Patroni already has a request for %s: wait until it finishes", o.PendingRequest)
	case req.Rolling && o.Paused:
		return p, cluster.Errorf(cluster.CodeConflict, "automatic failover is paused, so no replica can take over: "+
			"pgha resume first, or restart each node by name")
	}
	if req.Node != "" {
		data = []string{req.Node}
	}
	for _, name := range data {
		m, _ := o.Member(name)
		if req.Pending && slices.Contains(o.pendingUnknown, name) {
			return p, cluster.Errorf(cluster.CodeUnavailable,
				"Patroni on %s does not answer, so pending restarts are unknown: see pgha logs patroni there, and try again", name)
		}
		if req.Pending && len(o.pendingProcesses[name]) > 0 {
			p.processNodes = append(p.processNodes, name)
		}
		if req.Pending && o.pending[name] == "" {
			continue
		}
		switch {
		case !m.Reachable:
			return p, cluster.Errorf(cluster.CodeConflict, "the daemon on %s does not answer: bring it back first", name)
		case name == o.Leader:
			p.primary, p.switchOver = name, req.Rolling
		case req.Rolling && !m.Streaming && !o.isStalledByUpdate(name):
			return p, cluster.Errorf(cluster.CodeConflict, "%s does not stream from %s%s: wait until it does, or restart it alone with pgha restart %s",
				name, o.Leader, api.Paren(m.State), name)
		default:
			p.replicas = append(p.replicas, name)
		}
	}
	if req.Node == "" && req.Pending && p.primary != "" && len(o.decreased) > 0 {
		// A promoted replica would keep the larger value.
		p.switchOver, p.decreased, p.replicasAfter = false, o.decreased, p.replicas
		if len(o.increased) == 0 {
			p.replicas = nil
		}
	}
	if p.switchOver {
		if _, err := switchover.Decide(o.Observation, ""); err != nil {
			return p, cluster.Errorf(cluster.CodeConflict, "%s; pgha restart %s restarts it in place, and clients wait for that long",
				err, o.Leader)
		}
	}
	return p, nil
}

func (p restartPlan) empty() bool {
	return len(p.replicas) == 0 && p.primary == "" && len(p.processNodes) == 0
}

func observeRestart(ctx context.Context, n *node.Node) (restartObservation, error) {
	h, _, err := switchover.Observe(ctx, n)
	o := restartObservation{Observation: h, pending: map[string]string{}, pendingProcesses: map[string][]string{}}
	if err != nil {
		return o, err
	}
	for i := range h.Members {
		m := &h.Members[i]
		if m.Reachable && m.State == node.StatePatroniUnreachable && m.Postgres != "" { // the status probe has a short timeout
			pending, err := hasPendingRestart(ctx, n, m.Name)
			m.SettingsPending = pending
			if err != nil {
				o.pendingUnknown = append(o.pendingUnknown, m.Name)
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
				o.pendingProcesses[m.Name] = append(o.pendingProcesses[m.Name], p.Part)
			}
		}
	}
	if primary, ok := o.Member(o.Leader); ok && primary.SettingsPending {
		o.decreased, o.increased = classifyLimitChanges(pendingParameters(ctx, n, o.Leader))
	}
	return o, nil
}

func hasPendingRestart(ctx context.Context, n *node.Node, name string) (bool, error) {
	m, err := n.Member(name)
	if err != nil {
		return false, err
	}
	st, err := n.PatroniStatus(ctx, m)
	return st.PendingRestart, err
}

// pendingParameters returns the parameters that wait for a restart on a node. A node that does not answer has none, and
// can still be restarted.
func pendingParameters(ctx context.Context, n *node.Node, name string) []postgres.PendingSetting {
	ctx, cancel := context.WithTimeout(ctx, pendingQueryTimeout)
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
	waiting, err := postgres.ReadPendingSettings(ctx, conn)
	if err != nil {
		return nil
	}
	return waiting
}

// classifyLimitChanges selects the parameters that must not be lower on a replica than on the primary, by the direction of their change.
func classifyLimitChanges(waiting []postgres.PendingSetting) (decreased, increased []string) {
	for _, p := range waiting {
		now, err := strconv.Atoi(p.Value)
		next, err2 := strconv.Atoi(p.Next)
		switch {
		case err != nil || err2 != nil || !patroni.StandbyNeedsAtLeastPrimary(p.Name):
		case next < now:
			decreased = append(decreased, p.Name)
		case next > now:
			increased = append(increased, p.Name)
		}
	}
	return decreased, increased
}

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
		op.Report("no restart is pending")
		return api.RestartResult{Restarted: []string{}}, nil
	}
	return executePlan(ctx, n, op, o, p)
}

func executePlan(ctx context.Context, n *node.Node, steps *ops.Run, o restartObservation, p restartPlan) (api.RestartResult, error) {
	r := api.RestartResult{Restarted: []string{}, Renewed: map[string][]string{}}
	if err := p.requireReady(ctx, n); err != nil {
		return r, err
	}
	done := func(name string) {
		if !slices.Contains(r.Restarted, name) {
			r.Restarted = append(r.Restarted, name)
		}
		n.Event(api.EventRestart, name, steps.Actor(), "PostgreSQL was restarted")
	}
	leader := o.Leader
	replicas := func(names []string) error {
		for _, name := range names {
			if err := restartReplica(ctx, n, steps, o.Async, leader, name); err != nil {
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
	case p.switchOver:
		to, err := restartBySwitchover(ctx, n, steps, o.Async, p.primary)
		if to != "" {
			r.HandedOver, leader = to, to
		}
		if err != nil {
			return r, err
		}
		done(p.primary)
	default:
		if err := restartPrimary(ctx, n, steps, p.primary); err != nil {
			return r, err
		}
		done(p.primary)
	}
	for _, name := range p.replicasAfter {
		if err := waitReplayed(ctx, n, steps, name, p.primary); err != nil {
			return r, err
		}
	}
	if err := replicas(p.replicasAfter); err != nil {
		return r, err
	}
	for _, name := range p.processNodes {
		components, err := restartProcesses(ctx, n, steps, name)
		if err != nil {
			return r, err
		}
		r.Renewed[name] = components
	}
	if len(r.Restarted) > 0 {
		steps.Report("PostgreSQL has restarted on %s", strings.Join(r.Restarted, " and "))
	}
	err := reportStillPending(ctx, n, steps, o, &r)
	return r, err
}

// reportStillPending reports settings that the restart did not apply. For example, a replica restarted by name cannot lower
// max_connections before the primary does.
func reportStillPending(ctx context.Context, n *node.Node, steps *ops.Run, before restartObservation, r *api.RestartResult) error {
	for _, name := range r.Restarted {
		if before.pending[name] == "" {
			continue
		}
		pending, err := hasPendingRestart(ctx, n, name)
		if err != nil {
			return fmt.Errorf("ask Patroni on %s for pending restarts: %w", name, err)
		}
		if pending {
			r.StillPending = append(r.StillPending, name)
		}
	}
	if len(r.StillPending) > 0 {
		steps.Report("settings on %s are still pending, because the primary must apply a lowered value first: "+
			"pgha restart --rolling --pending",
			strings.Join(r.StillPending, ", "))
	}
	return nil
}

// requestRestart asks a member's Patroni to restart PostgreSQL. Meanwhile it keeps waking the primary's Patroni, which must first
// release a synchronous standby.
func requestRestart(ctx context.Context, n *node.Node, steps ops.Steps, leader string, m cluster.Member) error {
	steps.Report("%s: writing a checkpoint, so that it stops quickly", m.Name)
	if _, err := switchover.CheckpointTask.RunOn(ctx, n, m, node.None{}); err != nil {
		if ctx.Err() != nil {
			return fmt.Errorf("write a checkpoint on %s: %w", m.Name, context.Cause(ctx))
		}
		steps.Report("%s: continuing without a checkpoint: %v", m.Name, err)
	}
	if m.Name == leader {
		defer switchover.HoldConnections(ctx, n, steps, m)()
	}
	steps.Report("%s: restarting PostgreSQL", m.Name)
	steps.IfAborted("the restart of PostgreSQL on %s continues in the background: pgha status", m.Name)
	primary, err := n.Member(leader)
	if err != nil {
		return err
	}
	errCh := make(chan error, 1)
	go func() {
		_, err := RestartTask.RunOn(ctx, n, m, node.None{})
		errCh <- err
	}()
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case err := <-errCh:
			if err != nil {
				return fmt.Errorf("restart PostgreSQL on %s: %w", m.Name, err)
			}
			return nil
		case <-ctx.Done(): // the restart continues
			return fmt.Errorf("restart PostgreSQL on %s: %w", m.Name, context.Cause(ctx))
		case <-t.C:
			if m.Name != leader {
				_ = n.Patroni(primary).Wake(ctx) // otherwise it acts in its next cycle
			}
		}
	}
}

// restartReplica restarts a replica and waits until it streams again and a standby acknowledges commits.
func restartReplica(ctx context.Context, n *node.Node, steps ops.Steps, async bool, leader, name string) error {
	m, err := n.Member(name)
	if err != nil {
		return err
	}
	if err := requestRestart(ctx, n, steps, leader, m); err != nil {
		return err
	}
	return switchover.WaitFollowing(ctx, n, steps, async, name, leader)
}

// restartPrimary restarts the primary in place and waits until it accepts writes.
func restartPrimary(ctx context.Context, n *node.Node, steps ops.Steps, name string) error {
	m, err := n.Member(name)
	if err != nil {
		return err
	}
	start := time.Now()
	if err := requestRestart(ctx, n, steps, name, m); err != nil {
		return err
	}
	return poll.Report(ctx, steps, 200*time.Millisecond,
		"wait until "+name+" accepts writes", func(ctx context.Context) (string, bool, error) {
			if r, err := n.FetchReport(ctx, m); err == nil && switchover.AcceptsWrites(r) {
				steps.Report("%s accepts writes again; the restart took %s", name, time.Since(start).Round(100*time.Millisecond))
				steps.IfAborted("PostgreSQL on %s has restarted", name)
				return "", true, nil
			}
			if l, err := n.Leadership(ctx); err == nil && l.Serving() != "" && l.Serving() != name {
				steps.IfAborted("%s is the primary", l.Serving())
				return "", false, cluster.Errorf(cluster.CodeUnavailable,
					"%s was not back in time, and %s has taken over: pgha logs postgres on %s says why", name, l.Serving(), name)
			}
			return "", false, nil
		})
}

// waitReplayed waits until a replica has replayed the primary's current WAL. The replica learns the primary's parameter values
// from WAL and cannot use lower values.
func waitReplayed(ctx context.Context, n *node.Node, steps ops.Steps, replica, primary string) error {
	source, err := n.Member(primary)
	if err != nil {
		return err
	}
	standby, err := n.Member(replica)
	if err != nil {
		return err
	}
	var targetLSN uint64
	var backlog stall.Backlog
	action := fmt.Sprintf("wait until %s has replayed the restart of %s", replica, primary)
	return poll.Report(ctx, steps, 200*time.Millisecond, action, func(ctx context.Context) (string, bool, error) {
		if targetLSN == 0 {
			if st, err := n.PatroniStatus(ctx, source); err == nil {
				targetLSN = st.Location
			}
		}
		st, err := n.PatroniStatus(ctx, standby)
		if err == nil && targetLSN > st.ReplayedLocation {
			backlog.Observe(ctx, int64(targetLSN-st.ReplayedLocation))
		}
		return "until " + replica + " has replayed the change", err == nil && targetLSN > 0 && st.ReplayedLocation >= targetLSN, nil
	})
}

// WaitSuccessor waits until a replica can take over. A replica is briefly ineligible after its Patroni or PostgreSQL starts.
func WaitSuccessor(ctx context.Context, n *node.Node, steps ops.Steps) error {
	patience, cancel := n.WhileWorking(ctx, successorStallLimit) // its end must not interrupt the last check
	defer cancel()
	return poll.Report(ctx, steps, time.Second, "wait until a replica can take over", func(ctx context.Context) (string, bool, error) {
		o, l, err := switchover.Observe(ctx, n)
		if err == nil {
			_, err = switchover.Decide(o, "")
		}
		if err == nil || o.Paused || patience.Err() != nil {
			return "", true, err
		}
		if primary, err := n.Member(l.Serving()); err == nil {
			_ = n.Patroni(primary).Wake(ctx) // otherwise it acts in its next cycle
		}
		return "until a replica can take over: " + err.Error(), false, nil
	})
}

// restartBySwitchover switches over from the primary, which restarts it as a replica.
func restartBySwitchover(ctx context.Context, n *node.Node, steps ops.Steps, async bool, name string) (to string, err error) {
	m, err := n.Member(name)
	if err != nil {
		return "", err
	}
	before, err := n.PatroniStatus(ctx, m)
	if err != nil {
		return "", fmt.Errorf("ask Patroni of %s: %w", name, err)
	}
	if err := WaitSuccessor(ctx, n, steps); err != nil {
		return "", err
	}
	r, err := switchover.Execute(ctx, n, steps, "")
	if err != nil {
		return r.To, err
	}
	after, err := n.PatroniStatus(ctx, m)
	if err != nil {
		return r.To, fmt.Errorf("ask Patroni of %s: %w", name, err)
	}
	if after.PostmasterStart != before.PostmasterStart {
		steps.Report("%s: PostgreSQL has restarted in its new role", name)
		return r.To, nil
	}
	return r.To, restartReplica(ctx, n, steps, async, r.To, name)
}

// restartProcesses asks a node to restart Patroni and HAProxy from the installed binaries.
func restartProcesses(ctx context.Context, n *node.Node, steps ops.Steps, name string) ([]string, error) {
	m, err := n.Member(name)
	if err != nil {
		return nil, err
	}
	r, err := RestartProcessesTask.RunOn(ctx, n, m, node.None{})
	if err != nil {
		return nil, fmt.Errorf("restart the upgraded processes on %s: %w", name, err)
	}
	if len(r.Parts) > 0 {
		steps.Report("%s: %s restarted, which closed no session", name, strings.Join(r.Parts, " and "))
	}
	return r.Parts, nil
}

func reloadTargets(n *node.Node, req api.ReloadRequest) ([]cluster.Member, error) {
	var out []cluster.Member
	for _, m := range n.World().Members {
		switch {
		case m.Name == req.Node && m.Role == cluster.RoleWitness:
			return nil, cluster.Errorf(cluster.CodeBadRequest, "%s is a witness and has nothing to reload: the data nodes are %s",
				m.Name, strings.Join(n.DataNodes(), ", "))
		case m.Name == req.Node, req.Node == "" && m.Role == cluster.RoleData:
			out = append(out, m)
		}
	}
	if len(out) == 0 && req.Node != "" {
		return nil, cluster.Errorf(cluster.CodeBadRequest, "there is no node %q: the data nodes are %s",
			req.Node, strings.Join(n.DataNodes(), ", "))
	}
	return out, nil
}

// reload makes data nodes reload their configuration.
func reload(ctx context.Context, n *node.Node, op *ops.Run, req api.ReloadRequest) (api.ReloadResult, error) {
	members, err := reloadTargets(n, req)
	if err != nil {
		return api.ReloadResult{}, err
	}
	out := api.ReloadResult{Reloaded: []string{}}
	var errs []error
	for _, m := range members {
		// Continue after a failure: a node that is down reads its configuration at startup.
		if _, err := ReloadTask.RunOn(ctx, n, m, node.None{}); err != nil {
			op.IfAborted("reloaded: %s", strings.Join(append(out.Reloaded, "and no other"), ", "))
			errs = append(errs, fmt.Errorf("reload %s: %w", m.Name, err))
			continue
		}
		op.Report("%s: Patroni, PostgreSQL and HAProxy have reloaded their configuration", m.Name)
		out.Reloaded = append(out.Reloaded, m.Name)
	}
	return out, errors.Join(errs...)
}
