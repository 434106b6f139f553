//go:build full

package bootstrap

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// floatingSuite is a cluster with a floating address outside the lab's permanent neighbor entries, so that announcements matter.
type floatingSuite struct {
	*clustertest.Cluster
	addr string
}

func TestFloating(t *testing.T) {
	f := floatingSuite{clustertest.New(t, bin, "--profile=steady"), "10.123.0.100"}
	f.Scenario(t, "refusals", f.testRefusals)
	f.Setup(t, f.enable)
	f.Scenario(t, "switchovers", func(t *testing.T) { f.testSwitchovers(t, 2) })
	f.Scenario(t, "restart", f.testRestart)
	f.Scenario(t, "power cut", f.testPowerCut)
	f.Scenario(t, "lost carrier", f.testLostCarrier)
	f.Scenario(t, "pooler", f.testPooler)
	f.Scenario(t, "removal", func(t *testing.T) {
		holder := f.awaitHolder(t)
		f.MustRun(t, "n1", "config", "set", "--yes", "floating=")
		f.awaitAddress(t, holder, false)
	})
}

func (f floatingSuite) enable(t *testing.T) {
	start := time.Now()
	f.MustRun(t, "n2", "config", "set", "--yes", "floating="+f.addr, "direct_port=5434")
	t.Logf("set after %s", time.Since(start).Round(time.Millisecond))
	if out := f.MustRun(t, "n1", "db", "url", "--user", "app", "app"); !strings.Contains(out, f.addr) {
		t.Errorf("the connection strings lack %s:\n%s", f.addr, out)
	}
}

func (f floatingSuite) shell(t *testing.T, host, script string) string {
	t.Helper()
	out, err := f.Host(host).Run(timeoutCtx(t, time.Minute), "sh", "-ec", script)
	clustertest.Must(t, err)
	return out
}

func (f floatingSuite) awaitAddress(t *testing.T, host string, want bool) {
	t.Helper()
	desc := fmt.Sprintf("the address on %s: %t", host, want)
	clustertest.Must(t, testbed.Until(timeoutCtx(t, time.Minute), desc, func() error {
		if out := f.shell(t, host, "ip -o address"); strings.Contains(out, f.addr+"/") != want {
			return errors.New(out)
		}
		return nil
	}))
}

// awaitHolder waits until only the primary of a healthy cluster has the address.
func (f floatingSuite) awaitHolder(t *testing.T) string {
	t.Helper()
	f.AwaitHealthy(t)
	s := f.AwaitStatus(t, "witness", "the primary holds the address", func(s api.Status) bool {
		return len(s.Floating) == 1 && s.Leader != "" && s.Floating[0].Holder == s.Leader
	})
	f.awaitAddress(t, clustertest.OtherDataNode(s.Leader), false)
	if route := f.shell(t, s.Leader, "ip route get "+f.Addr("witness")); !strings.Contains(route, "src "+f.Addr(s.Leader)+" ") {
		t.Errorf("the holder does not use its own source address: %s", route)
	}
	return s.Leader
}

func (f floatingSuite) startWriter(t *testing.T, addr string, connPerWrite bool) *testbed.Writer {
	t.Helper()
	pool, err := f.CA("n1")
	clustertest.Must(t, err)
	w := testbed.NewSingleAddressWriter(t.Context(), f.Lab, pool, f.NextID(), addr, connPerWrite)
	t.Cleanup(func() { w.Stop() })
	f.AwaitCommit(t, w)
	return w
}

// finish stops the writers and checks that their commits exist.
func (f floatingSuite) finish(t *testing.T, writers ...*testbed.Writer) {
	t.Helper()
	f.awaitHolder(t)
	for _, w := range writers {
		f.AwaitCommit(t, w)
		writes := w.Stop()
		outage, _, _ := testbed.LongestOutage(writes)
		t.Logf("via %s: %d commits, %d errors, longest outage %s",
			writes[0].Via, len(testbed.Acked(writes)), len(testbed.Failed(writes)), outage.Round(time.Millisecond))
		f.Writes = append(f.Writes, writes...)
	}
	f.RequireNoLostCommits(t)
	if f.Fixture != nil {
		f.Fixture.Check(t, safety.LostCommits, "n1")
	}
}

func (f floatingSuite) mustRefuse(t *testing.T, value string, wants ...string) {
	t.Helper()
	start := time.Now()
	f.MustFail(t, "n1", []string{"config", "set", "--yes", "floating=" + value}, wants...)
	t.Logf("%s refused after %s", value, time.Since(start).Round(time.Millisecond))
	f.AwaitStatus(t, "n1", "no floating address", func(s api.Status) bool { return len(s.Floating) == 0 })
}

