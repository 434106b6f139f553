package clustertest

import (
	"os/exec"
	"testing"
)

// onDataDisk runs a script in the directory that contains a host's data directory. The host may be frozen.
func (r *Cluster) onDataDisk(t *testing.T, host, script string) {
	t.Helper()
	cmd := exec.CommandContext(Within(t, Timeout), "sh", "-ec", `cd "$0"/postgres/[0-9]*; `+script, r.Host(host).Path("/var/lib/pgha"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s on %s: %v: %s", script, host, err, out)
	}
}

// SnapshotData copies the data directory of each host while its processes are frozen, as a snapshot of its data disk would.
func (r *Cluster) SnapshotData(t *testing.T, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		Must(t, r.Host(host).Freeze())
		r.onDataDisk(t, host, `cp -a data "$0"/disk-snapshot; sync`)
		Must(t, r.Host(host).Thaw())
	}
}

// RollBackData puts the result of SnapshotData back on hosts that are off.
func (r *Cluster) RollBackData(t *testing.T, hosts ...string) {
	t.Helper()
	for _, host := range hosts {
		Must(t, r.Host(host).PowerOn(Within(t, Timeout))) // without pgha
		r.onDataDisk(t, host, `rm -r data; mv "$0"/disk-snapshot data; sync`)
		Must(t, r.Host(host).PowerOff())
	}
}
