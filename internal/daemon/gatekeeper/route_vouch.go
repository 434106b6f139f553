package gatekeeper

import (
	"context"
	"slices"
	"time"

	"pgha/internal/pg/haproxy"
)

// The router vouches for a serving owner by writing the nodes' roles to a table in HAProxy. While the entries last, they overrule
// Patroni's answers to the health checks.

// vouching is what the router knows of HAProxy's table of roles. The zero value means that the table is empty.
type vouching struct {
	workers   []int     // PIDs of the HAProxy workers that have the table
	since     time.Time // from when the table has been filled without a gap
	renewedAt time.Time
}

// plan reports whether to renew the table, and whether to send the route again because a check may have changed it.
func (v *vouching) plan(workers []int, now time.Time) (renew, resend bool) {
	mayHaveReloaded := len(workers) == 0 || !slices.Equal(workers, v.workers)
	hasExpired := now.Sub(v.renewedAt) >= haproxy.RoleTTL
	if mayHaveReloaded || hasExpired {
		v.workers, v.since = workers, now
	}
	resend = now.Sub(v.since) < routeSettleTime
	isRenewalDue := now.Sub(v.renewedAt) > vouchInterval-routeInterval/2 // at the router's nearest tick
	return resend || isRenewalDue, resend
}

// uphold keeps the health checks from changing the route to a serving owner. Its Patroni does not answer while it restarts, and the
// previous owner's briefly still claims to be the primary.
func (r *router) uphold(ctx context.Context, owner string) error {
	proxy, now := r.keeper.deps.Programs.Runtime, time.Now()
	renew, resend := r.vouching.plan(r.keeper.deps.Programs.HAProxyWorkers(), now)
	if !renew {
		return nil
	}
	others := r.nonOwners(owner)
	r.vouching.renewedAt = now
	vouchErr := proxy.VouchFor(ctx, owner, others)
	if vouchErr == nil && !resend {
		return nil
	}
	err := proxy.RouteWrites(ctx, owner, true, others)
	if vouchErr != nil || err != nil { // repeating the route also works without the table
		r.vouching.since = time.Now()
	}
	return err
}

// stopVouching leaves the health checks to Patroni.
func (r *router) stopVouching(ctx context.Context) {
	if !r.vouching.renewedAt.IsZero() {
		_ = r.keeper.deps.Programs.Runtime.StopVouching(ctx) // the entries also expire
	}
	r.vouching = vouching{}
}
