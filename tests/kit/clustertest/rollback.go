package clustertest

import (
	"errors"
	"os/exec"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/testbed"
)

// onDataDisk runs a script in the directory that contains a host's data directory. The host may be frozen.
func (c *Cluster) onDataDisk(t *testing.T, host, script string) {
	t.Helper()
	cmd := exec.CommandContext(Within(t, Timeout), "sh", "-ec", `cd "$0"/postgres/[0-9]*; `+script, c.Host(host).Path("/var/lib/pgha"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s on %s: %v: %s", script, host, err, out)
	}
}

// SnapshotData copies the data directory of each host while its processes are frozen, as a snapshot of its data disk would.
func (c *Cluster) SnapshotData(t *testing.T, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		Must(t, c.Host(host).Freeze())
		c.onDataDisk(t, host, `cp -a data "$0"/disk-snapshot; sync -f . "$0"`)
		Must(t, c.Host(host).Thaw())
	}
}

// RollBackData puts the result of SnapshotData back on hosts that are off.
func (c *Cluster) RollBackData(t *testing.T, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		Must(t, c.Host(host).PowerOn(Within(t, Timeout))) // without pgha
		c.onDataDisk(t, host, `rm -r data; mv "$0"/disk-snapshot data; sync -f . "$0"`)
		Must(t, c.Host(host).PowerOff())
	}
}

// AwaitNoQuorum waits until a host's etcd member has noticed the loss of the other voters.
func (c *Cluster) AwaitNoQuorum(t *testing.T, host string) {
	t.Helper()
	c.AwaitStatus(t, host, "the loss of the quorum", func(s api.Status) bool { return s.Conditions.Has(api.CodeQuorumLost) })
}

// AwaitGeneration waits until the hosts have heard of a later generation since their last start.
func (c *Cluster) AwaitGeneration(t *testing.T, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		Must(t, testbed.Until(Within(t, Timeout), host+" to hear of the new generation", func() error {
			log := c.Stderr(host)
			if strings.LastIndex(log, "following a new generation") <= strings.LastIndex(log, " has started") {
				return errors.New("its log does not say so")
			}
			return nil
		}))
	}
}
