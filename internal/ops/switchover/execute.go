package switchover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/warm"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

const pollInterval = 50 * time.Millisecond

// Run switches over to target, or to the best replica if target is "", and reports each step. It works on any data node. It
// returns when the new primary accepts writes and the old primary follows it, in sync if commits wait for it. A refusal is a
// [cluster.Error] and means that nothing changed; any other error describes the resulting state.
func Run(ctx context.Context, n *node.Node, steps ops.Steps, target string) error {
	s := &ops.Reporter{Printf: steps.Report, Detailf: steps.Detail}
	_, err := Execute(ctx, n, s, target)
	if err != nil && s.AbortState != "" {
		err = fmt.Errorf("%w; %s", err, s.AbortState)
	}
	return err
}

// Member is a member's state as input to [Decide].
type Member struct {
	api.MemberStatus
	Streaming bool // as reported by the primary
	// MissingLibraries are the conditions about libraries that the databases use and the member lacks.
	MissingLibraries api.Conditions
	// MissingSlots are the conditions about logical slots of which a replica has no usable copy.
	MissingSlots api.Conditions
}

// Observation is the input to [Decide].
type Observation struct {
	Leader         string // holds the open gate and Patroni's leader key; "" if none
	Paused         bool
	PendingRequest string // describes an unfinished request to Patroni, if any
	Async          bool
	MaxLag         uint64 // in bytes, for asynchronous replication
	Members        []Member
	// Urgent is set if the primary is about to fail or stop. A replica with a missing library or damaged data is then better than none.
	Urgent bool
}

// Member looks up a member by name.
func (o Observation) Member(name string) (Member, bool) {
	i := slices.IndexFunc(o.Members, func(m Member) bool { return m.Name == name })
	if i < 0 {
		return Member{}, false
	}
	return o.Members[i], true
}

// Decide returns the replica to switch over to: target, or the best replica if target is "". A refusal gives the cause and the remedy.
func Decide(o Observation, target string) (string, error) {
	m, known := o.Member(target)
	switch {
	case target != "" && !known:
		return "", node.UnknownNodeError(target, Names(o.Members))
	case target != "" && m.Role == cluster.RoleWitness:
		return "", cluster.Errorf(cluster.CodeBadRequest, "%s is a witness and has no PostgreSQL: name a data node", target)
	case o.Leader == "":
		return "", cluster.Errorf(cluster.CodeConflict, "there is no primary to switch over from: see pgha status; "+
			"if no replica is promoted automatically: pgha failover")
	case target == o.Leader:
		return "", cluster.Errorf(cluster.CodeConflict, "%s is the primary already", target)
	case o.Paused:
		return "", cluster.Errorf(cluster.CodeConflict, "automatic failover is paused, so no replica can be promoted: pgha resume, "+
			"then repeat")
	case o.PendingRequest != "":
		return "", cluster.Errorf(cluster.CodeConflict,
			"Patroni already has a request for %s: wait until it finishes, or cancel it: pgha switchover --cancel", o.PendingRequest)
	case target != "":
		if reason := o.switchoverBlocker(m); reason != "" {
			return "", cluster.Errorf(cluster.CodeConflict, "%s cannot take over: %s", target, reason)
		}
		return target, nil
	}
	s := o.succession()
	var reasons []string
	for _, m := range o.Members {
		if m.Role != cluster.RoleData || m.Name == o.Leader {
			continue
		}
		if reason := o.switchoverBlocker(m); reason != "" {
			reasons = append(reasons, m.Name+": "+reason)
			continue
		}
		s.Members = append(s.Members, m.MemberStatus)
	}
	best, noReplica := s.Predict()
	if best == "" {
		reason := cmp.Or(strings.Join(reasons, "; "), noReplica)
		return "", cluster.Errorf(cluster.CodeConflict, "no replica can take over from %s: %s", o.Leader, reason)
	}
	return best, nil
}

// succession has the primary as its only member.
func (o Observation) succession() api.Succession {
	leader, _ := o.Member(o.Leader)
	return api.Succession{Primary: o.Leader, Async: o.Async, MaxLag: o.MaxLag, Members: []api.MemberStatus{leader.MemberStatus}}
}

