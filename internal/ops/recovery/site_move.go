package recovery

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
)

const (
	// moveStallLimit applies to each wait of a site move.
	moveStallLimit = 2 * time.Minute
	movePoll       = 250 * time.Millisecond
	// sealedLease keeps the primary's gate open while its etcd is replaced.
	sealedLease = 15 * time.Second
)

// moveSite makes this node the primary and its site active.
func (r *Recovery) moveSite(ctx context.Context, _ *node.Node, run *ops.Run, req api.SiteMoveRequest,
) (result api.SiteMoveResult, err error) {
	if !r.busy.TryLock() {
		return result, errBusy
	}
	defer r.busy.Unlock()
	run.Report("checking the other members")
	o, err := r.checkMove(ctx, req)
	if err != nil {
		return result, err
	}
	result = api.SiteMoveResult{From: o.from, To: o.self.SiteName(), Leader: o.self.Name, Forced: !o.isPlanned()}
	if result.Forced {
		result.LostAfter, err = o.reports[o.self.Name].RecoveryPoint, r.forceMove(ctx, run, o)
	} else {
		err = ops.WithLock(ctx, r.n, run, func(ctx context.Context) (err error) {
			result.Paused, err = r.movePrimary(ctx, run)
			if err != nil {
				return err
			}
			return r.moveVotes(ctx, run, o)
		})
	}
	if err != nil {
		return result, err
	}
	result.Generation = r.deps.SelfFence.Generation().Number
	run.Report("site %s is active: direct clients to %s", result.To, netip.AddrPortFrom(o.self.Addr, o.self.Ports.ReadWrite))
	return result, nil
}

// forceMove starts a generation without the primary's site.
func (r *Recovery) forceMove(ctx context.Context, run *ops.Run, o moveObservation) error {
	loss := o.lossText(time.Now())
	run.Report("%s", loss)
	tookOver, err := r.claimRepository(ctx, run, o.repository, o.choice, "run pgha recover quorum --detach")
	if err != nil {
		return err
	}
	recheck := func() error { return r.checkStillLost(ctx, o.world.DataNodesIn(o.from)) }
	if o.repository.needsWatch(o.choice) {
		if err := recheck(); err != nil {
			return err
		}
	}
	b, err := r.readLocalState(ctx)
	if err != nil {
		return cluster.Errorf(cluster.CodeConflict, "%s", unreadableEtcdText(err.Error()))
	}
	b.kept = r.n.OtherMembers()
	b.repository, b.data, b.tookOver = o.repository, decideDataStep(o.repository, o.choice), tookOver
	if _, err := r.forkAndBegin(ctx, run, r.nextGeneration(nil, o.repository), "", b, recheck); err != nil {
		return err
	}
	r.n.Event(api.EventRecovery, o.self.Name, run.Actor(), "site %s was made active by force. %s", o.self.SiteName(), loss)
	run.ReportWALConsumers(o.world.Settings.Slots)
	return r.awaitPrimary(context.WithoutCancel(ctx), run)
}

// movePrimary switches over to this node, unless an interrupted move has done so, and returns how long writes were paused.
func (r *Recovery) movePrimary(ctx context.Context, run *ops.Run) (time.Duration, error) {
	self := r.n.Config.Name
	var backlog stall.Backlog
	err := r.awaitMoveStep(ctx, run, func(ctx context.Context) string {
		s := r.n.Status(ctx)
		i := slices.IndexFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == self })
		if i >= 0 && s.Members[i].LagBytes >= 0 {
			backlog.Observe(ctx, s.Members[i].LagBytes+s.Members[i].UnreplayedBytes)
		}
		if i < 0 || s.Members[i].NotStreaming || s.Members[i].LagBytes < 0 || s.Members[i].LagBytes > switchover.MaxAppointLag {
			return "until " + self + " streams and lags by less than " + api.LagText(switchover.MaxAppointLag)
		}
		if missing, err := r.deps.MissingSlots(ctx); err != nil || len(missing) > 0 {
			return "until " + self + " has a copy of each logical slot" + api.Paren(strings.Join(missing, ", ")) +
				"; start its consumer, or drop an unused slot"
		}
		return ""
	})
	if err != nil {
		return 0, err
	}
	if err := r.n.RequireReady(ctx, node.StepRestart, r.n.World().View.Leader); err != nil {
		return 0, err
	}
	result, err := switchover.AppointAndExecute(ctx, r.n, run, self)
	if err != nil && run.AbortState() != "" {
		run.IfAborted("%s. To finish the move, repeat pgha site move on %s", run.AbortState(), self)
	}
	return result.Paused, err
}

// moveVotes starts a generation on the running primary, which keeps serving.
func (r *Recovery) moveVotes(ctx context.Context, run *ops.Run, o moveObservation) error {
	site := o.self.SiteName()
	run.IfAborted("%s is the primary, but still depends on etcd in site %s: repeat pgha site move", o.self.Name, o.from)
	if err := r.beginSealedGeneration(ctx, run); err != nil {
		return err
	}
	r.n.Event(api.EventRecovery, o.self.Name, run.Actor(), "site %s is active after a planned move from site %s", site, o.from)
	run.IfAborted("site %s is active, and the other members follow automatically: see pgha status", site)
	return r.awaitMoveStep(ctx, run, func(ctx context.Context) string {
		s := r.n.Status(ctx)
		var pending []string
		for _, m := range s.Members {
			staleTag := m.NoFailover && !m.Remote && m.Maintenance == nil // remote nodes are tagged in asynchronous mode
			if m.Etcd == api.EtcdNone || m.EtcdAway != "" || m.Waiting != "" || staleTag {
				pending = append(pending, m.Name)
			}
		}
		switch {
		case len(pending) > 0:
			return "for " + strings.Join(pending, ", ") + " to follow"
		case s.Conditions.Has(api.CodeVotersPending):
			return "for the members of site " + site + " to get their votes"
		}
		return ""
	})
}

// beginSealedGeneration replaces the primary's etcd. The old etcd cluster keeps its quorum for a while, so the sealed lease record
// must keep it from choosing another primary.
func (r *Recovery) beginSealedGeneration(ctx context.Context, run *ops.Run) error {
	sealCtx, cancel := context.WithTimeout(ctx, sealedLease)
	defer cancel()
	unseal, err := r.deps.SealLease(sealCtx, sealedLease)
	if err != nil {
		return err
	}
	defer unseal() // whether or not etcd was replaced, the member that starts next is the one to stay with
	b, err := r.readLocalState(ctx)
	if err != nil {
		return err
	}
	b.kept, b.serving = r.n.OtherMembers(), true
	_, err = r.beginGeneration(ctx, run, r.nextGeneration(nil, repositoryView{}), "", b)
	return err
}

// awaitMoveStep polls until pending returns "". Any other result continues the word "waiting".
func (r *Recovery) awaitMoveStep(ctx context.Context, run *ops.Run, pending func(context.Context) string) error {
	ctx, cancel := r.n.WhileWorking(ctx, moveStallLimit)
	defer cancel()
	var waitsFor string
	err := poll.Report(ctx, run, movePoll, "move the site", func(ctx context.Context) (string, bool, error) {
		text := pending(ctx)
		if ctx.Err() != nil { // the observation is incomplete
			return "", false, context.Cause(ctx)
		}
		waitsFor = text
		return text, text == "", nil
	})
	if errors.Is(err, stall.ErrStalled) {
		return fmt.Errorf("gave up after %s without progress, waiting %s: see pgha status", moveStallLimit, waitsFor)
	}
	return err
}
