//go:build full && extended

package security

import (
	"testing"
	"time"

	"pgha/internal/model/config"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// TestFirewallTrialWithoutDaemon has its own cluster, because it leaves the client networks restricted.
func TestFirewallTrialWithoutDaemon(t *testing.T) {
	g := &firewallSuite{Cluster: clustertest.New(t, bin)}
	g.prepare(t)
	g.UnderWrites(t, g.testDaemonKilledDuringTrial)
}

func (g *firewallSuite) testDaemonKilledDuringTrial(t *testing.T, w *testbed.Writer) {
	g.MustRun(t, "n1", "firewall", "apply", "--mode", "host", "--confirm-within", "1m", "--yes")
	g.waitPortBlocked(t, "stranger", g.Addr("n2"), otherServicePort)
	g.restartDaemon(t, "n2")
	// The restarted daemon resumes the trial with the original deadline.
	g.waitFor(t, "n2's daemon to go on with the trial", func() error {
		_, err := g.Pgha(t.Context(), "n2", "firewall", "show", "--node", "n2")
		return err
	})
	if s := g.firewallStates(t, "n2")["n2"]; s.Trial == nil || s.Trial.Left > time.Minute {
		t.Errorf("n2 has forgotten the trial, or begun it again: %+v", s.Trial)
	}
	g.awaitMode(t, "n2", config.FirewallPorts, false, "n2", "n1", "witness")
	g.waitPortOpen(t, "stranger", g.Addr("n2"), otherServicePort)
	g.AwaitHealthy(t)

	// The trial reverts even if the daemon stays down.
	g.MustRun(t, "n1", "firewall", "apply", "--mode", "host", "--node", "witness", "--confirm-within", "30s", "--yes")
	g.waitPortBlocked(t, "stranger", g.Addr("witness"), otherServicePort)
	if err := g.Kill("witness"); err != nil {
		t.Fatal(err)
	}
	g.waitPortOpen(t, "stranger", g.Addr("witness"), otherServicePort)
	if err := g.Run(t.Context(), "witness"); err != nil {
		t.Fatal(err)
	}
	g.awaitMode(t, "n1", config.FirewallPorts, false, nodes...)
	g.checkOpenPorts(t, "stranger", "witness", otherServicePorts)
	g.AwaitCommit(t, w) // without a third voter, the write lease may lapse briefly on a busy machine
}
