//go:build integration || full

package upgrade

import (
	"fmt"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
)

const remoteNode = "r1"

// addRemoteNode joins a data node of the release in a second site. The upgrade must reach the node, and the node must keep replicating.
func (u *upgradeSuite) addRemoteNode(t *testing.T, r release) feature {
	t.Helper()
	clustertest.Must(t, u.AddHosts(timeoutContext(t, waitTimeout), remoteNode))
	clustertest.Must(t, u.Lab.SetRemote(10*time.Millisecond, remoteNode))
	u.install(t, remoteNode, u.binaryPath(r.version))
	token := u.JoinToken(t, "n1", "token", "create", "--json", "--site", "west")
	u.MustJoin(t, remoteNode, token)
	u.AwaitHealthy(t)
	return feature{
		afterUpgrade: func(t *testing.T) {
			u.checkRunsBinaryUnderTest(t, remoteNode)
			u.checkRemoteNodeReplicates(t)
		},
		afterSwitchover: func(t *testing.T, _ string) { u.checkRemoteNodeReplicates(t) },
	}
}

// checkRunsBinaryUnderTest compares files, so that the result does not depend on the version that the daemon reports.
func (u *upgradeSuite) checkRunsBinaryUnderTest(t *testing.T, host string) {
	t.Helper()
	running := fmt.Sprintf("/proc/%d/exe", u.fetchReport(t, host).PID)
	for _, path := range []string{running, installedPgha} {
		if out, err := u.Host(host).Run(timeoutContext(t, waitTimeout), "cmp", bin, path); err != nil {
			t.Errorf("%s on %s is not the binary under test: %v: %s", path, host, err, out)
		}
	}
}

// checkRemoteNodeReplicates writes a row in the active site and reads it from the remote node's own PostgreSQL.
func (u *upgradeSuite) checkRemoteNodeReplicates(t *testing.T) {
	t.Helper()
	id := u.writeRow(t, u.Addr("n1"))
	addr := u.Addr(remoteNode)
	u.awaitTrue(t, addr, 5433, fmt.Sprintf("SELECT inet_server_addr() = '%s' FROM t WHERE id = %d", addr, id))
}
