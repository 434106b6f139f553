package gatekeeper

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/haproxy"
	"pgha/supervisor"
)

// routeEvery is how often HAProxy is told that the owner serves: before a second
// check of a Patroni that is away can fail.
const routeEvery = 250 * time.Millisecond

// routeSoon is after how long a HAProxy that has just been started is told again.
const routeSoon = 10 * time.Millisecond

// router leads HAProxy to the gate's owner as soon as this node knows of it.
// HAProxy's own checks are the safety net: they find the same a little later,
// and go on when the daemon is away.
type router struct {
	g    *Keeper
	kick chan struct{}

	mu     sync.Mutex
	target route

	// The loop's own:
	done route     // what HAProxy was told last
	cut  time.Time // when to end the sessions to everybody but the owner; zero: that is done
}

// route is where writing clients are led.
type route struct {
	owner string
	epoch uint64
	open  bool // its PostgreSQL takes writes
}

func (r *router) init(g *Keeper) { r.g, r.kick = g, make(chan struct{}, 1) }

// tell notes what the gate knows; it does not block.
func (r *router) tell(s gate.Status) {
	r.mu.Lock()
	r.target = route{owner: s.Owner, epoch: s.Epoch, open: s.State == gate.Open}
	r.mu.Unlock()
	r.wake()
}

func (r *router) wake() {
	select {
	case r.kick <- struct{}{}:
	default:
	}
}

// Route leads HAProxy to the gate's owner until ctx ends.
func (g *Keeper) Route(ctx context.Context) error { return g.router.loop(ctx) }

// loop follows the target, and tries again what HAProxy could not be told.
func (r *router) loop(ctx context.Context) error {
	t := time.NewTicker(routeEvery)
	defer t.Stop()
	changes, end := r.g.host.Programs.HAProxy.Subscribe()
	defer end()
	var soon <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.kick:
		case <-changes:
		case <-soon:
		case <-t.C:
		case <-r.whenToCut():
		}
		r.mu.Lock()
		want := r.target
		r.mu.Unlock()
		steady := want == r.done
		if want.owner == "" || steady && r.cut.IsZero() && !(want.open && r.serves()) {
			continue
		}
		st := r.g.host.Programs.HAProxy.Status()
		if st.State != supervisor.Running {
			continue // told when it runs
		}
		var err error
		if !steady {
			err = r.follow(ctx, want)
		} else if want.open && r.serves() {
			// Patroni's answers are not awaited: that of the owner is missed while it is
			// started anew, and that of the one before says for a moment longer that it is
			// the primary.
			err = r.g.host.Programs.Runtime.Lead(ctx, want.owner, true, r.others(want.owner))
		}
		if err == nil && !r.cut.IsZero() && !time.Now().Before(r.cut) {
			if err = r.endSessions(ctx, want.owner); err == nil {
				r.cut = time.Time{}
			}
		}
		if soon = nil; err != nil && st.Health.Checked.IsZero() {
			// It is about to listen. Until it is told, or has checked all, it takes no
			// clients.
			soon = time.After(routeSoon)
			continue
		}
		if errors.Is(err, haproxy.ErrNoServer) {
			continue // a node has joined: HAProxy is about to be reloaded with it
		}
		if ctx.Err() == nil {
			r.g.n.Problem(api.CodeHAProxyRouting, err)
		}
	}
}

// whenToCut ticks when sessions are to be ended. What fails then is tried again with
// the rest.
func (r *router) whenToCut() <-chan time.Time {
	if d := time.Until(r.cut); d > 0 {
		return time.After(d)
	}
	return nil
}

// serves says whether the owner has committed just now, as this node sees it, or
// has asked just now to be left alone without a quorum: then it takes writes,
// whatever Patroni answers.
func (r *router) serves() bool {
	s := r.g.Gate.Status()
	return s.State == gate.Open && informed(s)
}

// informed says whether the owner that a gate names is the owner now. Without a quorum
// another may have taken over, and serve the clients that come through this node.
func informed(s gate.Status) bool {
	return s.Owner != "" && (s.Quorum && s.Silent < s.Promise/2 || s.Agreed || s.KeptOff)
}

// follow tells HAProxy: no new sessions begin with anybody but the owner, and its
// own once it takes writes.
func (r *router) follow(ctx context.Context, want route) error {
	if err := r.g.host.Programs.Runtime.Lead(ctx, want.owner, want.open, r.others(want.owner)); err != nil {
		return err
	}
	if want.owner != r.done.owner || want.epoch != r.done.epoch {
		// Those that are still trying to connect to the old owner are none to it yet:
		// they turn to the new one when nobody has answered.
		r.cut = time.Now().Add(haproxy.AttemptOf(r.g.n.World().Settings.Profile) * 3 / 2)
	}
	r.done = want
	level := slog.LevelDebug
	if want.open {
		level = slog.LevelInfo
	}
	r.g.n.Log.Log(ctx, level, "HAProxy leads to the owner", "owner", want.owner, "epoch", want.epoch, "open", want.open)
	return nil
}

// endSessions ends the sessions of clients that write to everybody but the owner, in
// whatever process of HAProxy they are.
func (r *router) endSessions(ctx context.Context, owner string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var errs []error
	for _, name := range r.others(owner) {
		errs = append(errs, r.g.host.Programs.Runtime.ShutdownSessions(ctx, haproxy.BackendReadWrite, name))
	}
	return errors.Join(append(errs, r.g.endLost(ctx))...)
}

// others are the data nodes but the owner.
func (r *router) others(owner string) []string {
	var names []string
	for _, m := range r.g.n.World().Members {
		if m.Role == cluster.RoleData && m.Name != owner {
			names = append(names, m.Name)
		}
	}
	return names
}
