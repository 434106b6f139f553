//go:build full

package lifetime

import (
	"slices"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/clustertest"
	"pgha/tests/safety"
)

const remoteHost = "r1"

// runSiteAction ends with the first site active, as the other actions expect.
func (r *run) runSiteAction(t *testing.T, s step, probes int) {
	switch s.siteAction {
	case addRemoteNode:
		r.JoinSite(t, s.host, remoteHost, "west", 80*time.Millisecond)
		return
	case plannedMove:
		r.pgha(t, remoteHost, "site", "move", "--yes")
	case forcedMove:
		r.loseFirstSite(t)
	default:
		return
	}
	r.awaitRecoveryPoint(t, "n1")
	r.awaitRecoveryPoint(t, "n2")
	r.startWrites(t)
	r.checkPrimary(t)
	r.checkRange(t, step{host: remoteHost, fraction: s.fraction}, probes)
	r.startWrites(t)
	r.pgha(t, s.host, "site", "move", "--yes")
}

// awaitRecoveryPoint waits until a remote node has all commits from before this call.
func (r *run) awaitRecoveryPoint(t *testing.T, host string) {
	now := time.Now()
	r.AwaitStatus(t, remoteHost, "the recovery point of "+host+" to advance", func(s api.Status) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == host && m.RecoveryPoint.After(now) })
	})
}

// loseFirstSite forces a move that loses commits, and then boots the first site.
func (r *run) loseFirstSite(t *testing.T) {
	start := time.Now()
	r.awaitRecoveryPoint(t, remoteHost)
	clustertest.Must(t, r.Lab.Isolate(remoteHost))
	r.changeFixture(t, 20)
	r.AwaitCommit(t, r.writer.Writer)
	r.stopWrites()
	r.powerOff(t, allHosts...)
	clustertest.Must(t, r.Lab.Rejoin(remoteHost))

	var answer struct{ Result api.SiteMoveResult }
	clustertest.Decode(t, r.pgha(t, remoteHost, "site", "move", "--yes", "--json", "--allow-data-loss"), &answer)
	announced := answer.Result.LostAfter
	if announced.Before(start) {
		t.Fatalf("got %+v, want a recovery point after %s", answer.Result, formatTimestamp(start))
	}
	r.model.recordLoss(announced)
	got, v := r.readState(t, safety.LostCommits, remoteHost)
	if err := r.model.check(got, finalState(r.model.currentBranch())); err != nil {
		safety.LostCommits.Fatalf(t, "the move promised all commits before %s: %v", formatTimestamp(announced), err)
	}
	r.model.fork(time.Now(), got)
	r.version = v
	r.logf(t, "    branch %d starts with %d rows, complete until %s", r.model.currentBranch(), len(got), formatTimestamp(announced))
	r.powerOn(t, allHosts...)
}
