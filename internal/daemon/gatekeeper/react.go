package gatekeeper

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/procstat"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
)

const (
	// stoppedMost is how much of the time between two rounds Patroni counts as stopped.
	stoppedMost = 200 * time.Millisecond
	// pingTimeout bounds a question to the node of a standby that is silent. It
	// is answered from memory.
	pingTimeout = 200 * time.Millisecond
	// wakeTimeout bounds the waking of Patroni.
	wakeTimeout = 3 * time.Second
	// sessionEvery is the least time between two questions when Patroni renewed its
	// session, for which etcd's leader is asked.
	sessionEvery, sessionTimeout = time.Second, 300 * time.Millisecond
)

// reactor does what a data node does at once about its own PostgreSQL and
// Patroni; the decisions are in reactions.go.
type reactor struct {
	g       *Keeper
	watcher *postgres.Watcher
	gate    *gate.Gate
}

// run reacts until ctx ends.
func (r *reactor) run(ctx context.Context) {
	var wg sync.WaitGroup
	wg.Go(func() { r.watchStandbys(ctx) })
	wg.Go(func() { r.every(ctx, r.patroniRounds(ctx)) })
	wg.Go(func() { r.every(ctx, r.serverRounds(ctx)) })
	wg.Go(func() { r.every(ctx, r.diskRounds(ctx)) })
	wg.Go(func() { r.every(ctx, r.quorumRounds(ctx)) })
	wg.Wait()
}

// every calls f after each look at PostgreSQL until ctx ends, and without one that comes in
// time. The process wakes once for all who do so.
func (r *reactor) every(ctx context.Context, f func()) {
	looks, stop := r.watcher.Subscribe()
	defer stop()
	late := time.NewTimer(0)
	defer late.Stop()
	for {
		f()
		late.Reset(2 * r.g.n.Pacer.Interval(node.PostgresPollInterval))
		select {
		case <-ctx.Done():
			return
		case <-looks:
		case <-late.C:
		}
	}
}

func monotonic() time.Duration { return gate.SystemClock{}.Now().Mono }

// watchStandbys sees to it that commits do not wait for a standby that is gone.
func (r *reactor) watchStandbys(ctx context.Context) {
	var watch standbyWatch
	woken := monotonic() - confirmAgain
	recalled := woken
	r.watcher.Follow(ctx, func(p postgres.Probe) {
		v := r.g.n.World().View
		var standbys []string
		if v.Sync.Leader == r.g.n.Config.Name {
			standbys = v.Sync.Standbys
		}
		primary := p.Kind == postgres.Primary && r.gate.Status().Self
		for name, o := range watch.see(p, primary, standbys) {
			what, why := decideStandbyLost(o)
			r.aboutStandby(ctx, name, watch.by[name], what, why)
		}
		o := followerObservation{
			primary: primary, synchronous: v.Synchronous(), confirmed: len(standbys) > 0, streams: following(p, v), woken: monotonic() - woken,
		}
		if wake, why := decideFollower(o); wake {
			woken = monotonic()
			r.wakePatroni(ctx, why)
		}
		c := confirmation{primary: primary, synchronous: v.Synchronous(), named: standbys, standbys: p.StandbyNames, waiting: watch.waiting(p.At)}
		if amiss, why := decideRecall(c); amiss && monotonic()-recalled >= confirmAgain {
			recalled, watch.since = monotonic(), 0 // if it is not enough, from the beginning
			if done, err := r.recall(ctx, v); done || err != nil {
				r.g.n.Log.Warn("having Patroni check who confirms commits", "why", why, "err", err)
			}
		}
	})
}

// recall has Patroni look who should confirm commits, and tell PostgreSQL, unless it
// has written since v who does.
func (r *reactor) recall(ctx context.Context, v patroni.ClusterView) (done bool, err error) {
	c, err := r.g.n.Etcd()
	if err != nil {
		return false, err
	}
	value, err := patroni.UnsureSync(r.g.n.Config.Name)
	if err != nil {
		return false, err
	}
	asked, cancel := context.WithTimeout(ctx, wakeTimeout)
	defer cancel()
	key := patroni.Prefix(r.g.n.Config.Cluster) + patroni.KeySync
	resp, err := c.Txn(asked).If(clientv3.Compare(clientv3.ModRevision(key), "=", v.ModRevisions[patroni.KeySync])).Then(clientv3.OpPut(key, string(value))).Commit()
	if err != nil {
		return false, fmt.Errorf("write who confirms commits: %w", err)
	}
	if resp.Succeeded {
		r.wakePatroni(ctx, "who confirms commits is not sure")
	}
	return resp.Succeeded, nil
}

