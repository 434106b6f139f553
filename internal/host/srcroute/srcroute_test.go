//go:build integration || full

package srcroute

import (
	"net/netip"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"pgha/internal/base/host"
	"pgha/tests/kit/must"
)

// network is a host with the node's address on one link, and a tunnel on another.
type network struct{ flag, bits, own, tunnel, peer, distant string }

func TestSync(t *testing.T) {
	t.Run("IPv4", network{"-4", "/24", "10.1.0.1", "10.2.0.1", "10.2.0.3", "10.3.0.3"}.test)
	t.Run("IPv6", network{"-6", "/64 nodad", "fd00:1::1", "fd00:2::1", "fd00:2::3", "fd00:3::3"}.test)
}

func (n network) test(t *testing.T) {
	runtime.LockOSThread() // for good, so that the namespace ends with the test
	must.Succeed(t, unix.Unshare(unix.CLONE_NEWNET))
	ip := func(command string) string {
		t.Helper()
		out, err := exec.CommandContext(t.Context(), "ip", strings.Fields(n.flag+" "+command)...).CombinedOutput()
		if err != nil {
			t.Fatalf("ip %s: %v: %s", command, err, out)
		}
		return string(out)
	}
	own, peer, distant := netip.MustParseAddr(n.own), netip.MustParseAddr(n.peer), netip.MustParseAddr(n.distant)
	sync := func(peers ...netip.Addr) error { return Sync(own, peers, []uint16{5442, 8432, 5442}) }
	expect := func(to netip.Addr, port uint16, want string) {
		t.Helper()
		if from, err := host.SourceAddress(netip.AddrPortFrom(to, port).String()); err != nil || from.String() != want {
			t.Fatalf("the source for %s, port %d, is %s (%v), want %s\n%s", to, port, from, err, want, ip("rule"))
		}
	}
	expectNoTrace := func() {
		t.Helper()
		if state := ip("rule") + ip("route show table all"); strings.Contains(state, "1885825121") {
			t.Fatalf("pgha's table is in use:\n%s", state)
		}
	}
	ip("link set lo up")
	ip("link add lan up type veth peer tunnel")
	ip("link set tunnel up")
	ip("address add " + n.own + n.bits + " dev lan")
	ip("address add " + n.tunnel + n.bits + " dev tunnel")

	must.Succeed(t, sync(own, own.Next(), distant)) // itself, a neighbour, and a peer without a route
	expectNoTrace()

	ip("route add " + n.distant + " via " + n.peer)
	for range 2 {
		must.Succeed(t, sync(peer, distant))
		expect(peer, 5442, n.own)
		expect(distant, 8432, n.own)
		expect(peer, 22, n.tunnel)
		expect(peer.Next(), 5442, n.tunnel)
	}

	gateway := peer.Next().String()
	ip("route add " + n.distant + " via " + gateway + " table 52")
	ip("rule add priority 5270 lookup 52") // as Tailscale does
	must.Succeed(t, sync(distant))
	expect(distant, 5442, n.own)
	expect(peer, 5442, n.tunnel)
	if path := ip("route get " + n.distant + " from " + n.own + " dport 5442"); !strings.Contains(path, "via "+gateway) {
		t.Errorf("the path ignores the host's new route: %s", path)
	}

	ip("rule add priority 0 lookup 52")
	if err := sync(distant); err == nil || !strings.Contains(err.Error(), "from "+n.tunnel) {
		t.Errorf("a rule that precedes pgha's gives %v", err)
	}
	ip("route change " + n.distant + " via " + gateway + " table 52 src " + n.own) // the condition's remedy
	must.Succeed(t, sync(distant))
	expectNoTrace()

	must.Succeed(t, sync(peer))
	must.Succeed(t, Remove())
	expectNoTrace()

	must.Succeed(t, sync(peer))
	ip("rule delete dport 5442 protocol kernel")
	ip("rule delete dport 8432 protocol kernel")
	must.Succeed(t, Remove())
	expectNoTrace()

	must.Succeed(t, sync(peer))
	ip("address flush dev lan")
	must.Succeed(t, sync(peer))
	expectNoTrace()
}
