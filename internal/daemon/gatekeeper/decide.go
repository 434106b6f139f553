package gatekeeper

import (
	"fmt"
	"slices"
	"time"

	"pgha/internal/model/config"
	"pgha/internal/node/programs"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
)

// This file has the reactor's pure decisions about the local PostgreSQL and Patroni; reactor.go observes and acts.

const (
	// standbySilenceTimeout is how long commits wait for a silent standby before its node is pinged.
	standbySilenceTimeout = 100 * time.Millisecond
	// maxFailedPings is the number of consecutive unanswered pings after which a standby is dropped.
	maxFailedPings = 2
	pingReplyTTL   = 500 * time.Millisecond
	// wakeInterval is the minimum time between wakeups of Patroni for the same reason.
	wakeInterval = 500 * time.Millisecond
)

type standbyAction string

const (
	standbyNone standbyAction = ""
	standbyPing standbyAction = "ask its node"
	standbyDrop standbyAction = "end its replication"
	standbyWake standbyAction = "wake Patroni"
)

// standbyObservation is the input of decideStandbyLost.
type standbyObservation struct {
	holdsLeaseAsPrimary bool
	waiting             time.Duration // how long commits have waited continuously; 0 = none waits
	connected           bool          // the standby has a replication connection
	silent              time.Duration // how long that connection has been silent while commits waited
	nodeAlive           bool          // its node answered a recent ping
	failedPings         int           // consecutive
	sinceWake           time.Duration // since Patroni was last woken for this standby
}

// decideStandbyLost chooses the action for a synchronous standby that may have failed. A failed host leaves its replication
// connection open until wal_sender_timeout, and Patroni sees only that connection. So the connection is terminated when both it
// and the standby's node are silent, and Patroni is woken to decide. A slow standby is left alone while its node answers.
func decideStandbyLost(o standbyObservation) (standbyAction, string) {
	round := func(d time.Duration) time.Duration { return d.Round(time.Millisecond) }
	switch {
	case !o.holdsLeaseAsPrimary:
		return standbyNone, "this node is not the primary"
	case o.waiting == 0:
		return standbyNone, "no commit waits"
	case !o.connected && o.waiting < standbySilenceTimeout:
		return standbyNone, "the replica has only just disconnected"
	case !o.connected && o.sinceWake < wakeInterval:
		return standbyNone, "Patroni was woken"
	case !o.connected:
		return standbyWake, fmt.Sprintf("commits have waited for %s for a synchronous replica that is not connected", round(o.waiting))
	case o.silent < standbySilenceTimeout:
		return standbyNone, "the replica shows signs of life"
	case o.nodeAlive:
		return standbyNone, "the replica's node answers: it is slow, not down"
	case o.failedPings < maxFailedPings:
		return standbyPing, fmt.Sprintf("commits are waiting, and the replica has been silent for %s", round(o.silent))
	}
	return standbyDrop, fmt.Sprintf("commits are waiting, the replica has been silent for %s, and its node has not answered %d times",
		round(o.silent), o.failedPings)
}

// syncWakeInterval is the time between wakeups for a missing synchronous standby. Patroni sleeps for 2 s while it appoints one.
const syncWakeInterval = 5 * time.Second

// syncWakeObservation is the input of decideSyncWake.
type syncWakeObservation struct {
	holdsLeaseAsPrimary bool
	synchronous         bool
	hasSyncStandby      bool
	candidate           string        // see syncCandidate
	sinceWake           time.Duration // since Patroni was last woken for this reason
}

// decideSyncWake decides whether to wake Patroni because a streaming replica could become the synchronous standby. Until it does,
// losing the primary loses data, and Patroni would notice the replica only in its next loop.
func decideSyncWake(o syncWakeObservation) (bool, string) {
	needsStandby := o.holdsLeaseAsPrimary && o.synchronous && !o.hasSyncStandby
	if !needsStandby || o.candidate == "" || o.sinceWake < syncWakeInterval {
		return false, ""
	}
	return true, o.candidate + " is streaming, and there is no synchronous replica yet"
}