// following names a replica that follows the primary p and may confirm its commits.
func following(p postgres.Probe, v patroni.ClusterView) string {
	for _, s := range p.Replicas {
		if m, ok := v.Member(s.Name); ok && s.State == "streaming" && patroni.Running(m.State) && m.Tags["nosync"] != true {
			return s.Name
		}
	}
	return ""
}

func (r *reactor) aboutStandby(ctx context.Context, name string, s *standbyState, what standbyAction, why string) {
	switch what {
	case standbyAsk:
		if r.ping(ctx, name) {
			s.asked, s.spare = 0, monotonic()+standbySpared
		} else {
			s.asked++
		}
	case standbyDrop:
		s.asked = 0 // if it is not enough, from the beginning
		ended, err := r.watcher.TerminateWalSenders(ctx, name)
		r.g.n.Log.Warn("a synchronous replica is lost", "standby", name, "why", why, "connections_ended", ended, "err", err)
		r.watcher.Now(ctx) // which Patroni sees too is what this shows
	case standbyWake:
		s.woken = monotonic()
		r.wakePatroni(ctx, why, "standby", name)
	}
}

// ping asks the node of a member whether it is there, and takes any answer for
// one, a refusal by its kernel included.
func (r *reactor) ping(ctx context.Context, name string) bool {
	for _, m := range r.g.n.World().Members {
		if m.Name != name {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, pingTimeout)
		defer cancel()
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+m.APIAddr()+api.PathAlive, nil)
		if err != nil {
			return true
		}
		resp, err := r.g.n.Peers.Client.Do(req)
		if err != nil {
			return errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, syscall.ECONNRESET)
		}
		_ = resp.Body.Close() // that it came is all
		return true
	}
	return true // no member: nothing is known
}

func (r *reactor) wakePatroni(ctx context.Context, why string, args ...any) {
	w := r.g.n.World()
	if w.Secrets == nil { // a daemon that starts has not read Patroni's password yet
		return
	}
	ctx, cancel := context.WithTimeout(ctx, wakeTimeout)
	defer cancel()
	err := r.g.n.PatroniAt(w, r.g.n.Config.Address, r.g.n.Config.Ports.Patroni).Wake(ctx)
	r.g.n.Log.Info("Patroni is woken", append(args, "why", why, "err", err)...)
}

// patroniRounds looks whether Patroni does its part.
func (r *reactor) patroniRounds(ctx context.Context) func() {
	var (
		o               patroniObservation
		pid             int
		looked, quorate time.Duration
		asked           time.Duration
	)
	return func() {
		now, st := monotonic(), r.g.host.Programs.Patroni.Status()
		took := now - looked
		looked = now
		if st.PID != pid || st.State != supervisor.Running {
			pid, o.stopped, o.session = st.PID, 0, 0
		}
		o.running, o.up = st.State == supervisor.Running && pid != 0, time.Since(st.StartedAt)
		if stat, err := procstat.Read(pid); o.running && err == nil && stat.State == 'T' {
			if o.stopped == 0 {
				r.g.hurry()
			}
			// This process may have been stopped too, with the whole host.
			o.stopped += min(took, stoppedMost)
		} else {
			o.stopped = 0
		}
		if !r.gate.Status().Quorum {
			quorate = now
		}
		o.quorum = now - quorate
		o.hung = r.watcher.Latest().Kind == postgres.Hung
		if now-asked >= max(sessionEvery, o.inTime()) {
			asked = now
			o.session, o.loop = r.sessionAge(ctx)
		}
		if restart, why := decidePatroni(o); restart && ctx.Err() == nil {
			r.g.n.Log.Warn("restarting Patroni; PostgreSQL goes on", "pid", pid, "why", why)
			r.g.RestartPatroni(why)
			o.stopped, o.session = 0, 0
		}
	}
}

