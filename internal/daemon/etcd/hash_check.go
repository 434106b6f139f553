package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
)

// An etcd member whose disk lost or corrupted a write evaluates transactions on different data than its peers: a transaction can
// succeed there and fail on all others. Every node therefore compares its member's hash with those of the others, and its gate
// ignores a corrupt member (docs/design/fencing.md).

const (
	// hashCheckInterval is the normal delay between comparisons. Each takes about 10 ms of CPU across all members, which is 0.1 %
	// of a core per node.
	//
	// A takeover triggers no comparison. If the old primary's host is lost, the remaining two of three members either match or
	// are inconclusive: only a result from when all were up shows which is right. If that host is up, a comparison could find
	// corruption from the last few seconds. But disks lose writes on power loss, and after a start this node is not promoted
	// until a comparison is conclusive.
	hashCheckInterval = 10 * time.Second
	// hashCheckRetryInterval applies while members differ, or a new daemon has no conclusive result.
	hashCheckRetryInterval = 3 * time.Second
	// maxHashCheckInterval caps the delay. A member accepts no writes while it hashes; with a large database, hashCheckIdleFactor
	// limits that to a thousandth of the time.
	maxHashCheckInterval = 5 * time.Minute
	hashCheckIdleFactor  = 1000
	// hashCheckStartupInterval applies until the first comparison after a start.
	hashCheckStartupInterval = 100 * time.Millisecond
	// hashCheckTimeout is how long promotion waits for voters that return no hash, for example because their data is too large to
	// hash in time.
	hashCheckTimeout = 30 * time.Second
)

// LoadHashMismatch reads the mismatch that an earlier daemon recorded. After a restart, too few members may be up to detect it again.
func (l *Local) LoadHashMismatch() {
	reason, err := os.ReadFile(l.n.Paths.EtcdDiffers())
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.n.Log.Warn("cannot read whether etcd's data differs", "err", err)
	}
	if result, err := os.ReadFile(l.n.Paths.EtcdCompared()); err == nil && len(result) == 0 {
		l.hashChecked.Store(true) // a power loss can lose writes, a daemon restart cannot
	}
	if len(reason) == 0 {
		return
	}
	l.mu.Lock()
	l.hashMismatch = string(reason)
	l.mu.Unlock()
	l.recordEtcdMismatch(string(reason), "")
	l.saveHashCheckResult()
}

// recordEtcdMismatch records the result of a comparison; an empty text clears the condition.
// The text may be that of an earlier comparison, to which the latest remedy does not apply.
func (l *Local) recordEtcdMismatch(text, remedy string) {
	c := api.Condition{Code: api.CodeEtcdData}.CriticalIf(l.DistrustReason() != "")
	if message, ok := strings.CutSuffix(text, ": "+remedy); ok {
		text, c.Remedy = message, remedy
	}
	var err error
	if text != "" {
		err = errors.New(text)
	}
	l.n.RecordCondition(c, err)
}

// DistrustReason returns why the local etcd member is distrusted, or "".
func (l *Local) DistrustReason() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.hashMismatch
}

// PromotionBlocker returns why this node must not be promoted until other members return or its own member is replaced, or "".
func (l *Local) PromotionBlocker() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.hashMismatch != "" || l.hashChecked.Load() {
		return l.hashMismatch
	}
	return l.hashInconclusive
}

// saveHashCheckResult writes the current result for the next daemon, and for a Patroni that pgha 0.5.0 started.
func (l *Local) saveHashCheckResult() {
	reason := l.PromotionBlocker()
	if reason == "" && !l.hashChecked.Load() {
		return
	}
	path := l.n.Paths.EtcdCompared()
	previous, err := os.ReadFile(path)
	if err != nil || string(previous) != reason {
		err = fsx.WriteFile(path, []byte(reason), 0o644, fsx.KeepOwner, fsx.KeepOwner)
	}
	l.n.Problem(api.CodeEtcdCheckFile, err)
}

// hashCheck is the job that compares the local etcd member with the others. Each result determines the next interval.
type hashCheck struct {
	local *Local
	start time.Time // of the first comparison
	delay time.Duration
}

func (h *hashCheck) interval() time.Duration { return h.delay }

func (h *hashCheck) run(ctx context.Context) error {
	srv := h.local.Server()
	ready := false
	if srv != nil {
		st, err := srv.Status(ctx)
		ready = err == nil && st.HasLeader
	}
	switch {
	case ready:
		if h.start.IsZero() {
			h.start = time.Now()
		}
		h.delay = h.local.compareEtcdHashes(ctx, srv, time.Since(h.start))
	case h.local.hashChecked.Load() && !h.start.IsZero():
		h.delay = hashCheckInterval // when a leader returns, other work is more urgent
	default:
		h.delay = hashCheckStartupInterval
	}
	return nil
}

