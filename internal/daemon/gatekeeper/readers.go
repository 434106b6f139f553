package gatekeeper

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/schedule"
	"pgha/internal/pg/haproxy"
)

// HAProxy routes the read-only port to the primary while no replica is available, and a pool would keep such a session for good.
// Once a replica serves again, each node ends those of its own HAProxy between their transactions, so that the clients reconnect.
// These sessions are called fallback readers.

const (
	readerInterval = 5 * time.Second
	// readerTimeout bounds one pass. The next pass takes the remaining sessions.
	readerTimeout = 20 * time.Second
	// replicaSettleTime is how long a replica must have been available, so that one that comes and goes attracts no readers.
	replicaSettleTime = 10 * time.Second
	// readerQuietTime is the idle time after which pools commonly test a connection before use, and so hide its end from the application.
	readerQuietTime = time.Second
	// readerPatience is how long after the replica's return only quiet sessions are ended.
	readerPatience = 30 * time.Second
	// busyReaderBudget is how long a pass watches all busy sessions for a pause between two transactions.
	busyReaderBudget = 200 * time.Millisecond
	// maxWatchedTransaction is the age from which a transaction is unlikely to end within that time.
	maxWatchedTransaction = time.Minute
)

// primarySession is a client session of the primary, as seen by decideReaders.
type primarySession struct {
	PID      int
	Client   netip.Addr
	Port     uint16
	Idle     bool          // outside a transaction
	StateAge time.Duration // of the transaction, or of the idle period
	Age      time.Duration // of the session
}

// readerObservation is the input of decideReaders.
type readerObservation struct {
	primary      string
	sessions     []primarySession
	readers      []haproxy.FallbackReader
	sinceListing time.Duration // since HAProxy listed the readers
	replicaUpFor time.Duration
}

// readersJob moves the sessions of the read-only port from the primary back to a replica.
func (k *Keeper) readersJob() schedule.Job {
	var noneAt time.Time // when HAProxy last had no fallback reader
	run := func(ctx context.Context) error {
		now := time.Now()
		stats, err := k.deps.Programs.Runtime.ShowStat(ctx)
		upFor := replicaUpFor(stats)
		if err != nil || !decideReaderSearch(upFor, now.Sub(noneAt)) {
			return nil
		}
		found, err := k.endFallbackReaders(ctx, upFor)
		if err == nil && !found {
			noneAt = now
		}
		return err
	}
	return schedule.Job{Name: "return readers to a replica", NoBackoff: true, Every: readerInterval, WaitFirst: true, Run: run}
}

// replicaUpFor returns the longest time for which a replica has been accepting sessions. One whose last check failed does not count.
func replicaUpFor(stats []haproxy.ServerStat) (longest time.Duration) {
	for _, s := range stats {
		if s.Backend == haproxy.BackendReadOnly && s.Status == "UP" {
			longest = max(longest, s.LastChange)
		}
	}
	return longest
}

// decideReaderSearch reports whether to look for fallback readers. There are no new ones while a replica stays available.
func decideReaderSearch(replicaUpFor, sinceNone time.Duration) bool {
	return replicaUpFor >= replicaSettleTime && sinceNone > replicaUpFor
}

// decideReaders returns the PIDs of the sessions to end at their next idle moment.
func decideReaders(o readerObservation) (pids []int) {
	isReader := map[haproxy.FallbackReader]bool{}
	for _, r := range o.readers {
		isReader[r] = true
	}
	for _, s := range o.sessions {
		isListed := isReader[haproxy.FallbackReader{Server: o.primary, Source: netip.AddrPortFrom(s.Client, s.Port)}]
		// A session that is younger than the list may have reused the port of a reader that has left.
		if !isListed || s.Age <= o.sinceListing {
			continue
		}
		isQuiet := s.Idle && s.StateAge >= readerQuietTime
		mayPauseSoon := s.StateAge < maxWatchedTransaction
		if isQuiet || (o.replicaUpFor >= readerPatience && mayPauseSoon) {
			pids = append(pids, s.PID)
		}
	}
	return pids
}

// primarySessionsSQL fills primarySession. A session in an unknown state (track_activities is off) is never ended.
const primarySessionsSQL = `SELECT pid, client_addr, client_port, state = 'idle',
	clock_timestamp() - COALESCE(xact_start, state_change), clock_timestamp() - backend_start
	FROM pg_stat_activity WHERE backend_type = 'client backend' AND client_addr IS NOT NULL AND state_change IS NOT NULL`

// endFallbackReaders ends the idle fallback readers of this node's HAProxy, and reports whether it has any, idle or not.
func (k *Keeper) endFallbackReaders(ctx context.Context, replicaUpFor time.Duration) (found bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, readerTimeout)
	defer cancel()
	listedAt := time.Now()
	readers, err := k.deps.Programs.HAProxyMaster().FallbackReaders(ctx)
	if err != nil || len(readers) == 0 {
		return false, err
	}
	owner := k.Gate.Status().Owner
	if !slices.ContainsFunc(readers, func(r haproxy.FallbackReader) bool { return r.Server == owner }) {
		return true, nil // they are still connecting, or the router is about to close them
	}
	primary, err := k.n.Member(owner)
	if err != nil {
		return true, err
	}
	c, err := k.n.ConnectPostgres(ctx, primary, "postgres")
	if err != nil {
		return true, fmt.Errorf("connect to the primary: %w", err)
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	rows, _ := c.Query(ctx, primarySessionsSQL) // CollectRows returns the error
	sessions, err := pgx.CollectRows(rows, pgx.RowToStructByPos[primarySession])
	if err != nil {
		return true, fmt.Errorf("list the primary's sessions: %w", err)
	}
	pids := decideReaders(readerObservation{
		primary: owner, sessions: sessions, readers: readers, sinceListing: time.Since(listedAt), replicaUpFor: replicaUpFor,
	})
	// One statement for each session: while a statement signals one session, the others could begin a transaction unnoticed.
	for _, pid := range pids {
		deadline := time.Now().Add(busyReaderBudget / time.Duration(len(pids)))
		if err := terminateDrained(ctx, c, []int{pid}, nil, deadline); err != nil {
			return true, err
		}
	}
	if len(pids) > 0 {
		k.n.Log.Info("ending idle sessions of the read-only port on the primary, because a replica is available", "sessions", len(pids))
	}
	return true, nil
}