// sessionAge asks etcd how long ago the local Patroni renewed its session, which
// it does in every round; 0 when that cannot be told.
func (r *reactor) sessionAge(ctx context.Context) (age, loop time.Duration) {
	v := r.g.n.World().View
	m, ok := v.Member(r.g.n.Config.Name)
	seconds, _ := v.Config["loop_wait"].(float64)
	c, err := r.g.n.Etcd()
	if !ok || m.LeaseID == 0 || seconds <= 0 || err != nil {
		return 0, 0
	}
	ctx, cancel := context.WithTimeout(ctx, sessionTimeout)
	defer cancel()
	l, err := c.TimeToLive(ctx, clientv3.LeaseID(m.LeaseID))
	if err != nil || l.TTL < 0 || l.TTL > l.GrantedTTL {
		return 0, 0
	}
	return time.Duration(l.GrantedTTL-l.TTL) * time.Second, time.Duration(seconds * float64(time.Second))
}

// serverRounds looks after a PostgreSQL that has crashed.
func (r *reactor) serverRounds(ctx context.Context) func() {
	var down, woken time.Duration // when it was last up, and Patroni last woken
	return func() {
		now, p, s := monotonic(), r.watcher.Latest(), r.gate.Status()
		leads := s.Self && s.Leader == r.g.n.Config.Name
		if !leads || (p.Kind != postgres.Gone && p.Kind != postgres.Recovery) {
			down = now
		}
		m, _ := r.g.n.World().View.Member(r.g.n.Config.Name)
		o := serverObservation{
			kind: p.Kind, self: r.g.n.Config.Name, owner: s.Owner, leader: s.Leader, down: now - down,
			follows: p.Kind == postgres.Recovery && p.Streaming, told: patroni.Running(m.State),
			// Patroni is not to be woken while it is kept from starting or promoting PostgreSQL.
			stopping: r.g.host.Holds.Ended() || r.g.host.Holds.Why() != "" || !r.g.host.Compared(),
			woken:    now - woken,
		}
		if wake, why := decideServer(o); wake {
			woken = now
			r.wakePatroni(ctx, why)
		}
	}
}

// quorumRounds keeps Patroni from demoting a primary that all members leave
// alone while etcd has no quorum.
func (r *reactor) quorumRounds(ctx context.Context) func() {
	var release func() // nil: Patroni is not held
	var renewed time.Duration
	return func() {
		s, v, does := r.gate.Status(), r.g.n.World().View, r.watcher.Latest().Kind
		retry, _ := v.Config["retry_timeout"].(float64)
		o := quorumObservation{
			held: release != nil, quorum: s.Quorum, agreed: s.Agreed, paused: v.Paused,
			// One that hangs may do so for the same disk as etcd, and goes on with it.
			primary: s.Self && s.State == gate.Open && (does == postgres.Primary || does == postgres.Hung),
			lost:    s.Lost, retry: time.Duration(retry * float64(time.Second)),
		}
		hold, _ := decideWithoutQuorum(o)
		if now := monotonic(); hold && o.held && o.primary && o.agreed && now-renewed >= renewEvery {
			renewed = now
			renewSession(ctx, r.g.n)
		}
		if hold == o.held || ctx.Err() != nil || r.g.host.Holds.Ended() {
			return
		}
		var err error
		if !hold {
			release()
			release = nil
		} else {
			release = r.g.host.Holds.Patroni(false, waitsForQuorum)
			stop, cancel := context.WithTimeout(ctx, 10*time.Second)
			defer cancel()
			err = errors.Join(errors.New(waitsForQuorum()), r.g.host.Programs.Patroni.StopBy(stop, syscall.SIGKILL))
		}
		r.g.n.ProblemContext(ctx, api.CodePatroniHeld, err)
		r.g.n.Wake()
	}
}

// renewEvery is how often the session of a Patroni that is held is renewed.
const renewEvery = 5 * time.Second

// renewSession renews the session in etcd of this node's Patroni, by which it holds the leader
// key and which it cannot renew itself. An etcd that is only slow has a majority, and would
// end it.
func renewSession(ctx context.Context, n *node.Node) {
	v := n.World().View
	c, err := n.Etcd()
	if v.Leader != n.Config.Name || v.LeaderLease == 0 || err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	_, _ = c.KeepAliveOnce(ctx, clientv3.LeaseID(v.LeaderLease)) // without a majority it cannot end either
}

