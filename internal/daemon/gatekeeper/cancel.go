package gatekeeper

import (
	"context"
	"maps"
	"net/netip"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/gate/kernel"
	"pgha/internal/pg/postgres"
)

// PostgreSQL answers the cancellation of a COMMIT that waits for the standby with a warning and then with success,
// although a failover would lose that commit. A cancel request cannot be filtered: it may be encrypted, or be a call of
// pg_cancel_backend. So while replication stalls, the kernel withholds the replies to the waiting sessions instead.

const (
	// stallDelay is how long commits wait without any progress of the standby before replies are withheld.
	stallDelay = 50 * time.Millisecond
	// stallProbeInterval bounds the time in which a new commit can be cancelled unseen during a stall.
	stallProbeInterval = 50 * time.Millisecond
	// warningLength is less than the packet with PostgreSQL's warning, and more than the usual reply to a COMMIT.
	// The usual reply therefore passes at once when a short stall ends; a withheld one waits 200 ms for TCP's timer.
	warningLength = 220
	// longStall is the time after which all replies are withheld, because client_min_messages can suppress the warning.
	longStall = time.Second
	// disconnectDelay gives PostgreSQL time to show a regular end of the wait before a commit counts as cancelled.
	disconnectDelay       = time.Second
	withholdRenewInterval = kernel.WithholdTimeout / 12
)

// unconfirmedCommit is a commit that was seen waiting during a stall.
type unconfirmedCommit struct {
	postmaster int           // PID
	lsn        uint64        // at or after the commit record
	confirmed  uint64        // the standbys' position when the commit was last seen waiting
	seen       time.Duration // when the commit was last seen waiting
}

type replyAction string

const (
	replyWithhold replyAction = "withhold"
	replyRelease  replyAction = "release"
	replyDiscard  replyAction = "discard" // disconnects the client, which then knows that the outcome is uncertain
)

// decideReply decides whether the reply to a commit may reach its client.
func decideReply(c unconfirmedCommit, p postgres.Probe) replyAction {
	hasRestarted := p.PID != 0 && p.PID != c.postmaster
	// The commit has stopped waiting, although the standbys have confirmed nothing since.
	wasCancelled := p.At-c.seen >= disconnectDelay && p.ConfirmedLSN() <= c.confirmed
	switch {
	case p.Kind == postgres.Gone, hasRestarted:
		return replyDiscard
	case p.Kind != postgres.Primary || p.Err != "":
		return replyWithhold
	case p.StandbyNames == "": // Patroni has first removed the standby from the sync key, so that node cannot take over
		return replyRelease
	case p.ConfirmedLSN() >= c.lsn:
		return replyRelease
	case wasCancelled:
		return replyDiscard
	}
	return replyWithhold
}

// stallTimer measures how long commits have waited without progress of the standby.
type stallTimer struct {
	confirmed uint64
	since     time.Duration // 0: no commit waits
}

// observe processes a probe and returns the duration of the stall, or 0.
func (s *stallTimer) observe(p postgres.Probe) time.Duration {
	confirmed := p.ConfirmedLSN()
	// Cancelled commits no longer wait, so their unconfirmed WAL keeps the timer running.
	if p.StandbyNames == "" || confirmed > s.confirmed || confirmed >= p.FlushLSN {
		s.since = 0
	}
	s.confirmed = confirmed
	if s.since == 0 {
		if p.SyncWaiting > 0 {
			s.since = p.At
		}
		return 0
	}
	return p.At - s.since
}

// cancelGuard keeps cancelled commits from being acknowledged.
type cancelGuard struct {
	keeper  *Keeper
	timer   stallTimer
	stalled time.Duration
	commits map[netip.AddrPort]unconfirmedCommit

	// changed is set while the kernel's list of withheld clients must be written. At first it may be the list of an earlier daemon.
	changed   bool
	minLength uint32 // of the withheld replies, as last written
	writtenAt time.Duration

	sweptAt time.Duration // when terminateAbandoned last ran
}