// compareEtcdHashes runs one comparison, acts on it, and returns the delay before the next. elapsed is the time since this
// daemon's first comparison.
func (l *Local) compareEtcdHashes(ctx context.Context, srv *embedded.Server, elapsed time.Duration) time.Duration {
	defer l.saveHashCheckResult()
	if l.hasMixedVersions() {
		l.markHashChecked()
		return hashCheckInterval
	}
	checkCtx, cancel := context.WithTimeout(ctx, leaderPassTimeout)
	defer cancel()
	c, err := srv.Compare(checkCtx)
	blocker := l.PromotionBlocker()
	conclusive := decideHashCheckDone(c, err, elapsed, blocker != "")
	delay, done := hashCheckInterval, l.hashChecked.Load() || conclusive
	switch {
	case !done:
		delay = max(hashCheckStartupInterval, 10*c.Took)
	case !conclusive: // a primary may be relying on a member that this daemon has not checked
		delay = hashCheckRetryInterval
	}
	if done {
		defer l.markHashChecked() // the gate must get the result first
	}
	if err != nil {
		l.n.Log.Debug("cannot compare etcd's members", "err", err)
		return delay
	}
	st, err := srv.Status(ctx)
	if err != nil || l.hasMixedVersions() { // after a start, the peers may only just have answered
		return delay
	}
	previous := l.DistrustReason()
	reason, problem := decideHashMismatch(previous, c, l.n.Config.Role == cluster.RoleData, st.IsLeader, done)
	if reason != previous || len(l.n.ProblemsOf(api.CodeEtcdMismatchFile)) > 0 { // retry a write that failed, such as on a full disk
		l.setHashMismatch(ctx, reason)
	}
	if !done {
		problem = cmp.Or(problem, blocker) // keep the earlier finding
		l.mu.Lock()
		l.hashInconclusive = problem
		l.mu.Unlock()
	}
	if ctx.Err() == nil {
		l.recordEtcdMismatch(problem, c.Remedy)
	}
	switch {
	case !done && problem != "":
		return max(hashCheckRetryInterval, delay) // other members may be back by then
	case !done:
		return delay
	case c.Differs != "" || reason != "":
		delay = hashCheckRetryInterval
	}
	return min(max(delay, hashCheckIdleFactor*c.Took), maxHashCheckInterval)
}

// hasMixedVersions reports whether a reachable node runs another version of pgha, which may hash different data.
func (l *Local) hasMixedVersions() bool {
	for _, r := range l.n.Peers.RecentReports() {
		if r.Name != l.n.Config.Name && r.Version != api.Version {
			return true
		}
	}
	return false
}

// markHashChecked allows PostgreSQL to be promoted on this node.
func (l *Local) markHashChecked() {
	if !l.hashChecked.Swap(true) && l.deps.Keeper.IsInstalled() {
		l.deps.Keeper.Gate.DeferOwnership("")
	}
}

// decideHashCheckDone reports whether a comparison suffices to allow promotion after a daemon start. elapsed is the time since
// the first comparison.
//
//  1. It suffices if it shows whether this member matches a majority.
//  2. It suffices if all voters answered and no majority agrees: waiting cannot help, and some node must serve.
//  3. If this member differs from the reachable ones, or differedBefore, it waits for the unreachable ones. It may have lost the
//     record that names another primary, and its own writes as primary might succeed only locally. If they never return, etcd
//     must be rebuilt from one member.
//  4. Otherwise the others are busy, and it waits up to hashCheckTimeout.
func decideHashCheckDone(c embedded.Comparison, err error, elapsed time.Duration, differedBefore bool) bool {
	switch {
	case err == nil && (c.Own != embedded.Unsure || !c.Away):
		return true
	case differedBefore || err == nil && c.Differs != "":
		return false
	}
	return elapsed >= hashCheckTimeout
}

// decideHashMismatch returns the reason for the gate to distrust the local etcd member ("" to trust it), and the problem to
// report. previous is the last reason.
//
//  1. A member is distrusted only if it differs from a majority of all members. Its own node reports that.
//  2. It is trusted again only once it is known to match a majority. While others are unreachable, the previous state is kept.
//  3. If members differ and no majority agrees, all continue and the leader reports it. So does a data node that has not been
//     checked since its start: see decideHashCheckDone.
func decideHashMismatch(previous string, c embedded.Comparison, isDataNode, isLeader, checked bool) (reason, problem string) {
	msg := fmt.Sprintf("the data of etcd's members differs: %s", c.Differs)
	switch c.Own {
	case embedded.Apart:
		if isDataNode {
			msg += ", so this node cannot be the primary"
		}
		msg += ": " + c.Remedy
		return msg, msg
	case embedded.Alike:
		return "", ""
	}
	switch {
	case previous != "":
		return previous, previous
	case c.Differs != "" && isDataNode && !checked:
		return "", msg + ", so PostgreSQL is not promoted here: " + c.Remedy
	case c.Differs != "" && isLeader:
		return "", msg + ": " + c.Remedy
	}
	return "", ""
}

// setHashMismatch makes the gate distrust the local etcd member, or trust it again if reason is "", and saves that state.
func (l *Local) setHashMismatch(ctx context.Context, reason string) {
	l.mu.Lock()
	l.hashMismatch = reason
	l.mu.Unlock()
	if l.deps.Keeper.IsInstalled() { // the gate first, because saving may fail
		l.deps.Keeper.Gate.Distrust(reason)
	}
	var err error
	if reason != "" {
		err = fsx.WriteFile(l.n.Paths.EtcdDiffers(), []byte(reason), 0o600, fsx.KeepOwner, fsx.KeepOwner)
	} else if err = os.Remove(l.n.Paths.EtcdDiffers()); errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	l.n.ProblemContext(ctx, api.CodeEtcdMismatchFile, err)
}
