package gatekeeper

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/tick"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/haproxy"
	"pgha/supervisor"
)

const (
	// routeInterval is how soon the router corrects HAProxy: before a second health check of an unavailable Patroni can fail.
	routeInterval = 250 * time.Millisecond
	// vouchInterval is how often the router renews HAProxy's table of roles. It is shorter than haproxy.RoleTTL.
	vouchInterval = 2 * time.Second
	// routeSettleTime is how long a route is repeated. A check may be under way, and a new worker does not get the commands at once.
	routeSettleTime = 5 * time.Second
)

// routeRetryDelay applies while HAProxy is starting.
const routeRetryDelay = 10 * time.Millisecond

// router points HAProxy at the gate owner as soon as this node learns of it. HAProxy's health checks are the fallback: they reach
// the same result slightly later, and work while the daemon is down.
type router struct {
	keeper *Keeper
	kick   chan struct{}

	mu     sync.Mutex
	target route

	// Owned by loop.
	applied      route
	vouching     vouching
	disconnectAt time.Time // when to close sessions to non-owners; zero once done
}

// route is the destination of read-write clients.
type route struct {
	owner string
	epoch uint64
	open  bool // its PostgreSQL takes writes
}

func (r *router) init(k *Keeper) { r.keeper, r.kick = k, make(chan struct{}, 1) }

// setTarget updates the route from the gate's status without blocking.
func (r *router) setTarget(s gate.Status) {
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

// RunRouter routes HAProxy to the gate owner until ctx is done.
func (k *Keeper) RunRouter(ctx context.Context) error { return k.router.loop(ctx) }

// loop applies the target to HAProxy and retries after failures.
func (r *router) loop(ctx context.Context) error {
	t := time.NewTimer(0)
	defer t.Stop()
	changes, unsubscribe := r.keeper.deps.Programs.HAProxy.Subscribe()
	defer unsubscribe()
	var retry <-chan time.Time
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-r.kick:
		case <-changes:
		case <-retry:
		case <-t.C:
			t.Reset(tick.Until(routeInterval))
		case <-r.disconnectTimer():
		}
		r.mu.Lock()
		want := r.target
		r.mu.Unlock()
		unchanged := want == r.applied
		serving := want.open && r.isOwnerServing()
		if !unchanged || !serving {
			r.stopVouching(ctx)
		}
		isNothingToSend := unchanged && r.disconnectAt.IsZero() && !serving
		if want.owner == "" || isNothingToSend {
			continue
		}
		st := r.keeper.deps.Programs.HAProxy.Status()
		if st.State != supervisor.Running {
			continue // applied once HAProxy runs
		}
		var err error
		if !unchanged {
			err = r.apply(ctx, want)
		} else if serving {
			err = r.uphold(ctx, want.owner)
		}
		isDisconnectDue := !r.disconnectAt.IsZero() && !time.Now().Before(r.disconnectAt)
		if err == nil && isDisconnectDue {
			if err = r.disconnectNonOwners(ctx, want.owner); err == nil {
				r.disconnectAt = time.Time{}
			}
		}
		retry = nil
		if err != nil && st.Health.Checked.IsZero() {
			// HAProxy is about to listen. It accepts no clients until it has a route or has checked all servers.
			retry = time.After(routeRetryDelay)
			continue
		}
		if errors.Is(err, haproxy.ErrNoServer) {
			continue // a node has joined: HAProxy is about to be reloaded with it
		}
		if ctx.Err() == nil {
			r.keeper.n.Problem(api.CodeHAProxyRouting, err)
		}
	}
}

// disconnectTimer fires at disconnectAt. The regular ticks retry a failed disconnect.
func (r *router) disconnectTimer() <-chan time.Time {
	if d := time.Until(r.disconnectAt); d > 0 {
		return time.After(d)
	}
	return nil
}

// isOwnerServing reports whether the owner's gate is open and its lease was recently renewed or extended by agreement. It then
// accepts writes regardless of Patroni's health check.
func (r *router) isOwnerServing() bool {
	s := r.keeper.Gate.Status()
	return s.State == gate.Open && isOwnerCurrent(s)
}

// isOwnerCurrent reports whether s.Owner is known to still be the owner. Without a quorum, another node may have taken over and
// be serving clients that connect through this node.
func isOwnerCurrent(s gate.Status) bool {
	hasRenewedRecently := s.Quorum && s.Silent < s.Promise/2
	isTakeoverPostponed := s.Agreed || s.KeptOff // by agreement of all members, while etcd has no quorum
	return s.Owner != "" && (hasRenewedRecently || isTakeoverPostponed)
}

// apply makes HAProxy send new sessions only to the owner, once it accepts writes.
func (r *router) apply(ctx context.Context, want route) error {
	if err := r.keeper.deps.Programs.Runtime.RouteWrites(ctx, want.owner, want.open, r.nonOwners(want.owner)); err != nil {
		return err
	}
	if want.open && r.isOwnerServing() {
		_ = r.keeper.deps.Programs.Runtime.RemoveReplica(ctx, want.owner) // the health checks are the fallback
	}
	if want.owner != r.applied.owner || want.epoch != r.applied.epoch {
		// Spare clients that are still connecting to the old owner: they move to the new owner when the attempt times out.
		r.disconnectAt = time.Now().Add(r.keeper.deps.Programs.AttemptTimeout() * 3 / 2)
	}
	r.applied = want
	level := slog.LevelDebug
	if want.open {
		level = slog.LevelInfo
	}
	r.keeper.n.Log.Log(ctx, level, "HAProxy routes writes to the holder of the write lease",
		"owner", want.owner, "epoch", want.epoch, "open", want.open)
	return nil
}

// disconnectNonOwners closes the read-write sessions to all nodes but the owner, in every HAProxy process.
func (r *router) disconnectNonOwners(ctx context.Context, owner string) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var errs []error
	for _, name := range r.nonOwners(owner) {
		errs = append(errs, r.keeper.deps.Programs.Runtime.ShutdownSessions(ctx, haproxy.BackendReadWrite, name))
	}
	return errors.Join(append(errs, r.keeper.reapDownNodes(ctx))...)
}

// nonOwners returns all data nodes except the owner.
func (r *router) nonOwners(owner string) []string {
	var names []string
	for _, m := range r.keeper.n.World().Members {
		if m.Role == cluster.RoleData && m.Name != owner {
			names = append(names, m.Name)
		}
	}
	return names
}
