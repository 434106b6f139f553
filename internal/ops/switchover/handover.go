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
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

// How PostgreSQL's leadership is handed over from a primary that runs to a
// replica. Everything that does so on purpose goes through HandOver.

const (
	// handOverPoll is the pause between two looks at how far it is.
	handOverPoll = 50 * time.Millisecond
)

// HandOver moves PostgreSQL's leadership to the replica called target, or with ""
// to the best one, and tells each step with say. It works on any data node and
// returns when the new primary takes writes and the old one is back as its
// replica, in sync where commits wait for it. A refusal is a [cluster.Error], and
// nothing has been changed; any other error says what state is left.
func HandOver(ctx context.Context, n *node.Node, say func(string, ...any), target string) error {
	s := &ops.Reporter{Printf: say}
	_, err := Move(ctx, n, s, target, true)
	if err != nil && s.AbortState != "" {
		err = fmt.Errorf("%w; %s", err, s.AbortState)
	}
	return err
}

// Member is a member as Decide looks at it.
type Member struct {
	api.MemberStatus
	Streaming bool // the primary sees it stream
}

// Observation is what [Decide] looks at.
type Observation struct {
	Leader   string // the gate's owner, with the gate open and Patroni's leader key; "" = there is none
	Paused   bool
	UnderWay string // what an earlier request to Patroni asks for; "" = there is none
	Async    bool
	MaxLag   uint64 // bytes that a replica may lack when replication is asynchronous
	Members  []Member
}

// Member is a member by its name.
func (o Observation) Member(name string) (Member, bool) {
	i := slices.IndexFunc(o.Members, func(m Member) bool { return m.Name == name })
	if i < 0 {
		return Member{}, false
	}
	return o.Members[i], true
}

// Decide names the replica that the leadership can go to: target, or with
// "" the best one. The refusal says what is wrong and what to do.
func Decide(o Observation, target string) (string, error) {
	m, known := o.Member(target)
	switch {
	case target != "" && !known:
		return "", node.UnknownNodeError(target, Names(o.Members))
	case target != "" && m.Role == cluster.RoleWitness:
		return "", cluster.Errorf(cluster.CodeBadRequest, "%s is a witness and has no PostgreSQL: name a data node", target)
	case o.Leader == "":
		return "", cluster.Errorf(cluster.CodeConflict, "there is no primary that could switch over: see pgha status; if no replica takes over by itself: pgha failover")
	case target == o.Leader:
		return "", cluster.Errorf(cluster.CodeConflict, "%s is the primary already", target)
	case o.Paused:
		return "", cluster.Errorf(cluster.CodeConflict, "automatic failover is paused, and nobody is promoted meanwhile: pgha resume, then repeat")
	case o.UnderWay != "":
		return "", cluster.Errorf(cluster.CodeConflict, "Patroni has been asked for %s already: wait until it is over, or take it back: pgha switchover --cancel", o.UnderWay)
	case target != "":
		if why := o.unfit(m); why != "" {
			return "", cluster.Errorf(cluster.CodeConflict, "%s cannot take over: %s", target, why)
		}
		return target, nil
	}
	var fit []Member
	var reasons []string
	for _, m := range o.Members {
		if m.Role != cluster.RoleData || m.Name == o.Leader {
			continue
		}
		if why := o.unfit(m); why != "" {
			reasons = append(reasons, m.Name+": "+why)
			continue
		}
		fit = append(fit, m)
	}
	if len(fit) == 0 {
		if len(reasons) == 0 {
			reasons = []string{"there is no replica"}
		}
		return "", cluster.Errorf(cluster.CodeConflict, "nobody can take over from %s: %s", o.Leader, strings.Join(reasons, "; "))
	}
	best := slices.MinFunc(fit, func(a, b Member) int {
		return cmp.Or(-compareBool(a.Sync, b.Sync), cmp.Compare(a.LagBytes, b.LagBytes), cmp.Compare(a.Name, b.Name))
	})
	return best.Name, nil
}

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}

// unfit says why a member could not take over from any primary, and what to do, or "".
func unfit(m api.MemberStatus) string {
	switch why := m.Unfit("it"); {
	case why != "" && m.Maintenance != nil:
		return why + " (pgha maintenance leave " + m.Name + ")"
	case why != "" && (m.EtcdDiffers || m.EtcdUnsure):
		return why + ": pgha status"
	default:
		return why
	}
}

