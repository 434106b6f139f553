//go:build full && extended

package systemd_test

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/machine"
	"pgha/tests/kit/testbed"
)

func TestFloatingInSandbox(t *testing.T) {
	const addr = "10.124.0.100"
	network := machine.NewNet(t)
	cs := &clusterSuite{n1: network.Boot(t, "n1")}
	m, ctx := cs.n1, timeoutContext(t, 15*time.Minute)
	clustertest.Must(t, m.Copy(bin, installPath))
	runLogged(ctx, t, m, 0, "pgha", "init", "--yes", "--profile=steady", "--floating", addr)
	cs.ensureApp(t)
	isHeld := func(s api.Status) bool { return len(s.Floating) == 1 && s.Floating[0].Holder == "n1" }
	waitStatus(t, m, "the address is announced", isHeld)
	mustRun(ctx, t, m, "timeout", "60", "sh", "-c", "until ss --raw --all --processes | grep -q pgha; do sleep 1; done") // for tickle ACKs
	w := testbed.NewSingleAddressWriter(ctx, network, certPool(t, m), 0, addr, false)
	defer w.Stop()
	run := func(command string) {
		mustRun(ctx, t, m, "sh", "-ec", command)
		waitStatus(t, m, "the address is announced after "+command, isHeld)
		_, err := w.WaitAck(ctx)
		clustertest.Must(t, err)
	}
	run("systemd-run sh -c 'ip monitor address >/run/addresses'")
	run("systemctl restart pgha")
	run("pgha upgrade --restart")
	if log := mustRun(ctx, t, m, "cat", "/run/addresses"); strings.Contains(log, "Deleted") || !strings.Contains(log, addr) {
		t.Errorf("address changes during the restarts:\n%s", log)
	}
	// systemd-networkd removes foreign addresses, but only from the interfaces that it manages.
	run(`printf '[Match]\nName=eth0\n[Network]\nAddress=` + m.Addr() + `/24\n' >/etc/systemd/network/eth0.network
		systemctl restart systemd-networkd
		timeout 120 sh -c 'until grep -q "Deleted.*` + addr + `" /run/addresses; do networkctl reconfigure eth0; sleep 1; done'`)
	if failed := testbed.Failed(w.Stop()); len(failed) > 0 {
		t.Errorf("the session was interrupted: %v", failed[0].Err)
	}
	runLogged(ctx, t, m, 0, "systemctl", "stop", "pgha")
	if out := mustRun(ctx, t, m, "ip", "address"); strings.Contains(out, addr) {
		t.Errorf("a stopped node has the address:\n%s", out)
	}
}