// diskRounds hands the primary over before its disk is full, and keeps Patroni
// from starting a PostgreSQL that has no room.
func (r *reactor) diskRounds(ctx context.Context) func() {
	up := monotonic()            // when PostgreSQL last answered
	switched := up - switchAgain // when the primary was last handed over
	var ends diskEnds
	var release func() // nil: Patroni is not held
	return func() {
		p, s, now := r.watcher.Latest(), r.gate.Status(), monotonic()
		if p.Kind == postgres.Primary || p.Kind == postgres.Recovery || p.Kind == postgres.Hung {
			up = now
		}
		release = r.holdBack(ctx, release, holdObservation{held: release != nil, kind: p.Kind, down: now - up, ends: ends.see(p, now), free: p.DiskFree, total: p.DiskTotal})

		w := r.g.n.World()
		o := diskObservation{
			primary: s.Self && p.Kind == postgres.Primary, paused: w.View.Paused, underWay: w.View.Request.Pending(r.g.n.Config.Name) != "",
			free: p.DiskFree, total: p.DiskTotal, since: now - switched,
		}
		for name, report := range r.g.n.Peers.RecentReports() {
			if report.Role == cluster.RoleData {
				o.replicas = append(o.replicas, diskReplica{
					name: name, unfit: unfit(name, report.Postgres, w, p), free: report.Postgres.DiskFree, total: report.Postgres.DiskTotal,
				})
			}
		}
		candidate, low, why := decideDisk(o)
		var err error
		if low {
			err = fmt.Errorf("%s: free some room in %s, or PostgreSQL stops", why, r.g.n.Config.Postgres.DataDir)
		}
		r.g.n.ProblemContext(ctx, api.CodePrimaryDisk, err)
		if !low {
			r.g.n.ProblemContext(ctx, api.CodeDiskSwitchover, nil)
		}
		if candidate != "" && ctx.Err() == nil {
			switched = now
			r.g.n.Event(api.EventRole, r.g.n.Config.Name, api.ActorPgha, "handing the primary over to %s: %s", candidate, why)
			ctx, cancel := context.WithTimeout(ctx, time.Minute)
			defer cancel()
			tell := ops.Logged(r.g.n.Log, api.CodeDiskSwitchover.Label())
			_, err := switchover.Move(ctx, r.g.n, tell, candidate, false)
			r.g.n.ProblemContext(ctx, api.CodeDiskSwitchover, err)
			if err != nil && tell.Left == "" { // it was not begun, as while no replica is in sync, and the disk goes on filling
				switched = now - switchAgain + switchRetry
			}
		}
	}
}

// unfit says why a replica could not take over from the primary that p is of.
func unfit(name string, r api.PostgresReport, w node.World, p postgres.Probe) string {
	m, _ := w.View.Member(name)
	switch {
	case r.Role != api.Replica:
		return "it is not a running replica"
	case m.Tags["nofailover"] == true:
		return "it is tagged nofailover"
	case r.DiskTotal == 0:
		return "its disk is not known"
	case r.Timeline != p.Timeline:
		return "it is on another timeline"
	case w.View.Synchronous() && !slices.Contains(w.View.Sync.Standbys, name):
		return "it is not in sync"
	case p.WriteLSN > r.LSN && p.WriteLSN-r.LSN > w.View.MaxLag() && !w.View.Synchronous():
		return "it lags too far behind"
	case r.Replays(name) != "":
		return r.Replays(name)
	}
	return ""
}

// holdBack stops a Patroni that would start PostgreSQL for nothing, and lets it
// start again when there is room. release is what lets it, as it returns; nil where
// Patroni is not held.
func (r *reactor) holdBack(ctx context.Context, release func(), o holdObservation) func() {
	hold, why := decideHold(o)
	if hold == o.held || ctx.Err() != nil || r.g.host.Holds.Ended() {
		return release
	}
	var err error
	if !hold {
		release()
		release = nil
	} else {
		release = r.g.host.Holds.Patroni(false, r.waitsForDisk)
		err = errors.New(why)
		stop, cancel := context.WithTimeout(ctx, 2*time.Minute)
		defer cancel()
		err = errors.Join(err, r.g.host.Programs.Patroni.Stop(stop))
	}
	r.g.n.ProblemContext(ctx, api.CodeDiskFull, err)
	r.g.n.Wake()
	return release
}

// waitsForDisk says for what room Patroni waits.
func (r *reactor) waitsForDisk() string {
	p := r.watcher.Latest()
	_, why := decideHold(holdObservation{held: true, free: p.DiskFree, total: p.DiskTotal})
	return why
}

// waitsForQuorum says why Patroni does not run although PostgreSQL does.
func waitsForQuorum() string {
	_, why := decideWithoutQuorum(quorumObservation{held: true})
	return why + ", and PostgreSQL goes on without Patroni"
}