func (k *Keeper) guardCancels(ctx context.Context) {
	guard := cancelGuard{keeper: k, commits: map[netip.AddrPort]unconfirmedCommit{}, changed: true}
	k.deps.Watcher.Follow(ctx, func(p postgres.Probe) {
		if err := guard.observe(ctx, p); err != nil {
			p.Err = err.Error() // without the list of waiting sessions, no commit may count as cancelled
		}
		k.stalled.Store(guard.stalled > 0)
		k.n.ProblemContext(ctx, api.CodeCancelGuard, guard.apply(ctx, p))
	})
}

// observe records the commits that wait during a stall.
func (c *cancelGuard) observe(ctx context.Context, p postgres.Probe) error {
	if p.Kind == postgres.Gone || p.Kind == postgres.Recovery {
		c.timer, c.stalled = stallTimer{}, 0
	}
	if p.Kind != postgres.Primary || p.Err != "" {
		return nil
	}
	c.stalled = c.timer.observe(p)
	isNothingToWithhold := c.stalled < stallDelay && len(c.commits) == 0
	if p.SyncWaiting == 0 || isNothingToWithhold {
		return nil
	}
	waits, err := c.keeper.deps.Watcher.CommitWaits(ctx)
	for _, w := range waits {
		commit, known := c.commits[w.Client]
		switch {
		case c.stalled >= stallDelay:
			commit.lsn = w.LSN
		case !known: // the stall is over, so only the commits that it has caught are followed
			continue
		}
		commit.postmaster, commit.confirmed, commit.seen = p.PID, p.ConfirmedLSN(), p.At
		c.commits[w.Client], c.changed = commit, c.changed || !known
	}
	if c.stalled >= withholdRenewInterval && p.At-c.sweptAt >= withholdRenewInterval {
		c.sweptAt = p.At
		go c.keeper.terminateAbandoned(ctx, waits)
	}
	return err
}

// apply carries out decideReply for each commit.
func (c *cancelGuard) apply(ctx context.Context, p postgres.Probe) (err error) {
	before, discard := len(c.commits), map[netip.AddrPort]bool{}
	for client, commit := range c.commits {
		switch decideReply(commit, p) {
		case replyRelease:
			delete(c.commits, client)
		case replyDiscard:
			discard[client] = true
		}
	}
	if len(discard) > 0 {
		if err = c.keeper.Kernel.Disconnect(discard); err == nil {
			maps.DeleteFunc(c.commits, func(client netip.AddrPort, _ unconfirmedCommit) bool { return discard[client] })
			c.keeper.n.Log.Info("closed sessions whose commits were interrupted before the synchronous replica acknowledged them", "sessions", len(discard))
		}
	}
	minLength := uint32(warningLength)
	if c.stalled >= longStall {
		minLength = 0
	}
	withholdsMore := minLength < c.minLength
	isRenewalDue := p.At-c.writtenAt >= withholdRenewInterval
	c.changed = c.changed || len(c.commits) != before || (before > 0 && (withholdsMore || isRenewalDue))
	if !c.changed {
		return err
	}
	if err := c.keeper.Kernel.Withhold(ctx, slices.Collect(maps.Keys(c.commits)), minLength); err != nil {
		return err
	}
	c.changed, c.minLength, c.writtenAt = false, minLength, p.At
	return err
}

// terminateAbandoned terminates waiting commits whose clients have disconnected, which PostgreSQL does not notice. They would
// take all connection slots from readers and pg_rewind. Termination makes their rows visible, so it waits until slots run short.
func (k *Keeper) terminateAbandoned(ctx context.Context, waits []postgres.CommitWait) {
	ctx, cancel := context.WithTimeout(ctx, terminateTimeout)
	defer cancel()
	abandoned := map[netip.AddrPort]int32{}
	for _, w := range waits {
		abandoned[w.Client] = w.PID
	}
	connected, err := k.Kernel.Clients(ctx)
	for _, client := range connected {
		delete(abandoned, client)
	}
	if err == nil && len(abandoned) > 0 {
		err = k.withPostgres(ctx, func(c *pgx.Conn) error {
			_, err := c.Exec(ctx, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE pid = ANY($1) AND wait_event = 'SyncRep'
				AND (SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend') > 0.8 * current_setting('max_connections')::int`,
				slices.Collect(maps.Values(abandoned)))
			return err
		})
	}
	if err != nil {
		k.n.Log.Debug("cannot terminate the waiting commits of disconnected clients", "err", err)
	}
}