// promotionBlocker explains, with a remedy, why a member cannot be promoted at all, or returns "".
func promotionBlocker(m api.MemberStatus) string {
	switch reason := m.Unfit("it"); {
	case reason != "" && m.Maintenance != nil:
		return reason + " (pgha maintenance leave " + m.Name + ")"
	case m.Remote:
		return reason + " (to make that site active, run on " + m.Name + ": pgha site move)"
	case reason != "" && (m.EtcdDiffers || m.EtcdUnsure):
		return reason + ": pgha status"
	default:
		return reason
	}
}

// switchoverBlocker explains why a member cannot take over from the current primary, or returns "". A planned change
// demands more than a failover.
func (o Observation) switchoverBlocker(m Member) string {
	leader, _ := o.Member(o.Leader)
	switch reason := promotionBlocker(m.MemberStatus); {
	case reason != "":
		return reason
	case m.Data.IsDamaged() && !o.Urgent:
		return "its data is damaged" + api.Paren(m.Data.DamageText()) + "; repair it first: " + api.RepairCommand
	case m.Replays != "":
		return m.Replays
	case !m.Streaming:
		return "it does not stream from " + o.Leader
	}
	if reason := o.succession().Refusal(m.MemberStatus, "it"); reason != "" {
		return reason
	}
	for _, c := range m.MissingLibraries {
		shared := slices.ContainsFunc(leader.MissingLibraries, func(other api.Condition) bool { return other.Subject == c.Subject })
		if !shared && !o.Urgent {
			return fmt.Sprintf("it lacks the %s, which the databases use (run there: %s)", c.Subject, c.Remedy)
		}
	}
	return ""
}

// Names returns the members' names.
func Names(members []Member) []string {
	var out []string
	for _, m := range members {
		out = append(out, m.Name)
	}
	return out
}

func observe(ctx context.Context, n *node.Node) (Observation, node.Leadership, error) {
	l, err := n.StableLeadership(ctx)
	if err != nil {
		return Observation{}, l, err
	}
	o := Observation{Leader: l.Serving(), Paused: l.View.Paused, Async: !l.View.Synchronous(), MaxLag: l.View.MaxLag()}
	o.PendingRequest = l.View.Request.DescribePending(o.Leader)
	streaming := map[string]bool{}
	if o.Leader != "" {
		m, err := n.Member(o.Leader)
		if err != nil {
			return o, l, err
		}
		st, err := n.PatroniStatus(ctx, m)
		if err != nil {
			advice := "if it is lost and no replica is promoted automatically: pgha failover"
			if suspect := node.ClockConditions(n.Clocks()); len(suspect) > 0 { // a wrong clock can break TLS
				advice = suspect[0].String()
			}
			return o, l, cluster.Errorf(cluster.CodeUnavailable, "the primary %s does not answer (%v): %s", o.Leader, err, advice)
		}
		for _, r := range st.Replication {
			streaming[r.ApplicationName] = streaming[r.ApplicationName] || r.State == "streaming"
		}
	}
	status := n.Status(ctx)
	for _, m := range status.Members {
		m.Sync = slices.Contains(l.View.Sync.Standbys, m.Name)
		m.NotStreaming = m.NotStreaming && !streaming[m.Name] // the primary knows of a new stream first
		missing := slices.DeleteFunc(status.Conditions.On(m.Name).With(api.CodeDependencyMissing), func(c api.Condition) bool {
			return c.Severity != api.SeverityCritical || !strings.HasPrefix(c.Subject, "library ")
		})
		slots := status.Conditions.On(m.Name).With(api.CodeLogicalSlots)
		o.Members = append(o.Members, Member{MemberStatus: m, Streaming: streaming[m.Name], MissingLibraries: missing, MissingSlots: slots})
	}
	return o, l, nil
}

// busyMemberTimeout bounds the wait for a member that is alive but too busy to respond.
const busyMemberTimeout = 10 * time.Second

// Observe collects the state that a switchover depends on.
func Observe(ctx context.Context, n *node.Node) (Observation, node.Leadership, error) {
	return observeUntil(ctx, n, func(o Observation) bool { return !o.hasBusyMember() })
}

