package switchover

import (
	"context"
	"errors"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/node"
	"pgha/internal/ops"
)

const (
	// MaxAppointLag is the lag below which a replica may be made the synchronous standby. Commits wait until it has caught up.
	MaxAppointLag  = 16 << 20
	appointTimeout = time.Minute
	// maxAppointments allows for a new synchronous standby that drops out again, for example to copy a logical slot.
	maxAppointments = 3
)

// NeedsAppointment reports whether target could take over, except that another replica is the synchronous standby. Patroni keeps
// one such standby, and would never change it by itself.
func (o Observation) NeedsAppointment(target string) bool {
	m, known := o.Member(target)
	if !known || o.Async || m.Sync || !slices.ContainsFunc(o.Members, func(m Member) bool { return m.Sync }) {
		return false
	}
	o.Async, o.MaxLag = true, MaxAppointLag
	_, err := Decide(o, target)
	return err == nil
}

// AppointAndExecute makes target the only candidate for the synchronous standby while the caller holds the cluster lock, and
// switches over to target. The result is zero if target is the primary already.
func AppointAndExecute(ctx context.Context, n *node.Node, steps ops.Steps, target string) (r api.HandOverResult, err error) {
	if err := ops.PutWhileLocked(ctx, n, node.KeyMovingTo, target); err != nil {
		return r, err
	}
	for range maxAppointments {
		if leader, err := awaitEligible(ctx, n, steps, target); err != nil || leader == target {
			return r, err
		}
		if r, err = executeAndFollow(ctx, n, steps, target); r.From != "" { // the switchover has started
			break
		}
	}
	return r, err
}

// awaitEligible waits until target can take over or is the primary, and returns the primary.
func awaitEligible(ctx context.Context, n *node.Node, steps ops.Steps, target string) (leader string, err error) {
	patience, cancel := n.WhileWorking(ctx, appointTimeout) // a checkpoint keeps target out of the sync key
	defer cancel()
	wake := NewPatroniWaker(n)
	err = poll.Report(ctx, steps, 4*pollInterval, "wait until "+target+" is in sync", func(ctx context.Context) (string, bool, error) {
		o, _, err := observe(ctx, n)
		_, refusal := Decide(o, target)
		if leader = o.Leader; err == nil && (refusal == nil || leader == target) {
			return "", true, nil
		}
		if patience.Err() != nil {
			return "", false, errors.Join(err, refusal)
		}
		wake(ctx, o.Leader)
		return "until " + target + " is in sync", false, nil
	})
	return leader, err
}
