package pairs

import (
	"strings"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
)

// The disturbances that any cluster allows.
var (
	LostTerminal  = Disturbance{Name: "lost terminal", Cause: func(t *testing.T, tr *Trial) { tr.loseCommand(t, syscall.SIGHUP) }}
	KilledCommand = Disturbance{Name: "killed command", Cause: func(t *testing.T, tr *Trial) { tr.loseCommand(t, syscall.SIGKILL) }}
	SameCommand   = Disturbance{Name: "same command", Cause: repeatCommand}
	OtherCommands = Disturbance{Name: "other commands", Cause: tryOtherCommands}
	Cancel        = Disturbance{Name: "cancel", Cause: cancelFromOtherNode}
	Failover      = Disturbance{Name: "failover", Cause: failOver}

	KilledDaemon = Disturbance{Name: "killed daemon", Cause: func(t *testing.T, tr *Trial) { tr.restart(t, tr.Owner, syscall.SIGKILL) }}
	KilledWorker = Disturbance{Name: "killed worker", Cause: func(t *testing.T, tr *Trial) { tr.restart(t, tr.Worker, syscall.SIGKILL) }}
	Restart      = Disturbance{Name: "restart", Cause: func(t *testing.T, tr *Trial) { tr.restart(t, tr.Owner, syscall.SIGTERM) }}
)

// loseCommand ends the command with a signal. The operator then follows the operation from another node.
func (tr *Trial) loseCommand(t *testing.T, sig syscall.Signal) {
	clustertest.Must(t, tr.Host(tr.Owner).Signal(tr.command.cmd, sig))
	if tr.command.wait(t) == nil {
		t.Error("the command reported success before the end of the operation")
	}
	tr.followers = []*command{tr.start(t, tr.bystander(), "operation", "follow", tr.id)}
	tr.awaitRunning(t)
}

func repeatCommand(t *testing.T, tr *Trial) {
	for _, node := range []string{tr.Owner, tr.bystander()} {
		again := tr.start(t, node, tr.args...)
		again.await(t, "it has attached", func() bool { return strings.Contains(again.output(), tr.id) })
		tr.followers = append(tr.followers, again)
	}
	tr.awaitRunning(t)
}

// tryOtherCommands expects a refusal of each command that would take away what an operation with the cluster lock works on.
func tryOtherCommands(t *testing.T, tr *Trial) {
	for _, args := range []string{"switchover", "restart " + tr.Primary, "reinit --discard " + tr.Replica, "restore --to latest"} {
		if tr.start(t, tr.bystander(), append(strings.Fields(args), "--yes")...).wait(t) == nil {
			t.Fatalf("pgha %s was not refused", args)
		}
	}
	tr.awaitRunning(t)
}

// cancelFromOtherNode leaves the step held, so that the operation cannot finish first.
func cancelFromOtherNode(t *testing.T, tr *Trial) {
	tr.MustRun(t, tr.bystander(), "operation", "cancel", "--yes", tr.id)
	tr.AwaitEnd(t)
}

func failOver(t *testing.T, tr *Trial) {
	tr.forgetCommandOn(tr.Primary)
	clustertest.Must(t, tr.PowerOff(tr.Primary))
	tr.AwaitPromotion(t)
	clustertest.Must(t, tr.PowerOn(t.Context(), tr.Primary))
}

// AwaitPromotion waits until the replica has become the primary.
func (tr *Trial) AwaitPromotion(t *testing.T) {
	t.Helper()
	tr.AwaitStatus(t, tr.Replica, "the promotion", func(s api.Status) bool { return s.Leader == tr.Replica && s.Health != api.NoLeader })
}

func (tr *Trial) restart(t *testing.T, node string, sig syscall.Signal) {
	tr.followers = nil // a command ends at the interruption, even if pgha resumes the operation
	clustertest.Must(t, tr.Signal(node, sig))
	clustertest.Must(t, tr.Run(t.Context(), node))
}

// forgetCommandOn excuses a command whose daemon is about to end from knowing the result.
func (tr *Trial) forgetCommandOn(node string) {
	if node == tr.Owner {
		tr.followers = nil
	}
}
