//go:build full && extended

package lifetime

import (
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
)

const remoteHost, siteRTT = "r1", 80 * time.Millisecond

// runSiteAction ends with the first site active, as the other actions expect.
func (r *run) runSiteAction(t *testing.T, s step, probes int) {
	switch s.siteAction {
	case addRemoteNode:
		r.JoinSite(t, s.host, remoteHost, "west", siteRTT)
		return
	case plannedMove:
		r.pgha(t, remoteHost, "site", "move", "--yes")
	case forcedMove:
		r.loseFirstSite(t)
		r.powerOn(t, s.bootOrder...)
	case grownSite:
		r.loseFirstSite(t)
		r.returnToGrownSite(t, s)
	case removedAndMoved:
		r.moveAfterRemoval(t, s)
	case rolledBackSite:
		r.rollBackFirstSite(t, s)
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

// loseFirstSite forces a move that loses commits. The first site stays off.
func (r *run) loseFirstSite(t *testing.T) {
	start := time.Now()
	r.awaitRecoveryPoint(t, remoteHost)
	clustertest.Must(t, r.Lab.Isolate(remoteHost))
	r.changeFixture(t, 20)
	r.AwaitCommit(t, r.writer.Writer)
	r.stopWrites()
	r.powerOff(t, allHosts...)
	clustertest.Must(t, r.Lab.Rejoin(remoteHost))
	r.forceMove(t, start)
}

// forceMove moves to the remote node, which must have all commits from before start.
func (r *run) forceMove(t *testing.T, start time.Time) {
	var answer struct{ Result api.SiteMoveResult }
	clustertest.Decode(t, r.pgha(t, remoteHost, "site", "move", "--yes", "--json", "--allow-data-loss", "--take-over"), &answer)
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
}

// returnToGrownSite boots the first site while only nodes that it does not know are running, and then removes these.
func (r *run) returnToGrownSite(t *testing.T, s step) {
	const dataNode, witness = "r2", "rw"
	for _, host := range []string{dataNode, witness} {
		var flags []string
		if host == witness {
			flags = []string{"--witness"}
		}
		if r.Host(host) == nil {
			r.JoinSite(t, remoteHost, host, "west", siteRTT, flags...)
			continue
		}
		r.reinstall(t, host)
		r.MustJoin(t, host, r.JoinToken(t, remoteHost, append([]string{"token", "create", "--json"}, flags...)...), flags...)
	}
	r.AwaitStatus(t, remoteHost, "automatic failover in the new site", func(s api.Status) bool { return s.Survives })
	r.pgha(t, remoteHost, "switchover", "--yes", dataNode)
	r.powerOff(t, remoteHost)
	r.powerOn(t, s.bootOrder...)
	r.AwaitGeneration(t, s.bootOrder...)
	r.powerOn(t, remoteHost) // etcd admits no member while one of three voters is down
	r.startWrites(t)         // through the first site
	r.AwaitHealthy(t)
	r.pgha(t, remoteHost, "switchover", "--yes", remoteHost)
	for _, host := range []string{witness, dataNode} {
		r.pgha(t, remoteHost, "member", "remove", "--yes", "--allow-even", host)
		r.powerOff(t, host)
	}
}

// moveAfterRemoval changes the members on one side of a broken link, and starts a generation on the other.
func (r *run) moveAfterRemoval(t *testing.T, s step) {
	start := time.Now()
	r.awaitRecoveryPoint(t, remoteHost)
	clustertest.Must(t, r.Lab.Isolate(remoteHost))
	r.pgha(t, s.host, "member", "remove", "--yes", remoteHost)
	r.stopWrites()
	r.forceMove(t, start)
	clustertest.Must(t, r.Lab.Rejoin(remoteHost))
}

// rollBackFirstSite leaves the remote node with the only copy of some commits, and follows the advice of the status.
func (r *run) rollBackFirstSite(t *testing.T, s step) {
	r.SnapshotData(t, "n1", "n2")
	r.changeFixture(t, 20)
	r.stopWrites()
	start := time.Now()
	r.awaitRecoveryPoint(t, remoteHost)
	r.awaitRecoveryPoint(t, remoteHost) // the write lease has recorded the last commit by now
	r.powerOff(t, allHosts...)
	r.RollBackData(t, "n1", "n2")
	r.powerOn(t, s.bootOrder...)
	r.AwaitStatus(t, s.host, "the advice to move", func(s api.Status) bool {
		return strings.Contains(strings.Join(s.ToDo, " "), "then on "+remoteHost+": pgha site move")
	})
	r.powerOff(t, "n1", "n2")
	r.AwaitNoQuorum(t, "witness")
	r.forceMove(t, start)
	r.powerOn(t, "n1", "n2")
}