// unfit says why a member cannot take over from the primary, or "".
func (o Observation) unfit(m Member) string {
	leader, _ := o.Member(o.Leader)
	switch why := unfit(m.MemberStatus); {
	case why != "":
		return why
	case m.Replays != "":
		return m.Replays
	case !m.Streaming:
		return "it does not stream from " + o.Leader
	case m.Timeline != 0 && leader.Timeline != 0 && m.Timeline != leader.Timeline:
		return fmt.Sprintf("it is on timeline %d, and %s on %d", m.Timeline, o.Leader, leader.Timeline)
	case !o.Async && !m.Sync:
		return fmt.Sprintf("it is not in sync yet (lag %s), and could lack acknowledged commits", api.LagText(m.LagBytes))
	case o.Async && (m.LagBytes < 0 || uint64(m.LagBytes) > o.MaxLag):
		return fmt.Sprintf("it lags too far behind (%s, and %s are allowed)", api.LagText(m.LagBytes), config.FormatBytes(o.MaxLag))
	}
	return ""
}

// Names lists members.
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
	o.UnderWay = l.View.Request.Pending(o.Leader)
	streaming := map[string]bool{}
	if o.Leader != "" {
		m, err := n.Member(o.Leader)
		if err != nil {
			return o, l, err
		}
		st, err := n.PatroniStatus(ctx, m)
		if err != nil {
			return o, l, cluster.Errorf(cluster.CodeUnavailable, "the primary %s does not answer (%v): if it is lost and no replica takes over by itself: pgha failover", o.Leader, err)
		}
		for _, r := range st.Replication {
			streaming[r.ApplicationName] = streaming[r.ApplicationName] || r.State == "streaming"
		}
	}
	for _, m := range n.Status(ctx).Members {
		m.Sync = slices.Contains(l.View.Sync.Standbys, m.Name)
		o.Members = append(o.Members, Member{MemberStatus: m, Streaming: streaming[m.Name]})
	}
	return o, l, nil
}

// hushed is for how long a replica may be silent that streams: its host is busy.
const hushed = 10 * time.Second

// Observe looks at everything that a hand-over depends on.
func Observe(ctx context.Context, n *node.Node) (Observation, node.Leadership, error) {
	return observeUntil(ctx, n, func(o Observation) bool { return !o.busy() })
}

// observeUntil looks again, for a while, where it does not do: nothing is refused for one answer
// that was missed.
func observeUntil(ctx context.Context, n *node.Node, does func(Observation) bool) (o Observation, l node.Leadership, err error) {
	for began := time.Now(); ; {
		o, l, err = observe(ctx, n)
		missed := err == nil && !does(o) || err != nil && l.Serving() != "" // its Patroni is silent
		if !missed || time.Since(began) > hushed || !node.Sleep(ctx, time.Second) {
			return o, l, err
		}
	}
}

// choose looks whom the leadership can go to.
func choose(ctx context.Context, n *node.Node, target string) (o Observation, l node.Leadership, to string, err error) {
	o, l, err = observeUntil(ctx, n, func(o Observation) bool {
		_, refusal := Decide(o, target)
		return refusal == nil || !o.busy()
	})
	if err == nil {
		to, err = Decide(o, target)
	}
	return o, l, to, err
}

// busy says whether a member is silent that cannot be down: it streams, or its Patroni has just
// answered.
func (o Observation) busy() bool {
	return slices.ContainsFunc(o.Members, func(m Member) bool { return !m.Reachable && (m.Streaming || m.Name == o.Leader) })
}

// handing is a hand-over on its way.
type handing struct {
	n     *node.Node
	tell  ops.Steps
	r     api.HandOverResult
	asked chan error // Patroni's answer
	ask   func()     // asks Patroni, which puts it there; nil: it is not asked again
	async bool

	answer error // a bad one
	tries  int   // after the first
	shut   bool  // the old primary's gate has been seen shut
	owned  bool  // the new one has been seen to own it
	seen   time.Time
}

