package switchover

import (
	"cmp"
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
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
	return known && !o.Async && !m.Sync && o.hasSyncStandby() && o.couldBeInSync(target)
}

// awaitsSyncStandby reports whether Patroni is about to choose a synchronous standby, as it is just after another switchover.
func (o Observation) awaitsSyncStandby(target string) bool {
	return !o.Async && !o.hasSyncStandby() && o.couldBeInSync(target)
}

func (o Observation) hasSyncStandby() bool {
	return slices.ContainsFunc(o.Members, func(m Member) bool { return m.Sync })
}

// couldBeInSync reports whether target, or any replica if target is "", could take over once it is the synchronous standby.
func (o Observation) couldBeInSync(target string) bool {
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
		if leader, err := awaitAppointed(ctx, n, steps, target); err != nil || leader == target {
			return api.HandOverResult{}, err
		}
		t := &tracker{n: n, steps: steps}
		if r, err = t.executeAndFollow(ctx, target); t.hasStarted() {
			break
		}
	}
	return r, err
}

// checkAppointed returns nil if target, whose member key is key, can take over and will remain the synchronous standby.
func checkAppointed(o Observation, key patroni.MemberKey, target string) error {
	if _, refusal := Decide(o, target); refusal != nil {
		return refusal
	}
	// The tag of an earlier move may arrive late. The primary's Patroni then removes target from the sync key in its next loop.
	if key.NoSync() {
		const format = "%s cannot take over: its Patroni has not applied the new settings; pgha logs patroni on %s says why"
		return cluster.Errorf(cluster.CodeConflict, format, target, target)
	}
	return nil
}

// awaitAppointed is [awaitEligible] for as long as PostgreSQL works, because a checkpoint keeps target out of the sync key.
func awaitAppointed(ctx context.Context, n *node.Node, steps ops.Steps, target string) (leader string, err error) {
	patience, cancel := n.WhileWorking(ctx, appointTimeout)
	defer cancel()
	return awaitEligible(ctx, patience, n, steps, target)
}

// awaitEligible waits until target can take over or is the primary, and returns the primary. Once patience has ended, it returns the
// obstacle.
func awaitEligible(ctx, patience context.Context, n *node.Node, steps ops.Steps, target string) (leader string, err error) {
	wake := NewPatroniWaker(n)
	err = poll.Report(ctx, steps, 4*pollInterval, "wait until "+target+" is in sync", func(ctx context.Context) (string, bool, error) {
		o, l, err := observe(ctx, n)
		key, _ := l.View.Member(target)
		refusal := checkAppointed(o, key, target)
		if leader = o.Leader; err == nil && (refusal == nil || leader == target) {
			return "", true, nil
		}
		if patience.Err() != nil {
			return "", false, cmp.Or(err, refusal)
		}
		wake(ctx, o.Leader)
		return "until " + target + " is in sync", false, nil
	})
	return leader, err
}