// observeUntil retries for up to busyMemberTimeout until accept returns true, so that one missed response causes no refusal.
func observeUntil(ctx context.Context, n *node.Node, accept func(Observation) bool) (o Observation, l node.Leadership, err error) {
	for start := time.Now(); ; {
		o, l, err = observe(ctx, n)
		retry := err == nil && !accept(o) || err != nil && l.Serving() != "" // the primary's Patroni did not respond
		if !retry || time.Since(start) > busyMemberTimeout || !poll.Sleep(ctx, time.Second) {
			return o, l, err
		}
	}
}

// observeFor is [Observe] for a switchover to target. It waits only while [Decide] refuses: for a busy member and, unless the
// switchover is urgent, for a synchronous standby.
func observeFor(ctx context.Context, n *node.Node, target string, urgent bool) (Observation, node.Leadership, error) {
	o, l, err := observeUntil(ctx, n, func(o Observation) bool {
		o.Urgent = urgent
		_, refusal := Decide(o, target)
		mayPassSoon := o.hasBusyMember() || !urgent && o.awaitsSyncStandby(target)
		return refusal == nil || !mayPassSoon
	})
	o.Urgent = urgent
	return o, l, err
}

// chooseTarget returns the node to which a planned switchover would go.
func chooseTarget(ctx context.Context, n *node.Node, target string) (o Observation, to string, err error) {
	o, _, err = observeFor(ctx, n, target, false)
	if err == nil {
		to, err = Decide(o, target)
	}
	return o, to, err
}

// hasBusyMember reports whether an unresponsive member is known to be up: it streams, or its Patroni has just responded.
func (o Observation) hasBusyMember() bool {
	return slices.ContainsFunc(o.Members, func(m Member) bool { return !m.Reachable && (m.Streaming || m.Name == o.Leader) })
}

// tracker follows a switchover in progress.
type tracker struct {
	n           *node.Node
	steps       ops.Steps
	result      api.HandOverResult
	responses   chan error // from Patroni
	sendRequest func()     // calls Patroni and sends to responses; nil disables retries
	async       bool

	requestErr     error
	retries        int
	isRefused      bool // Patroni was not asked, or has accepted none of the requests
	oldStopping    bool // the old primary has begun its shutdown
	oldGateClosed  bool
	targetOwnsGate bool
	lastSeenOpen   time.Time
	silentSince    time.Time // of the new primary
}

// Execute is like [Run] but reports to an operation's steps.
func Execute(ctx context.Context, n *node.Node, steps ops.Steps, target string) (api.HandOverResult, error) {
	if err := n.RequireReady(ctx, node.StepRestart, n.World().View.Leader); err != nil {
		return api.HandOverResult{}, err
	}
	t := &tracker{n: n, steps: steps}
	return t.executeAndFollow(ctx, target)
}

// hasStarted reports whether the switchover may have changed the cluster. Otherwise it can be tried again.
func (t *tracker) hasStarted() bool { return t.result.From != "" && !t.isRefused }

func (t *tracker) executeAndFollow(ctx context.Context, target string) (api.HandOverResult, error) {
	err := t.switchOver(ctx, target, false)
	if err == nil {
		err = t.waitFollowing(ctx)
	}
	return t.result, err
}

// ExecuteUrgent makes a switchover that is [Observation.Urgent]. It does not wait for the old primary to return.
func ExecuteUrgent(ctx context.Context, n *node.Node, steps ops.Steps, target string) (api.HandOverResult, error) {
	t := &tracker{n: n, steps: steps}
	err := t.switchOver(ctx, target, true)
	return t.result, err
}

