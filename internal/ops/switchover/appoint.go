package switchover

import (
	"context"
	"errors"
	"slices"
	"time"

	"pgha/internal/node"
	"pgha/internal/ops"
)

const (
	// MaxAppointLag is the lag below which a replica may be made the synchronous standby. Commits wait until it has caught up.
	MaxAppointLag  = 16 << 20
	appointTimeout = time.Minute
)

// needsAppointment reports whether target could take over, except that another replica is the synchronous standby. Patroni keeps
// one such standby, and would never change it by itself.
func (o Observation) needsAppointment(target string) bool {
	m, known := o.Member(target)
	if !known || o.Async || m.Sync || !slices.ContainsFunc(o.Members, func(m Member) bool { return m.Sync }) {
		return false
	}
	o.Async, o.MaxLag = true, MaxAppointLag
	_, err := Decide(o, target)
	return err == nil
}

// Appoint makes target the only candidate for the synchronous standby while the caller holds the cluster lock, and waits until
// target can take over.
func Appoint(ctx context.Context, n *node.Node, steps ops.Steps, target string) error {
	if err := ops.PutWhileLocked(ctx, n, node.KeyMovingTo, target); err != nil {
		return err
	}
	start, wake := time.Now(), NewPatroniWaker(n)
	return ops.PollUntil(ctx, steps, 4*pollInterval, "wait until "+target+" is in sync", func(ctx context.Context) (string, bool, error) {
		o, _, err := observe(ctx, n)
		_, refusal := Decide(o, target)
		if err == nil && (refusal == nil || o.Leader == target) {
			return "", true, nil
		}
		if time.Since(start) > appointTimeout {
			return "", false, errors.Join(err, refusal)
		}
		wake(ctx, o.Leader)
		return "until " + target + " is in sync", false, nil
	})
}
