//go:build full

package faults

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/safety"
)

var rollbackFaults = []fault{
	{
		name: "disk-rolled-back", description: "all hosts lose power; the primary returns first, with an older snapshot of its data disk",
		quick: true, expect: expectFailover, maxGap: waitTimeout,
		inject: func(r *trial) func() {
			r.rollBackDisk(r.primary)
			r.powerOn(r.replica)
			return func() { r.reinitIfAdvised(r.primary) }
		},
	},
	{
		name: "replica-disk-rolled-back", description: "all hosts lose power; the replica returns first, with an older snapshot of its data disk",
		expect: expectNoFailover, maxGap: waitTimeout,
		inject: func(r *trial) func() {
			r.rollBackDisk(r.replica)
			r.powerOn(r.primary)
			return func() { r.reinitIfAdvised(r.replica) }
		},
	},
	{
		name: "disk-rolled-back-live", description: "the replica loses power; PostgreSQL crashes on the primary, whose disk has lost writes",
		expect: expectFailover, maxGap: waitTimeout,
		inject: func(r *trial) func() {
			r.snapshotData(r.primary)
			// Patroni survives with its leader key. It must not release the synchronous replica before the crash.
			resume := r.suspend(r.primary, isPatroni)
			r.powerOff(r.replica)
			r.signal(r.primary, isPostgres, syscall.SIGKILL)
			r.restoreSnapshot(r.primary)
			resume()
			// The clients' history shows whether the node has served in the meantime.
			_, err := r.WaitStatus(timeoutContext(r.T, waitTimeout), r.primary, "status to name the missing commits",
				func(s api.Status) bool { return s.Conditions.On(r.primary).Has(api.CodeCommitsMissing) })
			r.must(err)
			r.powerOn(r.replica)
			return func() { r.reinitIfAdvised(r.primary) }
		},
	},
}

// TestForcedFailoverAfterRollback checks that the operator can accept the data loss if only a rolled-back disk is left.
func TestForcedFailoverAfterRollback(t *testing.T) {
	r := newDedicatedCluster(t).startTrial(t, 1)
	r.rollBackDisk(r.primary)
	_, err := r.Pgha(timeoutContext(t, waitTimeout), r.primary, "failover", "--yes", "--allow-data-loss")
	r.must(err)
	r.waitForWriteOn(r.primary)
}

func (r *trial) runBesideData(host, script string) {
	_, err := r.Host(host).Run(timeoutContext(r.T, waitTimeout), "sh", "-ec", "cd "+postgresVolume+"/[0-9]*; "+script)
	r.must(err)
	r.must(r.Host(host).Sync())
}

// snapshotData takes a snapshot of a node's data, and lets the clients commit more.
func (r *trial) snapshotData(host string) {
	r.signal(host, r.postmasterMatcher(r.T, host), syscall.SIGSTOP) // first, so that no backend starts during the copy
	resume := r.suspend(host, isPostgres)
	r.runBesideData(host, "cp -a data /var/lib/pgha/disk-snapshot")
	resume()
	r.waitForAck("commits after the snapshot", r.history.Now()+3*time.Second, func(Op) bool { return true })
	_, err := r.waitAllHealthy(timeoutContext(r.T, waitTimeout))
	r.must(err)
}

func (r *trial) restoreSnapshot(host string) {
	r.runBesideData(host, "rm -r data; mv /var/lib/pgha/disk-snapshot data")
}

// rollBackDisk takes a snapshot of a node's data and cuts the power of all hosts. It then starts the witness and that node on the
// snapshot, and verifies that the node is not promoted.
func (r *trial) rollBackDisk(host string) {
	r.snapshotData(host)
	r.powerOff(hosts...)
	r.must(r.Host(host).PowerOn(r.Context()))
	r.restoreSnapshot(host)
	r.powerOn(host)
	r.powerOn("witness")

	var since time.Time
	_, err := r.WaitStatus(timeoutContext(r.T, waitTimeout), host,
		"status to name the missing commits for two cycles of Patroni", func(s api.Status) bool {
			if s.Leader == host {
				safety.LostCommits.Fatalf(r.T, "%s was promoted with an older snapshot of its data", host)
			}
			reported := s.Conditions.On(host).Has(api.CodeCommitsMissing) &&
				len(s.Conditions.With(api.CodeNoPrimary, api.CodePrimaryUnreachable)) > 0
			if reported && since.IsZero() {
				since = time.Now()
				r.Logf("%s; %s; %q", s.Verdict, s.Promise.Text, s.ToDo)
			}
			return reported && time.Since(since) > 10*time.Second
		})
	r.must(err)
	if _, err := r.Pgha(timeoutContext(r.T, waitTimeout), host, "failover", "--yes"); err == nil {
		safety.LostCommits.Fatalf(r.T, "pgha failover promoted %s without --allow-data-loss", host)
	} else if !strings.Contains(err.Error(), "--allow-data-loss") {
		r.Errorf("pgha failover does not name --allow-data-loss: %v", err)
	}
}

// reinitIfAdvised waits until the node replicates again, and reinitializes it if status advises that.
func (r *trial) reinitIfAdvised(host string) {
	s, err := r.WaitStatus(timeoutContext(r.T, waitTimeout), host, "a healthy cluster, or the advice to reinit", func(s api.Status) bool {
		return s.Health == api.Healthy ||
			slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == host && m.Astray != "" })
	})
	r.must(err)
	if s.Health != api.Healthy {
		r.Log(s.ToDo)
		_, err = r.Pgha(timeoutContext(r.T, waitTimeout), host, "reinit", "--yes", "--discard", host)
		r.must(err)
	}
	// A replica can receive WAL that it cannot replay.
	first := r.ids.Load()
	r.waitFor("new rows on "+host, func() error {
		rows, err := r.readRowIDs(timeoutContext(r.T, waitTimeout), host, first)
		if err == nil && len(rows) == 0 {
			return errors.New("none was replayed")
		}
		return err
	})
}