// unlistedStandbyTimeout is how long commits may wait for a standby that is not in the sync key. It exceeds Patroni's sleep while
// it appoints a standby.
const unlistedStandbyTimeout = 4 * time.Second

// syncObservation is the input of decideSyncRecheck: the synchronous standbys according to Patroni and to PostgreSQL.
type syncObservation struct {
	holdsLeaseAsPrimary bool
	synchronous         bool
	listed              []string      // the standbys in the sync key, which may take over
	standbyNames        string        // the effective synchronous_standby_names
	waiting             time.Duration // how long commits have waited continuously
	sinceListed         time.Duration // how long the sync key has been without a standby
}

// decideSyncRecheck decides whether Patroni must choose the synchronous standbys again because its sync key and PostgreSQL
// disagree. Patroni consults only the key (process_sync_replication in ha.py) and would never notice.
//
// Patroni adds a standby to PostgreSQL's settings first and to the key 2 s later. A standby lost in between, or during a
// recovery, would block all commits forever. A Patroni killed while writing the settings leaves them without a standby: commits
// then do not wait, and the node in the key would take over without them.
func decideSyncRecheck(c syncObservation) (bool, string) {
	if !c.holdsLeaseAsPrimary || !c.synchronous {
		return false, ""
	}
	for _, name := range c.listed {
		if !postgres.WaitsForStandby(c.standbyNames, name) {
			return true, fmt.Sprintf("commits do not wait for %s, which could take over without them", name)
		}
	}
	// In strict mode, commits wait on purpose for a standby that does not exist.
	isWaitIntended := len(c.listed) > 0 || c.standbyNames == patroni.AbsentStandby
	waited := min(c.waiting, c.sinceListed) // on a busy primary, some commit always waits for the listed standby
	if isWaitIntended || waited < unlistedStandbyTimeout {
		return false, ""
	}
	return true, fmt.Sprintf("commits have waited for %s for a replica that is no longer synchronous", waited.Round(time.Second))
}

// standbyTracker derives standby observations from successive probes.
type standbyTracker struct {
	since  time.Duration // when commits began to wait; 0 = none waits
	byName map[string]*standbyState
}

// waitingFor returns how long commits have been waiting, or 0.
func (s *standbyTracker) waitingFor(at time.Duration) time.Duration {
	if s.since == 0 {
		return 0
	}
	return max(at-s.since, 1) // 0 would mean that no commit waits
}

// standbyState is what standbyTracker remembers of one standby. Its durations are readings of the monotonic clock.
type standbyState struct {
	replyTime   time.Time     // the last sign of life, by the standby's clock
	replySeenAt time.Duration // by this node's clock
	failedPings int
	aliveUntil  time.Duration // expiry of the last ping reply
	wokenAt     time.Duration // when Patroni was woken; 0 = never
}

// observe processes a probe and returns an observation for each of the given synchronous standbys.
func (s *standbyTracker) observe(p postgres.Probe, holdsLeaseAsPrimary bool, standbys []string) map[string]standbyObservation {
	if !holdsLeaseAsPrimary || p.SyncWaiting == 0 || p.NamesStandIn {
		s.since = 0
	} else if s.since == 0 {
		s.since = p.At
	}
	out, byName := map[string]standbyObservation{}, map[string]*standbyState{}
	for _, name := range standbys {
		state := s.byName[name]
		if state == nil {
			state = &standbyState{}
		}
		byName[name] = state
		o := standbyObservation{holdsLeaseAsPrimary: holdsLeaseAsPrimary, sinceWake: time.Hour} // never woken counts as long ago
		for _, r := range p.Replicas {
			if r.Name != name {
				continue
			}
			o.connected = true
			if !r.ReplyTime.Equal(state.replyTime) {
				state.replyTime, state.replySeenAt, state.failedPings = r.ReplyTime, p.At, 0
			}
		}
		if state.wokenAt != 0 {
			o.sinceWake = p.At - state.wokenAt
		}
		if s.since == 0 {
			state.failedPings = 0
		} else {
			o.waiting = s.waitingFor(p.At)
			o.silent = p.At - max(state.replySeenAt, s.since)
		}
		o.nodeAlive, o.failedPings = p.At < state.aliveUntil, state.failedPings
		out[name] = o
	}
	s.byName = byName
	return out
}

