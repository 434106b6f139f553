//go:build full && extended

package bootstrap

import (
	"strings"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

func TestFloatingFixture(t *testing.T) {
	f := floatingSuite{clustertest.NewEmpty(t, bin), "10.123.0.100"}
	f.Setup(t, func(t *testing.T) { f.CreateWithFixture(t) })
	f.Setup(t, f.enable)
	f.Scenario(t, "switchovers", func(t *testing.T) { f.testSwitchovers(t, 10) })
	f.Scenario(t, "power cut", f.testPowerCut)
	f.Scenario(t, "frozen host", func(t *testing.T) {
		f.testFailover(t, func(host string) error { return f.Host(host).Freeze() }, func(host string) error { return f.Host(host).Thaw() })
	})
}

func TestFloatingIPv6(t *testing.T) {
	f := floatingSuite{clustertest.NewEmpty(t, bin, lab.IPv6), "fd00:123::100"}
	f.Setup(t, func(t *testing.T) { f.Create(t, "--floating", f.addr) })
	f.Setup(t, f.enable)
	f.Scenario(t, "switchovers", func(t *testing.T) { f.testSwitchovers(t, 3) })
	f.Scenario(t, "restart", f.testRestart)
	f.Scenario(t, "power cut", f.testPowerCut)
	f.Scenario(t, "partition", func(t *testing.T) {
		f.testFailover(t, f.Lab.Isolate, func(host string) error {
			f.awaitAddress(t, host, false)
			return f.Lab.Rejoin(host)
		})
	})
	f.Scenario(t, "hung daemon", func(t *testing.T) {
		signal := func(host string, sig syscall.Signal) error {
			_, err := f.Host(host).SignalAll(func(p lab.Proc) bool { return len(p.Cmdline) > 0 && p.Cmdline[0] == bin }, sig)
			return err
		}
		f.testFailover(t, func(host string) error { return signal(host, syscall.SIGSTOP) }, func(host string) error {
			f.awaitAddress(t, host, false)
			return signal(host, syscall.SIGCONT)
		})
	})
}

// TestFloatingManySessions logs how long after the move of the address the last of 1,000 waiting sessions gets its error. The hosts'
// firewalls track connections.
func TestFloatingManySessions(t *testing.T) {
	t.Run("IPv4", func(t *testing.T) { floatingSuite{clustertest.NewEmpty(t, bin), "10.123.0.100"}.testManySessions(t) })
	t.Run("IPv6", func(t *testing.T) {
		floatingSuite{clustertest.NewEmpty(t, bin, lab.IPv6), "fd00:123::100"}.testManySessions(t)
	})
}

func (f floatingSuite) testManySessions(t *testing.T) {
	const sessions = 1000
	f.Setup(t, func(t *testing.T) {
		f.Create(t, "--profile=steady")
		f.MustRun(t, "n1", "config", "set", "--yes", "--restart", "postgresql.max_connections=1100")
		for _, host := range []string{"n1", "n2", "witness"} {
			f.shell(t, host, "mkdir -p /run/sshd") // the mode host asks sshd for its ports, which needs the directory
		}
		f.MustRun(t, "n1", "firewall", "apply", "--yes", "--mode", "host")
		f.MustRun(t, "n1", "firewall", "confirm", "--yes", "--force")
		f.enable(t)
	})
	f.Scenario(t, "switchover", func(t *testing.T) {
		waiting := f.openWaiting(t, sessions, clustertest.OtherDataNode(f.awaitHolder(t)))
		f.MustRun(t, "n1", "switchover", "--yes")
		waiting.awaitErrors(t)
	})
	f.Scenario(t, "power cut", func(t *testing.T) {
		old := f.awaitHolder(t)
		waiting := f.openWaiting(t, sessions, clustertest.OtherDataNode(old))
		clustertest.Must(t, f.PowerOff(old))
		waiting.requireReset(t)
	})
}

func TestFloatingRestore(t *testing.T) {
	f := floatingSuite{clustertest.NewEmpty(t, bin), "10.9.0.100"}
	clustertest.Must(t, f.AddHosts(t.Context(), "n1", "elsewhere"))
	f.shell(t, "n1", "ip address add 10.9.0.1/24 dev eth0")
	_, err := f.Init(timeoutCtx(t, clustertest.Timeout), "n1", clustertest.TolerantProfile, "--address", f.Addr("n1"), "--floating", f.addr)
	clustertest.Must(t, err)
	f.awaitAddress(t, "n1", true)
	f.EnableBackups(t)
	key := f.RecoveryKeyFile(t, "n1")
	f.MustRun(t, "n1", "reset", "--yes", "--force")
	if out := f.shell(t, "n1", "ip -o address"); strings.Contains(out, f.addr) {
		t.Errorf("the address remains after a reset:\n%s", out)
	}
	_, err = f.Restore(timeoutCtx(t, clustertest.Timeout), "elsewhere", key)
	clustertest.Must(t, err)
	f.AwaitStatus(t, "elsewhere", "no floating address", func(s api.Status) bool { return s.Leader != "" && len(s.Floating) == 0 })
}

func TestFloatingNetwork(t *testing.T) {
	f := floatingSuite{clustertest.New(t, bin, clustertest.TolerantProfile), "10.123.0.100"}
	f.Scenario(t, "filtered", func(t *testing.T) {
		f.shell(t, "n1", "nft 'table ip site { chain in { type filter hook prerouting priority 0; ip daddr "+f.addr+" drop; }; }'")
		f.mustRefuse(t, f.addr, "n2 cannot reach")
		f.shell(t, "n1", "nft delete table ip site")
		f.awaitAddress(t, "n1", false)
	})
	f.Setup(t, f.enable)
	f.Scenario(t, "on both nodes", func(t *testing.T) {
		replica := clustertest.OtherDataNode(f.awaitHolder(t))
		f.shell(t, replica, "ip address add "+f.addr+"/32 dev eth0")
		w := f.startWriter(t, f.addr, true)
		f.AwaitCondition(t, "n1", api.CodeFloatingAddress, replica)
		f.AwaitFinding(t, replica, "floating-ip", doctor.Warning, "also configured")
		f.shell(t, replica, "ip address del "+f.addr+"/32 dev eth0")
		f.finish(t, w)
	})
	f.Scenario(t, "reboot without a failover", func(t *testing.T) {
		holder := f.awaitHolder(t)
		waiting := f.openWaiting(t, len(clientPorts), clustertest.OtherDataNode(holder))
		f.MustRun(t, "n1", "maintenance", "enter", "--yes", clustertest.OtherDataNode(holder))
		clustertest.Must(t, f.PowerOff(holder))
		clustertest.Must(t, f.PowerOn(timeoutCtx(t, clustertest.Timeout), holder))
		waiting.awaitErrors(t)
		f.AwaitStatus(t, holder, "the old primary", func(s api.Status) bool { return s.Leader == holder })
		f.MustRun(t, "n1", "maintenance", "leave", clustertest.OtherDataNode(holder))
	})
	f.Scenario(t, "both links down", func(t *testing.T) {
		second := f.useClientNetwork(t)
		old := second.awaitHolder(t)
		next := clustertest.OtherDataNode(old)
		f.setCarrier(t, next, "down")
		f.awaitLinkFault(t, next, "could not serve")
		f.setCarrier(t, old, "down")
		f.awaitLinkFault(t, old, "is down too")
		f.setCarrier(t, next, "up")
		f.awaitLinkFault(t, old, "has been up for less than")
		second.awaitAddress(t, next, true)
		f.setCarrier(t, old, "up")
		f.leaveClientNetwork(t)
	})
	f.Scenario(t, "join from another network", func(t *testing.T) {
		clustertest.Must(t, f.AddHosts(t.Context(), "n3"))
		f.shell(t, "n3", "ip address add 10.9.0.3/24 dev eth0")
		token := f.JoinToken(t, "n1", "token", "create", "--json")
		f.MustFail(t, "n3", []string{"join", "--no-service", "--address", "10.9.0.3", token}, "network of the floating address")
	})
	f.Scenario(t, "hook", func(t *testing.T) {
		public := floatingSuite{f.Cluster, "192.0.2.7"}
		for _, host := range []string{"n1", "n2"} { // the first call fails
			f.shell(t, host, `cd /etc/pgha; printf '#!/bin/sh\necho "$@" >>/run/calls; [ $(wc -l </run/calls) -gt 1 ]\n' >floating-hook
				chmod 700 floating-hook`)
		}
		public.enable(t)
		f.awaitAddress(t, public.awaitHolder(t), false)
		f.MustRun(t, "n1", "switchover", "--yes")
		holder := public.awaitHolder(t)
		if calls := f.shell(t, holder, "cat /run/calls"); strings.Count(calls, public.addr+" "+holder) < 2 {
			t.Errorf("calls of the hook on %s: %q", holder, calls)
		}
		next := clustertest.OtherDataNode(holder)
		f.clientShell(t, "ip route add "+public.addr+" via "+f.Addr(holder))
		waiting := public.openWaiting(t, len(clientPorts), next)
		clustertest.Must(t, f.PowerOff(holder))
		public.awaitAddress(t, next, true)
		f.clientShell(t, "ip route replace "+public.addr+" via "+f.Addr(next)) // the provider's part
		waiting.requireReset(t)
	})
}