// switchOver returns when the new primary accepts writes.
func (t *tracker) switchOver(ctx context.Context, target string, urgent bool) error {
	n, steps := t.n, t.steps
	o, l, err := observeFor(ctx, n, target, urgent)
	if err != nil {
		return err
	}
	to, err := Decide(o, target)
	if err != nil {
		return err
	}
	t.async, t.responses = o.Async, make(chan error, 1)
	t.result = api.HandOverResult{From: o.Leader, Epoch: l.Record.Epoch}
	m, _ := o.Member(to)
	steps.Report("switching over from %s to %s (lag %s)", o.Leader, to, api.LagText(m.ReplayLag()))
	for _, warning := range o.warnings(to, n.World().Settings) {
		steps.Report("%s", warning)
	}
	warm.BeforeSwitchover(ctx, n, to)
	old, err := n.Member(o.Leader)
	if err != nil {
		return err
	}
	successor, err := n.Member(to)
	if err != nil {
		return err
	}
	if m.UnreplayedBytes > NegligibleBacklog {
		steps.Report("waiting until %s has replayed its WAL; sessions that block replay are terminated", to)
	}
	prepare, maxDrain := newPreparation(n, steps, old, successor), cluster.MaxDrain
	prepare.isUrgent = urgent
	if _, hasDeadline := ctx.Deadline(); urgent && !hasDeadline {
		prepare.isHurried, maxDrain = true, hurriedWait
	}
	if err := prepare.run(ctx); err != nil || ctx.Err() != nil {
		return cmp.Or(err, fmt.Errorf("switch over to %s: %w", to, context.Cause(ctx)))
	}
	if !urgent && !o.Async {
		if err := awaitBackInSync(ctx, n, steps, o.Leader, to); err != nil {
			t.isRefused = true
			return err
		}
	}
	release := holdConnections(ctx, n, steps, old, maxDrain)
	if ctx.Err() != nil {
		release()
		return fmt.Errorf("switch over to %s: %w", to, context.Cause(ctx))
	}
	steps.Detail("asking Patroni")
	steps.IfAborted("Patroni was asked to switch over from %s to %s and may still do so: pgha status shows which node is the primary", o.Leader, to)
	requestCtx, cancelRequest := context.WithCancel(ctx)
	defer cancelRequest()
	t.sendRequest = func() { t.responses <- n.Patroni(old).Switchover(requestCtx, o.Leader, to) }
	go t.sendRequest()
	err = t.waitGateOpen(ctx, to)
	openedAt := time.Now()
	heldAt := release()
	if err != nil {
		return err
	}
	if !heldAt.IsZero() {
		t.result.Paused = max(t.result.Paused, openedAt.Sub(heldAt).Round(10*time.Millisecond))
	}
	t.result.To = to
	stall.Advance(ctx)
	return t.waitWritable(ctx)
}

// waitGateOpen waits until the gate record shows the new owner's gate as open.
func (t *tracker) waitGateOpen(ctx context.Context, to string) error {
	last := "Patroni has not begun"
	t.lastSeenOpen = time.Now()
	for {
		l, err := t.n.Leadership(ctx)
		if err == nil {
			var done bool
			last = fmt.Sprintf("the write lease names %s, %s", l.Record.Owner, l.Record.State)
			done, err = t.advance(l, to)
			if done || err != nil {
				return err
			}
		} else if ctx.Err() == nil {
			last = err.Error() // an etcd election may be in progress
		}
		if !poll.Sleep(ctx, pollInterval) {
			return fmt.Errorf("switch over to %s: %w; last seen: %s", to, context.Cause(ctx), last)
		}
	}
}