const (
	// patroniStoppedTimeout is how long Patroni may be seen stopped by a signal.
	patroniStoppedTimeout = 500 * time.Millisecond
	maxMissedLoops        = 3
)

// patroniObservation is the input of decidePatroni.
type patroniObservation struct {
	running    bool
	uptime     time.Duration
	stoppedFor time.Duration          // how long a signal such as SIGSTOP has suspended it
	leaseAge   time.Duration          // since it last renewed its etcd lease; 0 = unknown
	loopWait   time.Duration          // Patroni's loop_wait; 0 = unknown
	quorumFor  time.Duration          // how long etcd has answered this node continuously
	hung       bool                   // PostgreSQL hangs
	starved    bool                   // Patroni waits for CPU time
	copying    bool                   // pg_basebackup or pg_rewind fills the data directory
	remote     bool                   // this node is outside the active site
	lastExit   *supervisor.ExitStatus // of the previous process, if any
}

// maxLeaseAge returns how long Patroni may go without renewing its lease. That is longer on a remote node, where one loop may log in
// to the primary several times.
func (o patroniObservation) maxLeaseAge() time.Duration {
	if o.remote {
		return 2 * maxMissedLoops * o.loopWait
	}
	return maxMissedLoops * o.loopWait
}

// isLate reports whether Patroni's lease renewal will be overdue after one more missed loop.
func (o patroniObservation) isLate() bool { return o.leaseAge > 0 && o.timeUntilLate() <= 0 }

// timeUntilLate returns the time before isLate can be true, or 0 if unknown. The lease need not be queried until then.
func (o patroniObservation) timeUntilLate() time.Duration {
	if o.leaseAge == 0 || o.loopWait == 0 {
		return 0
	}
	return o.maxLeaseAge() - o.loopWait - o.leaseAge
}

// decideLeaseRenewal decides whether pgha renews the lease of the primary's Patroni, which must not lose the leader key for lack of
// CPU time. On a busy host, a Patroni that fails at each start waits for a CPU too. Its key must expire, so that a replica takes over.
func decideLeaseRenewal(o patroniObservation) bool {
	lastStartFailed := o.lastExit != nil && o.lastExit.Code > 0 && o.lastExit.Ran < programs.StartTimeout
	if lastStartFailed && o.uptime < programs.StartTimeout {
		return false
	}
	return o.running && o.starved && o.leaseAge > o.maxLeaseAge()
}

// decidePatroni decides whether to kill and restart Patroni, which does not affect PostgreSQL. A stopped process justifies that,
// as do loops missed while etcd was available; a slow API does not.
func decidePatroni(o patroniObservation) (bool, string) {
	maxAge := o.maxLeaseAge()
	switch {
	case !o.running:
		return false, "Patroni is not running"
	case o.stoppedFor >= patroniStoppedTimeout:
		return true, fmt.Sprintf("it has been stopped by a signal for %s", o.stoppedFor.Round(time.Millisecond))
	case o.leaseAge == 0 || o.loopWait == 0 || o.leaseAge <= maxAge:
		return false, "Patroni's loop is running"
	case o.uptime < max(maxAge, programs.StartTimeout):
		return false, "Patroni has only just started"
	case o.quorumFor <= maxAge:
		return false, "etcd was unavailable"
	case o.starved:
		return false, "Patroni is waiting for CPU time"
	case o.hung:
		return false, "Patroni is waiting for PostgreSQL, which hangs"
	case o.copying: // its loop may wait for the disk; the supervisor's health check ends a real hang
		return false, "a restart would discard the running copy"
	}
	return true, fmt.Sprintf("Patroni has not renewed its session for %s, with a loop_wait of %s", o.leaseAge, o.loopWait)
}

// crashRestartDelay is the time that a successor gets to take over from a crashed PostgreSQL.
const crashRestartDelay = time.Second