func (f floatingSuite) testRefusals(t *testing.T) {
	f.shell(t, "witness", "ip address add 10.123.0.101/32 dev eth0")
	f.shell(t, "n1", "ip address add 10.9.0.1/24 dev eth0")
	for value, want := range map[string]string{
		f.Addr("witness"): "address of witness", "10.123.0.255": "broadcast", "fd00::1": "IP version",
		"10.8.0.100": "no data node", "10.9.0.100": "n2 cannot", "10.123.0.101": "in use by", "10.9.0.1": "in use by this host",
		"10.123.0.100,10.123.0.102": "one floating address per site",
	} {
		f.mustRefuse(t, value, want)
	}
	f.shell(t, "n1", "ip address del 10.9.0.1/24 dev eth0")
}

func (f floatingSuite) testSwitchovers(t *testing.T, count int) {
	f.awaitHolder(t)
	reconnecting := []*testbed.Writer{f.startWriter(t, f.addr, true), f.startWriter(t, f.addr, true)}
	session, reference := f.startWriter(t, f.addr, false), f.startWriter(t, f.Addr("n1"), true)
	for range count {
		f.MustRun(t, "n1", "switchover", "--yes")
		f.requireAnnounced(t, f.awaitHolder(t))
		for _, w := range reconnecting {
			f.AwaitCommit(t, w)
		}
	}
	for _, w := range reconnecting {
		f.RequireNoClientErrors(t, w)
	}
	f.finish(t, append(reconnecting, session, reference)...)
}

// testPooler checks a switchover against its plan: pooled sessions through the address end, and those through a node's own continue.
func (f floatingSuite) testPooler(t *testing.T) {
	old := f.awaitHolder(t)
	f.MustRun(t, "n1", "config", "set", "--yes", "pooler=transaction")
	if plan := f.MustRun(t, "n1", "switchover", "--dry-run"); !strings.Contains(plan, "floating address are disconnected") {
		t.Errorf("the plan does not warn:\n%s", plan)
	}
	waiting := f.openWaiting(t, 1, clustertest.OtherDataNode(old))
	kept, moved := f.startWriter(t, f.Addr(old), false), f.startWriter(t, f.addr, false)
	f.MustRun(t, "n1", "switchover", "--yes")
	waiting.awaitErrors(t)
	f.RequireNoClientErrors(t, kept)
	f.finish(t, kept, moved)
	f.MustRun(t, "n1", "config", "set", "--yes", "pooler=off")
}

// requireAnnounced plants a wrong cache entry on the witness, which never uses the address. Only an announcement can correct it.
func (f floatingSuite) requireAnnounced(t *testing.T, holder string) {
	t.Helper()
	mac := strings.Fields(f.shell(t, holder, "ip -brief link show eth0"))[2]
	f.shell(t, "witness", "ip neighbor flush to "+f.addr) // the kernel may delete an entry that is older than a minute
	f.shell(t, "witness", "ip neighbor replace "+f.addr+" lladdr 02:00:00:00:99:99 nud stale dev eth0")
	clustertest.Must(t, testbed.Until(timeoutCtx(t, time.Minute), "an announcement", func() error {
		if entry := f.shell(t, "witness", "ip neighbor show "+f.addr); !strings.Contains(entry, mac) {
			return errors.New(entry)
		}
		return nil
	}))
}

func (f floatingSuite) testRestart(t *testing.T) {
	holder := f.awaitHolder(t)
	w := f.startWriter(t, f.addr, false)
	f.awaitListed(t, 1)
	f.MustRun(t, holder, "upgrade", "--restart")
	f.awaitHolder(t)
	f.awaitListed(t, 1)
	f.shell(t, holder, fmt.Sprintf("ip address del %s/%d dev eth0", f.addr, netip.MustParseAddr(f.addr).BitLen()))
	f.awaitAddress(t, holder, true)
	f.RequireNoClientErrors(t, w)
	f.finish(t, w)
}

// testFailover writes through the address and, for comparison, through the surviving node while the primary's host fails. Other
// sessions only wait.
func (f floatingSuite) testFailover(t *testing.T, fail, repair func(host string) error) {
	old := f.awaitHolder(t)
	next := clustertest.OtherDataNode(old)
	waiting := f.openWaiting(t, len(clientPorts), next)
	session := f.startWriter(t, f.addr, false)
	f.awaitListed(t, waiting.count+1)
	writers := []*testbed.Writer{session, f.startWriter(t, f.addr, true), f.startWriter(t, f.Addr(next), false)}
	clustertest.Must(t, fail(old))
	f.awaitAddress(t, next, true)
	waiting.awaitErrors(t)
	for _, w := range writers {
		f.AwaitCommit(t, w)
	}
	clustertest.Must(t, repair(old))
	f.finish(t, writers...)
}

func (f floatingSuite) testPowerCut(t *testing.T) {
	powerOff := func(host string) error { return f.PowerOff(host) }
	f.testFailover(t, powerOff, func(host string) error { return f.PowerOn(timeoutCtx(t, clustertest.Timeout), host) })
}
