//go:build integration || full

package upgrade

import (
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// feature is a part of the cluster's state that not every release can create. Each field is optional.
type feature struct {
	commands        []string                                 // an upgrade must not change their output
	whileMixed      func(t *testing.T, old, upgraded string) // only the replica is upgraded
	afterUpgrade    func(t *testing.T)
	afterSwitchover func(t *testing.T, primary string)
}

// upgradeSeamlessly upgrades a released cluster to the binary under test, and then uses its state. No client may see an error, and
// the commands must print the same state as before, including the maintenance of the witness.
func (u *upgradeSuite) upgradeSeamlessly(t *testing.T, stored credentials, features ...feature) {
	commands := slices.Clone(stateCommands)
	for _, f := range features {
		commands = append(commands, f.commands...)
	}
	u.UnderWrites(t, func(t *testing.T, sessionWriter *testbed.Writer) {
		reconnectingWriter := u.startReconnectingWriter(t)
		u.MustRun(t, "n1", "maintenance", "enter", "--reason", "new disks", "witness")
		before := u.awaitSettledState(t, commands)
		u.upgradeAllNodes(t, features...)
		u.awaitStatePreserved(t, before, commands)
		u.RequireNoClientErrors(t, sessionWriter)
		u.MustRun(t, "n1", "maintenance", "leave", "witness")
		u.runAsOwner(t, stored, "SELECT 1")
		u.joinWithToken(t, stored.witnessToken)
		u.awaitNoFault(t)
		u.RequireNoClientErrors(t, reconnectingWriter)
		u.Writes = append(u.Writes, reconnectingWriter.Stop()...) // its logins cost much CPU time

		for _, f := range features {
			if f.afterUpgrade != nil {
				f.afterUpgrade(t)
			}
		}
		u.checkSwitchovers(t, features)
		u.checkStoredSettings(t)
	})
}

// startReconnectingWriter starts a client that connects to n2 for each transaction.
func (u *upgradeSuite) startReconnectingWriter(t *testing.T) *testbed.Writer {
	t.Helper()
	w, err := u.StartConnPerWriteWriter(t.Context(), u.NextID(), "n2")
	clustertest.Must(t, err)
	t.Cleanup(func() { w.Stop() })
	u.AwaitCommit(t, w)
	return w
}

// upgradeAllNodes upgrades the cluster to the binary under test.
func (u *upgradeSuite) upgradeAllNodes(t *testing.T, features ...feature) {
	t.Helper()
	out, err := u.Host("n1").Run(timeoutContext(t, waitTimeout), bin, "version", "--json")
	clustertest.Must(t, err)
	var next struct{ Version string }
	clustertest.Decode(t, out, &next)
	want := map[string]string{}
	status := u.AwaitStatus(t, "n1", "a primary", func(s api.Status) bool { return s.Leader != "" })
	for node, version := range nodeVersions(status) {
		if version == next.Version {
			t.Fatalf("%s already runs %s, so nothing would be upgraded: build the binary under test with another VERSION", node, version)
		}
		want[node] = next.Version
	}
	for _, f := range features {
		if f.whileMixed != nil {
			replica := clustertest.OtherDataNode(status.Leader)
			u.runUpgrade(t, "--node", replica)
			f.whileMixed(t, status.Leader, replica)
		}
	}
	u.runUpgrade(t)
	u.waitForVersions(t, "n1", want)
}

func (u *upgradeSuite) runUpgrade(t *testing.T, flags ...string) {
	t.Helper()
	ctx := timeoutContext(t, 2*waitTimeout)
	clustertest.Must(t, testbed.Until(ctx, "the upgrade", func() error {
		// A bare commit hash or a development build has no order.
		_, err := u.Host("n1").Run(ctx, bin, append([]string{"upgrade", "--yes", "--allow-older"}, flags...)...)
		switch {
		case err == nil:
			return nil
		case strings.Contains(err.Error(), "does not answer: bring it back first"): // on a busy machine, a node may answer late
			t.Logf("repeating the refused command: %v", err)
			return err
		}
		return testbed.Permanent(err)
	}))
}

// checkSwitchovers switches over and back. A client that connects for each transaction must see no error.
func (u *upgradeSuite) checkSwitchovers(t *testing.T, features []feature) {
	t.Helper()
	w := u.startReconnectingWriter(t)
	leader := u.awaitNoFault(t).Leader
	for _, to := range []string{clustertest.OtherDataNode(leader), leader} {
		u.MustRun(t, "n1", "switchover", to)
		if current := u.awaitNoFault(t).Leader; current != to {
			t.Fatalf("the primary is %s, want %s", current, to)
		}
		for _, f := range features {
			if f.afterSwitchover != nil {
				f.afterSwitchover(t, to)
			}
		}
	}
	u.RequireNoClientErrors(t, w)
	u.Writes = append(u.Writes, w.Stop()...)
}