// advance processes one leadership sample, reports progress and returns whether the switchover is done.
func (t *tracker) advance(l node.Leadership, to string) (done bool, err error) {
	from, rec := t.result.From, l.Record
	select {
	case t.requestErr = <-t.responses:
	default:
	}
	switch {
	case rec.Owner == from && rec.State != gate.Closed && t.oldGateClosed:
		t.steps.IfAborted("%s is the primary again, and no acknowledged write is lost", from)
		return false, fmt.Errorf("%s did not take over from %s: pgha logs patroni on %s says why", to, from, to)
	case rec.Owner == from && rec.State != gate.Closed:
		t.lastSeenOpen = time.Now()
		old, _ := l.View.Member(from)
		t.oldStopping = t.oldStopping || old.State == "stopping"
		switch {
		case t.requestErr == nil || l.View.Request.DescribePending(from) != "":
		case t.oldStopping && l.View.Leader == from: // a retry could promote the target before it has received the remaining WAL
			t.steps.IfAborted("pgha status shows which node is the primary")
			return false, fmt.Errorf("the switchover was cancelled, and %s did not shut down cleanly: see pgha events, then repeat", from)
		case t.sendRequest != nil && t.retries < 2: // Patroni probes the target only once, and it may have been busy
			t.requestErr = nil
			t.retries++
			time.AfterFunc(time.Second, t.sendRequest)
		default:
			t.steps.IfAborted("") // nothing has changed
			t.isRefused = true
			return false, patroniRefusal(t.requestErr, from, to)
		}
	case rec.Owner == from && !t.oldGateClosed:
		t.oldGateClosed = true
		t.steps.Report("%s has stopped and blocks its clients", from)
		t.steps.IfAborted("%s has stopped for %s to take over, and the switchover continues: "+
			"pgha status shows which node is the primary", from, to)
	case rec.Owner == from: // no new owner yet
	case rec.Owner != to:
		t.steps.IfAborted("%s is the primary, or about to be: see pgha status", rec.Owner)
		return false, fmt.Errorf("%s has taken over instead of %s", rec.Owner, to)
	default:
		if !t.targetOwnsGate {
			t.targetOwnsGate, t.oldGateClosed = true, true
			t.result.Epoch = rec.Epoch
			t.steps.Detail("%s holds the write lease (epoch %d)", to, rec.Epoch)
			t.steps.Report("%s is being promoted", to)
			t.steps.IfAborted("the promotion of %s continues in the background: pgha status", to)
		}
		if rec.State == gate.Open {
			t.result.Paused = time.Since(t.lastSeenOpen).Round(10 * time.Millisecond)
			return true, nil
		}
	}
	return false, nil
}

// repeatWhenInSync ends the format of a refusal. Its argument is the target.
const repeatWhenInSync = "the primary stays: repeat the command once pgha status shows %s in sync"

// patroniRefusal converts a failed switchover request into a refusal.
func patroniRefusal(err error, from, to string) error {
	var status *patroni.StatusError
	if errors.As(err, &status) {
		const format = "Patroni refused to switch over from %s to %s: %s; " + repeatWhenInSync
		return cluster.Errorf(cluster.CodeConflict, format, from, to, status.Message, to)
	}
	return cluster.Errorf(cluster.CodeUnavailable, "cannot ask Patroni on %s to switch over: %v", from, err)
}

// waitWritable waits until the new primary accepts writes through its gate.
func (t *tracker) waitWritable(ctx context.Context) error {
	m, err := t.n.Member(t.result.To)
	if err != nil {
		return err
	}
	return poll.Report(ctx, t.steps, pollInterval, "wait until "+t.result.To+" accepts writes",
		func(ctx context.Context) (string, bool, error) {
			r, err := t.n.FetchReport(ctx, m)
			if err != nil || !AcceptsWrites(r) {
				return "", false, t.checkAnswer(err)
			}
			t.steps.Report("%s", t.writableText())
			t.steps.IfAborted("%s is the primary; %s rejoins as a replica automatically", t.result.To, t.result.From)
			return "", true, nil
		})
}

// lostPrimaryTimeout is how long the new primary's node may be silent. After it, the cluster lock must be free for pgha failover.
const lostPrimaryTimeout = 15 * time.Second

// checkAnswer fails once the requests to the new primary have failed for lostPrimaryTimeout. err is the result of the latest.
func (t *tracker) checkAnswer(err error) error {
	switch {
	case err == nil:
		t.silentSince = time.Time{}
	case t.silentSince.IsZero():
		t.silentSince = time.Now()
	case time.Since(t.silentSince) > lostPrimaryTimeout:
		t.steps.IfAborted("the cluster may have no primary: pgha status shows what to do")
		return fmt.Errorf("the primary %s does not answer any more: %w", t.result.To, err)
	}
	return nil
}

// daemonError asks a member's daemon if its Patroni has failed to answer, which alone may be a restart of Patroni.
func (t *tracker) daemonError(ctx context.Context, m cluster.Member, patroniErr error) error {
	if patroniErr == nil {
		return nil
	}
	_, err := t.n.FetchReport(ctx, m)
	return err
}

// writableText announces the new primary. After a failover, the length of the pause is unknown here.
func (t *tracker) writableText() string {
	to, paused := t.result.To, t.result.Paused
	const strict = "; in strict mode its commits wait until a replica is in sync"
	switch isStrict := t.n.World().Settings.Strict; {
	case isStrict && paused == 0:
		return to + " is the primary" + strict
	case isStrict:
		return fmt.Sprintf("%s is the primary after about %s%s", to, paused, strict)
	case paused == 0:
		return to + " accepts writes"
	}
	return fmt.Sprintf("%s accepts writes; writes were paused for about %s", to, paused)
}

