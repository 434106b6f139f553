//go:build full && extended

package lifetime

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

var allHosts = []string{"n1", "n2", "witness"}

func (r *run) runAction(t *testing.T, s step) {
	primary := r.AwaitHealthy(t).Leader
	switch s.action {
	case bulkWrite:
		r.changeFixture(t, 2000)
		r.Fixture.Exec(t, "VACUUM FULL orders") // replaces files that earlier backups contain
	case switchover:
		r.pgha(t, s.host, "switchover", "--yes")
	case powerCutPrimary:
		r.loseNode(t, primary)
		r.powerOn(t, primary)
	case powerCutReplica:
		r.loseNode(t, clustertest.OtherDataNode(primary))
		r.powerOn(t, clustertest.OtherDataNode(primary))
	case powerCutAll:
		r.powerOff(t, allHosts...)
		r.powerOn(t, allHosts...)
	case backup:
		clustertest.Must(t, r.backUp(t, s.host, s.fullBackup))
	case reloadSetting:
		r.setParameter(t, s.host, "work_mem", 5000+len(r.stepStarts))
	case restartSetting:
		// Recovery depends on both limits, and earlier backups have a lower value.
		name := "max_prepared_transactions"
		if s.raisesLockLimit {
			name = "max_locks_per_transaction"
		}
		r.setParameter(t, s.host, name, 320+len(r.stepStarts), "--restart")
	case replaceNode:
		lost := clustertest.OtherDataNode(s.host)
		r.loseNode(t, lost)
		r.reinstall(t, lost)
		r.MustJoin(t, lost, r.JoinToken(t, s.host, "member", "replace", "--json", lost))
	case restoreSideInstance:
		r.restoreSideInstance(t, s.host, r.target(t, s))
	case restoreInPlace, restoreDiscard, restoreUndo:
		r.restoreCluster(t, s)
	case restoreTable:
		r.restoreTable(t, s)
	case restoreCheck:
		r.runRestoreCheck(t, s)
	case stagingCopy:
		r.restoreStagingCopy(t, s)
	case totalLoss:
		r.recoverFromTotalLoss(t, s)
	default:
		t.Fatalf("the action %q is not implemented", s.action)
	}
}

// backUp waits for a scheduled backup, such as the one after a step of the clock, and then takes its own.
func (r *run) backUp(t *testing.T, host string, full bool) (err error) {
	r.logf(t, "  %s: pgha backup now --full=%t", host, full)
	ctx := clustertest.Within(t, clustertest.Timeout)
	clustertest.Must(t, testbed.Until(ctx, "the end of the running backup", func() error {
		_, err = r.Pgha(ctx, host, "backup", "now", fmt.Sprint("--full=", full))
		if err != nil && strings.Contains(err.Error(), "already running") {
			return err
		}
		return nil
	}))
	return err
}

func (r *run) setParameter(t *testing.T, host, name string, value int, flags ...string) {
	r.pgha(t, host, slices.Concat([]string{"config", "set", "--yes"}, flags, []string{fmt.Sprintf("postgresql.%s=%d", name, value)})...)
	r.settings[name] = value
}

// loseNode cuts a data node's power, and waits until the other one is the primary and has noticed the loss.
func (r *run) loseNode(t *testing.T, host string) {
	r.powerOff(t, host)
	other := clustertest.OtherDataNode(host)
	r.AwaitStatus(t, other, "the loss of "+host, func(s api.Status) bool {
		return s.Leader == other && slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == host && !m.Reachable })
	})
	if r.writer != nil {
		r.AwaitCommit(t, r.writer.Writer)
	}
}

func (r *run) powerOff(t *testing.T, hosts ...string) {
	r.logf(t, "  power off %v", hosts)
	clustertest.Must(t, r.PowerOff(hosts...))
}

func (r *run) powerOn(t *testing.T, hosts ...string) {
	r.logf(t, "  power on %v", hosts)
	for _, host := range hosts {
		clustertest.Must(t, r.PowerOn(clustertest.Within(t, clustertest.Timeout), host))
	}
}

// reinstall boots powered-off hosts with empty disks, because a lab has too few addresses for new hosts in a long run.
// Only the logs are kept.
func (r *run) reinstall(t *testing.T, hosts ...string) {
	r.logf(t, "  reinstall %v", hosts)
	for _, name := range hosts {
		host := r.Host(name)
		for _, dir := range []string{filepath.Join(host.Dir(), "etc"), filepath.Join(host.Dir(), "lib")} {
			entries, err := os.ReadDir(dir)
			clustertest.Must(t, err)
			for _, entry := range entries {
				clustertest.Must(t, os.RemoveAll(filepath.Join(dir, entry.Name())))
			}
		}
		clustertest.Must(t, host.PowerOn(clustertest.Within(t, clustertest.Timeout)))
	}
}