// serverObservation is the input of decideServer.
type serverObservation struct {
	kind            postgres.Kind
	self            string        // this node
	owner           string        // of the gate; "" = unknown
	leader          string        // Patroni's leader key; "" = absent
	downFor         time.Duration // how long PostgreSQL has been down or in recovery while this node is owner and leader
	streaming       bool
	reportedRunning bool          // in Patroni's member key
	stopping        bool          // Patroni may not start or promote PostgreSQL now
	sinceWake       time.Duration // since Patroni was last woken for this reason
}

// decideServer decides whether to wake Patroni because of PostgreSQL's state. A crashed server without a successor need not wait
// for Patroni's next loop to restart, and a streaming replica does not count until Patroni has reported it.
func decideServer(o serverObservation) (bool, string) {
	holdsLeaseAndKey := o.owner == o.self && o.leader == o.self
	noSuccessor := holdsLeaseAndKey && o.downFor >= crashRestartDelay
	switch {
	case o.stopping || o.sinceWake < wakeInterval:
		return false, ""
	case noSuccessor && o.kind == postgres.Gone:
		return true, "PostgreSQL has crashed and no replica has taken over"
	case noSuccessor && o.kind == postgres.Recovery:
		return true, "PostgreSQL is running but not promoted yet"
	case o.streaming && !o.reportedRunning:
		return true, "PostgreSQL streams from the primary, but Patroni has not reported that yet"
	}
	return false, ""
}

// quorumObservation is the input of decideWithoutQuorum.
type quorumObservation struct {
	held          bool          // Patroni is kept stopped for this reason already
	quorum        bool          // the gate's last transaction succeeded
	servesWriters bool          // this node admits writers, and PostgreSQL answers as a primary or hangs
	agreed        bool          // all other members have agreed not to take over
	paused        bool          // Patroni is paused, and would not demote
	lostFor       time.Duration // since the last successful transaction
	retryTimeout  time.Duration // Patroni's retry_timeout; 0 = unknown
}

// decideWithoutQuorum decides whether to keep Patroni stopped because etcd has no quorum. After retry_timeout, Patroni would
// demote a primary that all other members have agreed not to replace. The gate fences without Patroni. Once stopped, Patroni
// stays stopped until the quorum returns, because it could only wait.
func decideWithoutQuorum(o quorumObservation) (bool, string) {
	switch {
	case o.quorum:
		return false, "etcd has a quorum"
	case o.held:
		return true, "waiting for an etcd quorum"
	case !o.servesWriters:
		return false, "this node is not the primary"
	case o.paused:
		return false, "Patroni is paused"
	case !o.agreed:
		return false, "not all members have agreed to postpone a failover"
	case o.retryTimeout == 0:
		return false, "Patroni's retry_timeout is not known"
	case o.lostFor < o.retryTimeout/2:
		return false, "Patroni is still retrying"
	}
	return true, "waiting for an etcd quorum, which has been lost for " + o.lostFor.Round(time.Second).String()
}

const (
	// minSwitchoverInterval is the minimum time between switchovers for low disk space.
	minSwitchoverInterval = 10 * time.Minute
	switchoverRetryDelay  = 30 * time.Second
	// walSegmentSize is initdb's default.
	walSegmentSize = 16 << 20
	// A server that exited with less than minFreeToRun is not restarted until there is minFreeToResume.
	minFreeToRun    = 2 * walSegmentSize
	minFreeToResume = 4 * walSegmentSize
	// diskHoldDelay is how long a full disk must keep the server down before Patroni is held. maxDiskExits within diskExitWindow
	// also suffice, because a restarted server may come up as a replica each time and exit on promotion.
	diskHoldDelay  = 10 * time.Second
	maxDiskExits   = 2
	diskExitWindow = time.Minute
	// cancelGrace is how long a switchover waits for temporary files to vanish. Their queries would follow to the new primary.
	cancelGrace = 15 * time.Second
)

// lowDiskThreshold returns the free bytes below which a file system is too full for WAL: 5% of total, but at least four segments
// and at most 1 GB.
func lowDiskThreshold(total uint64) uint64 { return min(max(total/20, 4*walSegmentSize), 1<<30) }

// diskReplica is a switchover candidate with its disk space.
type diskReplica struct {
	name        string
	ineligible  string // why it cannot be promoted; "" = it can
	free, total uint64
}

