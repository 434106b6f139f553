//go:build full

package faults

import (
	"bufio"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/gate"
)

// losslessFaults leave a node that has every commit outside Patroni's sync key. No operator may be needed.
var losslessFaults = []fault{
	{
		name: "strict-out-of-sync", description: "in strict mode the replica leaves the synchronous set; then the primary's host loses power",
		quick: true, expect: expectFailover, maxGap: 2 * waitTimeout, script: losePrimaryOutOfSync,
	},
	{
		name: "switchover-target-lost", description: "the target of a switchover loses power before it accepts writes",
		quick: true, expect: expectNoFailover, maxGap: waitTimeout, script: loseSwitchoverTarget,
	},
	{
		name: "patronictl-failover-refused", description: "patronictl asks for a replica that lacks commits; then the lost primary returns",
		expect: expectNoFailover, maxGap: 3 * waitTimeout, script: requestFailoverToStaleReplica,
	},
}

func losePrimaryOutOfSync(r *trial) {
	r.configure(r.primary, "set", "strict=on")
	heal := r.cutOffReplica()
	r.powerOff(r.primary)
	heal()
	r.awaitLosslessFailover(r.replica)
	r.powerOn(r.primary)
	r.waitForWriteOn(r.replica)
	r.configure(r.replica, "unset", "strict")
}

// cutOffReplica cuts the link between the data nodes, and waits until the replica has left the synchronous set.
func (r *trial) cutOffReplica() (heal func()) {
	heal = r.partition(r.primary, r.replica)
	_, err := r.WaitStatus(timeoutContext(r.T, waitTimeout), "witness", "no replica to be synchronous", func(s api.Status) bool {
		return s.Leader == r.primary && !slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Sync })
	})
	r.must(err)
	return heal
}

func requestFailoverToStaleReplica(r *trial) {
	heal := r.cutOffReplica()
	r.waitForWriteOn(r.primary)
	r.holdFault(3 * time.Second) // the primary publishes how far its commits reach
	r.powerOff(r.primary)
	heal()
	patronictl := func(args ...string) string {
		args = append([]string{"-c", "/var/lib/pgha/patroni/patroni.yml"}, args...)
		out, err := r.Host(r.replica).Run(timeoutContext(r.T, waitTimeout), "patronictl", args...)
		return fmt.Sprintf("%s %v", out, err)
	}
	r.waitFor("the leader key to expire", func() error {
		if list := patronictl("list"); strings.Contains(list, "Leader") || !strings.Contains(list, "Replica") {
			return errors.New(list)
		}
		return nil
	})
	if out := patronictl("failover", "--force", "--candidate", r.replica); !strings.Contains(out, "Failover status unknown") {
		r.Fatalf("patronictl has left no request: %s", out)
	}
	r.powerOn(r.primary)
	r.waitForWriteOn(r.primary)
}

func loseSwitchoverTarget(r *trial) {
	// The promotion runs its recovery_end_command before PostgreSQL accepts writes.
	alterSystem := func(change string) error {
		_, err := r.Pgha(timeoutContext(r.T, waitTimeout), r.replica, "psql", "--node", r.replica, "-Xq", "-v", "ON_ERROR_STOP=1",
			"-c", "ALTER SYSTEM "+change, "-c", "SELECT pg_reload_conf()")
		return err
	}
	r.must(alterSystem("SET recovery_end_command = 'sleep 5'"))
	cmd := r.Host(r.replica).Command(timeoutContext(r.T, waitTimeout), bin, "switchover", "--yes")
	out, err := cmd.StdoutPipe()
	r.must(err)
	cmd.Stderr = cmd.Stdout
	r.must(cmd.Start())
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if strings.Contains(lines.Text(), "is being promoted") {
			r.powerOff(r.replica)
		}
	}
	if cmd.Wait() == nil {
		r.Fatal("the switchover has finished")
	}
	r.awaitLosslessFailover(r.primary)
	r.waitForWriteOn(r.primary)
	r.powerOn(r.replica)
	r.waitFor("the reset of recovery_end_command", func() error { return alterSystem("RESET recovery_end_command") })
	r.awaitLockExpiry()
}

// awaitLosslessFailover waits until host is the primary, and checks the record of that failover.
func (r *trial) awaitLosslessFailover(host string) {
	r.Helper()
	s, err := r.WaitStatus(timeoutContext(r.T, waitTimeout), host, "a failover to "+host, func(s api.Status) bool {
		return s.Leader == host && s.FailoverSummary() != "" && s.Gate.Failovers[0].To == host
	})
	r.must(err)
	if s.Gate.Failovers[0].Loss != gate.LossNone {
		r.Errorf("status says: %s", s.FailoverSummary())
	}
}