// waitFollowing waits until the old primary replicates from the new primary.
func (t *tracker) waitFollowing(ctx context.Context) error {
	t.steps.Report("waiting for %s to follow as a replica", t.result.From)
	m, err := t.n.Member(t.result.To)
	if err != nil {
		return err
	}
	defer WatchCatchUp(ctx, t.n, t.result.From)()
	wake := NewPatroniWaker(t.n)
	last := "it does not stream yet"
	for streamingPolls := 0; ; {
		st, err := t.n.PatroniStatus(ctx, m)
		l, lerr := t.n.Leadership(ctx)
		i := slices.IndexFunc(st.Replication, func(r patroni.ReplicaStatus) bool {
			return r.ApplicationName == t.result.From && r.State == "streaming"
		})
		old, _ := l.View.Member(t.result.From)
		if err := t.checkAnswer(t.daemonError(ctx, m, err)); err != nil {
			return err
		}
		switch {
		case err != nil || lerr != nil:
			last = errors.Join(err, lerr).Error()
		case l.Record.Owner != t.result.To:
			t.steps.IfAborted("%s is the primary, or about to be: see pgha status", l.Record.Owner)
			return fmt.Errorf("%s has lost the primary role again, to %s", t.result.To, l.Record.Owner)
		case i < 0:
			streamingPolls = 0
		case l.View.Request != patroni.FailoverRequest{}:
			last = "Patroni has not cleared the request away yet"
		case streamingPolls < 5:
			// A Patroni cycle that began before streaming started may still remove the replica from the synchronous standbys.
			streamingPolls++
		case !t.async && !old.NoSync() && len(l.View.Sync.Standbys) == 0: // any one synchronous standby suffices
			last = "it streams, and is not in sync yet"
		case !old.NoSync() && !t.isStatusCurrent(ctx):
			last = "the status of " + t.n.Config.Name + " does not show it yet"
		default:
			t.steps.Report("%s follows as a replica", t.result.From)
			t.steps.IfAborted("%s is the primary, and %s its replica", t.result.To, t.result.From)
			return nil
		}
		// Patroni creates the old primary's slot and picks a synchronous standby in its next cycle.
		wake(ctx, t.result.To)
		if !poll.Sleep(ctx, 4*pollInterval) {
			return fmt.Errorf("wait until %s follows: %w; %s", t.result.From, context.Cause(ctx), last)
		}
	}
}

// WaitFollowing waits until a restarted replica follows the primary again and, with synchronous replication, a standby is in sync.
func WaitFollowing(ctx context.Context, n *node.Node, steps ops.Steps, async bool, replica, primary string) error {
	t := &tracker{n: n, steps: steps, async: async, result: api.HandOverResult{From: replica, To: primary}}
	return t.waitFollowing(ctx)
}

const (
	wakeTimeout     = 3 * time.Second
	minWakeInterval = time.Second
)

// NewPatroniWaker returns a rate-limited function that triggers a cycle of a member's Patroni.
func NewPatroniWaker(n *node.Node) func(ctx context.Context, name string) {
	last := map[string]time.Time{}
	return func(ctx context.Context, name string) {
		m, err := n.Member(name)
		if err != nil || time.Since(last[name]) < minWakeInterval {
			return
		}
		last[name] = time.Now()
		callCtx, cancel := context.WithTimeout(ctx, wakeTimeout)
		defer cancel()
		_ = n.Patroni(m).Wake(callCtx) // otherwise it acts in its next cycle
	}
}

// isStatusCurrent reports whether the operator's next status will show the new primary with its commits replicated. Status can
// lag, because it combines reconcile passes of several nodes.
func (t *tracker) isStatusCurrent(ctx context.Context) bool {
	s := t.n.Status(ctx)
	if s.Leader == t.result.To && s.Gate != nil && s.Gate.Owner == t.result.To &&
		s.Gate.Open && (s.Promise.Holds || len(s.Promise.Weakened) > 0) {
		return true
	}
	t.n.Wake()
	return false
}