// diskObservation is the input of decideDisk.
type diskObservation struct {
	holdsLeaseAsPrimary bool
	paused              bool // Patroni is paused
	switchoverPending   bool
	free, total         uint64        // bytes on the disk of the WAL; total is 0 if unknown
	sinceSwitchover     time.Duration // since the last attempt to switch over for low disk space
	replicas            []diskReplica
	lastingFree         uint64        // free bytes once the temporary files are gone
	lowFor              time.Duration // how long the space has been low
}

// decideDisk returns the replica to switch over to because the local disk is filling up, or "". low reports low disk space even
// without a candidate.
func decideDisk(o diskObservation) (candidate string, low bool, reason string) {
	if !o.holdsLeaseAsPrimary || o.total == 0 || o.free >= lowDiskThreshold(o.total) {
		return "", false, "there is enough free space"
	}
	prefix := config.FormatBytes(o.free) + " are left for PostgreSQL's WAL"
	switch {
	case o.paused:
		return "", true, prefix + ", and Patroni is paused"
	case o.switchoverPending:
		return "", true, prefix + ", and a switchover is in progress"
	case o.lastingFree >= lowDiskThreshold(o.total) && o.lowFor < cancelGrace:
		return "", true, prefix + ", and the queries with large temporary files are being cancelled"
	case o.sinceSwitchover < minSwitchoverInterval:
		return "", true, prefix + ", and a switchover was tried " + o.sinceSwitchover.Round(time.Second).String() + " ago"
	}
	reason = prefix + ", and there is no replica"
	var best uint64
	for _, r := range o.replicas {
		switch {
		case r.ineligible != "":
			reason = prefix + ", and " + r.name + " cannot take over: " + r.ineligible
		case r.free < 2*max(lowDiskThreshold(r.total), o.free):
			reason = prefix + ", and " + r.name + " has too little free space as well: " + config.FormatBytes(r.free)
		case r.free > best:
			best, candidate = r.free, r.name
		}
	}
	if candidate != "" {
		reason = prefix + ", and " + config.FormatBytes(best) + " on " + candidate
	}
	return candidate, true, reason
}

// diskHoldObservation is the input of decideDiskHold.
type diskHoldObservation struct {
	held        bool // Patroni is kept stopped for this reason already
	kind        postgres.Kind
	downFor     time.Duration // since PostgreSQL last answered as primary or replica
	exits       int           // within diskExitWindow, with less than minFreeToRun
	free, total uint64
}

// decideDiskHold decides whether Patroni must wait for free space, without which PostgreSQL exits after every start.
func decideDiskHold(o diskHoldObservation) (bool, string) {
	reason := fmt.Sprintf("waiting for disk space: PostgreSQL cannot run with %s left for its WAL; "+
		"it starts automatically when %s are free, so enlarge the disk, or see what may be deleted: pgha help full-disk",
		config.FormatBytes(o.free), config.FormatBytes(minFreeToResume))
	staysDown := o.downFor >= diskHoldDelay || o.exits >= maxDiskExits
	switch {
	case o.total == 0:
		return o.held, reason // unknown: no change
	case o.held:
		return o.free < minFreeToResume, reason
	case o.kind == postgres.Gone && o.free < minFreeToRun && staysDown:
		return true, reason
	}
	return false, ""
}

// diskExitCounter counts server exits with a full disk.
type diskExitCounter struct {
	previous postgres.Kind // "" before the first probe
	times    []time.Duration
}

// observe processes a probe and returns the number of exits within diskExitWindow.
func (e *diskExitCounter) observe(p postgres.Probe, now time.Duration) int {
	hasJustExited := p.Kind == postgres.Gone && e.previous != postgres.Gone && e.previous != ""
	isDiskFull := p.DiskTotal > 0 && p.DiskFree < minFreeToRun
	if hasJustExited && isDiskFull {
		e.times = append(e.times, now)
	}
	e.previous = p.Kind
	e.times = slices.DeleteFunc(e.times, func(at time.Duration) bool { return now-at > diskExitWindow })
	return len(e.times)
}