// Move is HandOver for an operation. With follow it waits for the old
// primary to be back.
func Move(ctx context.Context, n *node.Node, tell ops.Steps, target string, follow bool) (api.HandOverResult, error) {
	o, l, to, err := choose(ctx, n, target)
	if err != nil {
		return api.HandOverResult{}, err
	}
	h := &handing{n: n, tell: tell, async: o.Async, asked: make(chan error, 1), r: api.HandOverResult{From: o.Leader, Epoch: l.Record.Epoch}}
	m, _ := o.Member(to)
	tell.Report("switching over from %s to %s (lag %s)", o.Leader, to, api.LagText(m.LagBytes))
	old, err := n.Member(o.Leader)
	if err != nil {
		return h.r, err
	}
	tell.Report("checkpoint on %s, so that it stops quickly", o.Leader)
	disk, cancel := context.WithTimeout(ctx, spare(ctx, CheckpointTimeout))
	_, err = CheckpointTask.RunOn(disk, n, old, node.None{})
	cancel()
	if err != nil {
		if ctx.Err() != nil {
			return h.r, err
		}
		tell.Report("without it: %v", err)
	}
	letGo := Hold(ctx, n, tell, old)
	if ctx.Err() != nil {
		letGo()
		return h.r, fmt.Errorf("switch over to %s: %w", to, context.Cause(ctx))
	}
	tell.Report("asking Patroni")
	tell.IfAborted("Patroni was asked to switch over from %s to %s and may still do so: pgha status shows who is the primary", o.Leader, to)
	asks, end := context.WithCancel(ctx)
	defer end()
	h.ask = func() { h.asked <- n.Patroni(old).Switchover(asks, o.Leader, to) }
	go h.ask()
	err = h.waitOpen(ctx, to)
	letGo()
	if err != nil {
		return h.r, err
	}
	h.r.To = to
	if err := h.waitWritable(ctx); err != nil {
		return h.r, err
	}
	if !follow {
		return h.r, nil
	}
	return h.r, h.waitFollows(ctx)
}

// waitOpen waits until the gate's record says that the new owner's is open.
func (h *handing) waitOpen(ctx context.Context, to string) error {
	last := "Patroni has not begun"
	h.seen = time.Now()
	for {
		l, err := h.n.Leadership(ctx)
		if err == nil {
			var done bool
			last = fmt.Sprintf("the gate's record names %s, %s", l.Record.Owner, l.Record.State)
			done, err = h.look(l, to)
			if done || err != nil {
				return err
			}
		} else if ctx.Err() == nil {
			last = err.Error() // etcd may elect a leader of its own just now
		}
		if !node.Sleep(ctx, handOverPoll) {
			return fmt.Errorf("switch over to %s: %w; last seen: %s", to, context.Cause(ctx), last)
		}
	}
}

// look says whether it is done, and tells of what is new.
func (h *handing) look(l node.Leadership, to string) (done bool, err error) {
	from, rec := h.r.From, l.Record
	select {
	case h.answer = <-h.asked:
	default:
	}
	switch {
	case rec.Owner == from && rec.State != gate.Closed && h.shut:
		h.tell.IfAborted("%s is the primary again, and no acknowledged write is lost", from)
		return false, fmt.Errorf("%s did not take over from %s: pgha logs patroni on %s says why", to, from, to)
	case rec.Owner == from && rec.State != gate.Closed:
		h.seen = time.Now()
		switch {
		case h.answer == nil || l.View.Request.Pending(from) != "":
		case h.ask != nil && h.tries < 2: // it asks the other node once, which may just have been busy
			h.answer = nil
			h.tries++
			time.AfterFunc(time.Second, h.ask)
		default:
			h.tell.IfAborted("") // it has not begun
			return false, notSwitched(h.answer, from, to)
		}
	case rec.Owner == from && !h.shut:
		h.shut = true
		h.tell.Report("%s has stopped and shut its gate", from)
		h.tell.IfAborted("%s has stopped for %s to take over, which goes on by itself: pgha status shows who is the primary", from, to)
	case rec.Owner == from: // still nobody
	case rec.Owner != to:
		h.tell.IfAborted("%s is the primary, or about to be: see pgha status", rec.Owner)
		return false, fmt.Errorf("%s has taken over instead of %s", rec.Owner, to)
	default:
		if !h.owned {
			h.owned, h.shut = true, true
			h.r.Epoch = rec.Epoch
			h.tell.Report("%s owns the gate (epoch %d) and is promoted", to, rec.Epoch)
			h.tell.IfAborted("%s is being promoted and goes on by itself: pgha status", to)
		}
		if rec.State == gate.Open {
			h.r.Paused = time.Since(h.seen).Round(10 * time.Millisecond)
			return true, nil
		}
	}
	return false, nil
}

// notSwitched makes one sentence of what Patroni says.
func notSwitched(err error, from, to string) error {
	var status *patroni.StatusError
	if errors.As(err, &status) {
		return cluster.Errorf(cluster.CodeConflict, "Patroni does not switch over from %s to %s: %s", from, to, status.Message)
	}
	return cluster.Errorf(cluster.CodeUnavailable, "the Patroni of %s could not be asked to switch over: %v", from, err)
}

