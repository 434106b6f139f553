//go:build full && extended

package systemd_test

import (
	"slices"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
)

// TestSiteMoveInSandbox upgrades pgha and moves between sites under the real unit, with the programs of PGHA_SUITE.
func TestSiteMoveInSandbox(t *testing.T) {
	n := machine.NewNet(t)
	cs := &clusterSuite{net: n, n1: n.Boot(t, "n1"), n2: n.Boot(t, "n2"), witness: n.Boot(t, "witness")}
	cs.ensureSettled(t)
	r1, ctx := n.Boot(t, "r1"), timeoutContext(t, 30*time.Minute)
	clustertest.Must(t, r1.Copy(bin, installPath))
	join := joinCommandPattern.FindString(mustRun(ctx, t, cs.n1, "pgha", "token", "create", "--site", "west"))
	runLogged(ctx, t, r1, 0, nonInteractiveArgs(join)...)
	waitHealthy(t, cs.n1, r1)

	w := cs.startWriter(t, cs.n1, cs.n2)
	clustertest.Must(t, cs.n1.Copy(buildNextVersion(ctx, t), "/root/pgha"))
	runLogged(ctx, t, cs.n1, 0, "/root/pgha", "upgrade", "--yes", "--allow-older")
	for _, to := range []*machine.Machine{r1, cs.n1} {
		runLogged(ctx, t, to, 0, "pgha", "site", "move", "--yes")
		cs.waitForAck(t, w)
	}
	cs.stopAndVerifyWrites(t, w)

	waitRecoveryPoint(t, r1)
	for _, m := range cs.machines() {
		m.PowerOff()
	}
	runLogged(ctx, t, r1, 0, "pgha", "site", "move", "--yes", "--allow-data-loss")
	for _, m := range cs.machines() {
		clustertest.Must(t, m.PowerOn(ctx))
	}
	waitRecoveryPoint(t, cs.n1)
	waitRecoveryPoint(t, cs.n2)
	runLogged(ctx, t, cs.n2, 0, "pgha", "site", "move", "--yes")
	cs.waitFaultTolerant(t)
	cs.stopAndVerifyWrites(t, w)
}

// waitRecoveryPoint waits until a remote node has all commits from before this call.
func waitRecoveryPoint(t *testing.T, remote *machine.Machine) {
	t.Helper()
	now := time.Now()
	waitStatus(t, remote, "a current recovery point", func(s api.Status) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool {
			return m.Name == remote.Name() && m.RecoveryPoint.After(now)
		})
	})
}
