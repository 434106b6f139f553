//go:build integration || full

package srcroute

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"

	"pgha/internal/base/poll"
	"pgha/internal/base/remedy"
	"pgha/tests/kit/must"
)

// TestObstacles breaks the path to a listening neighbor, and runs the command of each cause.
func TestObstacles(t *testing.T) {
	runtime.LockOSThread() // for good, so that the namespaces end with the test
	own, peer := netip.MustParseAddr("10.1.0.1"), netip.MustParseAddrPort("10.1.0.2:8432")
	shell := func(script string) {
		t.Helper()
		if out, err := exec.CommandContext(t.Context(), "sh", "-ec", script).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", script, err, out)
		}
	}
	must.Succeed(t, unix.Unshare(unix.CLONE_NEWNET))
	home, err := netns.Get()
	must.Succeed(t, err)
	defer home.Close()
	must.Succeed(t, unix.Unshare(unix.CLONE_NEWNET))
	far, err := netns.Get() // without it, that namespace and its link would end with the listener
	must.Succeed(t, err)
	defer far.Close()
	shell("ip link add far up type veth peer lan netns " + namespacePath(home) + "; ip address add 10.1.0.2/24 dev far")
	listener, err := net.Listen("tcp", peer.String())
	must.Succeed(t, err)
	defer listener.Close()
	must.Succeed(t, netns.Set(home))
	shell("ip link set lan up; ip address add 10.1.0.1/24 dev lan; ip link add vpn up type veth peer vpn2; ip link set vpn2 up")

	for _, c := range []struct{ fault, names string }{
		{"ip link set lan down", "lan"},
		{"ip route add blackhole 10.1.0.2", "blackhole"},
		{"ip route del 10.1.0.0/24", "no route"},
		{"ip address flush dev lan; ip address add 10.1.0.1/32 dev lan; echo 2 >/proc/sys/net/ipv4/conf/lan/rp_filter", "netmask"},
		{"ip address flush dev lan; ip address add 10.1.0.1/24 dev lan; ip route add 10.1.0.0/28 dev vpn", "the interface vpn"},
		{"ip route replace 10.1.0.2 via 10.1.0.99 dev lan", "the gateway 10.1.0.99"},
	} {
		shell(c.fault)
		var cause, command string
		isNamed := func() bool { // the kernel reports a link's carrier late
			cause, command = remedy.Split(FindObstacle(t.Context(), own, []netip.AddrPort{peer}))
			return strings.Contains(cause, c.names)
		}
		if !poll.Holds(t.Context(), 50*time.Millisecond, time.Minute, isNamed) {
			t.Fatalf("%s: the cause is %q", c.fault, cause)
		}
		shell(command)
		conn, err := net.Dial("tcp", peer.String())
		must.Succeed(t, err)
		must.Succeed(t, conn.Close())
	}

	shell("ip route replace 10.1.0.2 dev vpn")
	must.Succeed(t, listener.Close())
	if err := FindObstacle(t.Context(), own, []netip.AddrPort{peer}); err != nil {
		t.Errorf("a route is blamed for a neighbor that does not answer at all: %v", err)
	}

	shell("ip link set lan mtu 9000")
	_, command := remedy.Split(FindJumboFrames(own))
	shell(command)
	if err := FindJumboFrames(own); err != nil || command == "" {
		t.Errorf("after %q: %v", command, err)
	}
}

func namespacePath(ns netns.NsHandle) string {
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), int(ns))
}