// waitWritable waits until the new primary's kernel passes clients to a
// PostgreSQL that takes writes.
func (h *handing) waitWritable(ctx context.Context) error {
	m, err := h.n.Member(h.r.To)
	if err != nil {
		return err
	}
	return ops.PollUntil(ctx, h.tell, handOverPoll, "wait until "+h.r.To+" takes writes", func(ctx context.Context) (string, bool, error) {
		r, err := h.n.FetchReport(ctx, m)
		if err != nil || !TakesWrites(r) {
			return "", false, nil
		}
		if h.n.World().Settings.Strict {
			h.tell.Report("%s is the primary after about %s; in strict mode its commits wait until a replica is in sync", h.r.To, h.r.Paused)
		} else {
			h.tell.Report("%s takes writes; for about %s nobody did", h.r.To, h.r.Paused)
		}
		h.tell.IfAborted("%s is the primary; %s is still coming back as its replica, by itself", h.r.To, h.r.From)
		return "", true, nil
	})
}

// waitFollows waits until the old primary follows the new one.
func (h *handing) waitFollows(ctx context.Context) error {
	h.tell.Report("waiting for %s to follow as a replica", h.r.From)
	m, err := h.n.Member(h.r.To)
	if err != nil {
		return err
	}
	wake := Waker(h.n)
	last := "it does not stream yet"
	for streamed := 0; ; {
		st, err := h.n.PatroniStatus(ctx, m)
		l, lerr := h.n.Leadership(ctx)
		i := slices.IndexFunc(st.Replication, func(r patroni.ReplicaStatus) bool {
			return r.ApplicationName == h.r.From && r.State == "streaming"
		})
		old, _ := l.View.Member(h.r.From)
		switch {
		case err != nil || lerr != nil:
			last = errors.Join(err, lerr).Error()
		case l.Record.Owner != h.r.To:
			h.tell.IfAborted("%s is the primary, or about to be: see pgha status", l.Record.Owner)
			return fmt.Errorf("%s has lost the leadership again, to %s", h.r.To, l.Record.Owner)
		case i < 0:
			streamed = 0
		case l.View.Request != patroni.Request{}:
			last = "Patroni has not cleared the request away yet"
		case streamed < 5:
			// A round of the primary's Patroni that began before it streamed may still
			// take it out of those in sync.
			streamed++
		case !h.async && old.Tags["nosync"] != true && len(l.View.Sync.Standbys) == 0: // of several replicas one confirms
			last = "it streams, and is not in sync yet"
		case old.Tags["nosync"] != true && !h.shows(ctx):
			last = "the status of " + h.n.Config.Name + " does not show it yet"
		default:
			h.tell.Report("%s follows as a replica", h.r.From)
			h.tell.IfAborted("%s is the primary, and %s its replica", h.r.To, h.r.From)
			return nil
		}
		// It makes the old primary's slot, and waits for the one in sync, in its next
		// round.
		wake(ctx, h.r.To)
		if !node.Sleep(ctx, 4*handOverPoll) {
			return fmt.Errorf("wait until %s follows: %w; %s", h.r.From, context.Cause(ctx), last)
		}
	}
}

// WaitFollows waits until a replica that was stopped follows the primary again, in sync
// where commits wait for one.
func WaitFollows(ctx context.Context, n *node.Node, tell ops.Steps, async bool, replica, primary string) error {
	h := &handing{n: n, tell: tell, async: async, r: api.HandOverResult{From: replica, To: primary}}
	return h.waitFollows(ctx)
}

const (
	// wakeTimeout bounds the waking of a Patroni.
	wakeTimeout = 3 * time.Second
	// wakeAgain is how often one is woken that has not done yet what is waited for.
	wakeAgain = time.Second
)

// Waker returns a function that wakes a member's Patroni, now and then only.
func Waker(n *node.Node) func(ctx context.Context, name string) {
	last := map[string]time.Time{}
	return func(ctx context.Context, name string) {
		m, err := n.Member(name)
		if err != nil || time.Since(last[name]) < wakeAgain {
			return
		}
		last[name] = time.Now()
		try, cancel := context.WithTimeout(ctx, wakeTimeout)
		defer cancel()
		_ = n.Patroni(m).Wake(try) // it looks by itself in its next round
	}
}

// shows says whether the status that the operator is given next tells of the new
// primary, and that a replica has what it commits. It is made of what several rounds,
// here and there, have read.
func (h *handing) shows(ctx context.Context) bool {
	s := h.n.Status(ctx)
	if s.Leader == h.r.To && s.Gate != nil && s.Gate.Owner == h.r.To && s.Gate.Open && (s.Promise.Holds || len(s.Promise.Weakened) > 0) {
		return true
	}
	h.n.Wake()
	return false
}
