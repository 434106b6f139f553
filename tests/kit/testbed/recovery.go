package testbed

import (
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/safety"
)

// The waits in this file report a cluster that does not recover through package safety. They do so only if pgha has the means to
// recover. On a busy machine, the replica may drop out of sync just before a test cuts the primary's power; pgha must then wait.

// OwesFailover reports whether the cluster has no primary, although it has a quorum and a replica that may take over.
func OwesFailover(s api.Status) bool {
	mayTakeOver := func(m api.MemberStatus) bool {
		return m.Reachable && m.Sync && m.Postgres == api.Replica && !m.NoFailover && !m.LacksCommits && !m.EtcdDiffers
	}
	isHeld := s.Paused || s.Restoring != nil || s.Major != nil
	return s.Health == api.NoLeader && !isHeld && hasQuorum(s) && slices.ContainsFunc(s.Members, mayTakeOver)
}

// OwesWrites reports whether the cluster should accept writes without an operator's help.
func OwesWrites(s api.Status) bool {
	mayReleaseCommits := hasQuorum(s) && !s.Paused && !s.Conditions.Has(api.CodeStrictWritesWait)
	return s.Health == api.Healthy || OwesFailover(s) || s.Conditions.Has(api.CodeCommitWait) && mayReleaseCommits
}

func hasQuorum(s api.Status) bool {
	return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Reachable && m.EtcdLeader })
}

// WaitStatus polls host until ok accepts the status.
func (b *Bed) WaitStatus(ctx context.Context, host, desc string, ok func(api.Status) bool) (s api.Status, err error) {
	wait := func() (err error) {
		s, err = b.Bed.WaitStatus(ctx, host, desc, ok)
		return err
	}
	err = safety.AwaitRecovery(wait, func(ctx context.Context) bool { return b.reports(ctx, host, OwesFailover) })
	return s, err
}

// WaitHealthy waits until host reports a healthy cluster. All faults must be over: a cluster that was healthy before has to become
// redundant again. A warning that remains, which a busy machine can cause, is an ordinary error.
func (b *Bed) WaitHealthy(ctx context.Context, host string) (s api.Status, err error) {
	wait := func() (err error) {
		s, err = b.Bed.WaitHealthy(ctx, host)
		return err
	}
	err = safety.AwaitRecovery(wait, func(ctx context.Context) bool {
		return b.wasHealthy.Load() && !b.reports(ctx, host, func(s api.Status) bool { return s.Survives })
	})
	if err == nil {
		b.wasHealthy.Store(true)
	}
	return s, err
}

// WaitCommit waits until a commit that w sends after this call is acknowledged.
func (b *Bed) WaitCommit(ctx context.Context, w *Writer) error {
	return w.WaitRecovery(ctx, b.OwesWrites)
}

// OwesWrites reports whether the function OwesWrites holds for the status of any host.
func (b *Bed) OwesWrites(ctx context.Context) bool {
	return slices.ContainsFunc(b.Lab.Hosts(), func(h *lab.Host) bool { return h.Alive() && b.reports(ctx, h.Name(), OwesWrites) })
}

func (b *Bed) reports(ctx context.Context, host string, ok func(api.Status) bool) bool {
	s, err := b.Status(ctx, host)
	return err == nil && ok(s)
}

// WaitRecovery is WaitAck, and reports a violation if all writes keep failing while owesWrites holds.
func (w *Writer) WaitRecovery(ctx context.Context, owesWrites func(context.Context) bool) error {
	wait := func() error {
		_, err := w.WaitAck(ctx)
		return err
	}
	return safety.AwaitRecovery(wait, func(ctx context.Context) bool {
		// A writer that has stopped proves nothing.
		recent := slices.DeleteFunc(w.Writes(), func(r Write) bool { return time.Since(r.Sent) > 2*longAttemptTimeout })
		return len(recent) > 0 && len(Acked(recent)) == 0 && owesWrites(ctx)
	})
}
