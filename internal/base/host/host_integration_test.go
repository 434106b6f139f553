//go:build integration || full

package host

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// enterNewNS moves the test into a new network namespace. The thread stays locked and exits with the test.
func enterNewNS(t *testing.T) {
	t.Helper()
	runtime.LockOSThread()
	ns, err := netns.New()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ns.Close() })
}

func TestPortOwner(t *testing.T) {
	comm, err := os.ReadFile("/proc/self/comm")
	if err != nil {
		t.Fatal(err)
	}
	for _, address := range []string{"127.0.0.1:0", "0.0.0.0:0", "[::1]:0", "[::]:0"} {
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		port := uint16(l.Addr().(*net.TCPAddr).Port)
		// An established connection does not count as owning the port.
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		proc, pid, found, err := PortOwner(port)
		if err != nil || !found || pid != os.Getpid() || proc != strings.TrimSpace(string(comm)) {
			t.Errorf("%s: %q, %d, %v, %v", l.Addr(), proc, pid, found, err)
		}
		if err := l.Close(); err != nil {
			t.Fatal(err)
		}
		if proc, _, found, err := PortOwner(port); found || err != nil {
			t.Errorf("%s, closed: %q, %v, %v", l.Addr(), proc, found, err)
		}
		_ = c.Close()
	}
}

func TestPortOwnerIgnoresOtherNamespaces(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	enterNewNS(t)
	if proc, _, found, err := PortOwner(uint16(l.Addr().(*net.TCPAddr).Port)); found || err != nil {
		t.Errorf("%q, %v, %v", proc, found, err)
	}
}

func TestAddresses(t *testing.T) {
	enterNewNS(t)
	if a, err := DefaultAddress(); err == nil {
		t.Errorf("an address without a network: %v", a)
	}
	link := func(name string, addrs ...string) int {
		l := &netlink.Veth{LinkAttrs: netlink.LinkAttrs{Name: name}, PeerName: name + "peer"}
		if err := netlink.LinkAdd(l); err != nil {
			t.Fatal(err)
		}
		for _, s := range addrs {
			a, err := netlink.ParseAddr(s)
			if err != nil {
				t.Fatal(err)
			}
			a.Flags = unix.IFA_F_NODAD
			if err := netlink.AddrAdd(l, a); err != nil {
				t.Fatal(err)
			}
		}
		if err := netlink.LinkSetUp(l); err != nil {
			t.Fatal(err)
		}
		return l.Attrs().Index
	}
	route := func(r netlink.Route, dst string) {
		_, r.Dst, _ = net.ParseCIDR(dst)
		if err := netlink.RouteAdd(&r); err != nil {
			t.Fatal(err)
		}
	}
	want := func(when, address string) {
		t.Helper()
		if a, err := DefaultAddress(); err != nil || a.String() != address {
			t.Errorf("%s: %v, %v, want %s", when, a, err, address)
		}
	}
	refuse := func(when string, listed ...string) {
		t.Helper()
		a, err := DefaultAddress()
		if err == nil {
			t.Errorf("%s: %v was chosen", when, a)
			return
		}
		for _, l := range listed {
			if !strings.Contains(err.Error(), l) {
				t.Errorf("%s: error %q does not list %s", when, err, l)
			}
		}
	}
	eth0 := link("eth0", "10.9.0.1/24")
	want("no route, one address", "10.9.0.1")
	eth1 := link("eth1", "10.8.0.1/24", "fd00:8::1/64")
	refuse("no route, several addresses", "10.9.0.1", "10.8.0.1", "fd00:8::1")
	route(netlink.Route{LinkIndex: eth1}, "::/0")
	want("an IPv6 route alone", "fd00:8::1")
	route(netlink.Route{LinkIndex: eth1, Gw: net.ParseIP("10.8.0.254"), Priority: 200}, "0.0.0.0/0")
	want("an IPv4 route", "10.8.0.1")
	route(netlink.Route{LinkIndex: eth0, Gw: net.ParseIP("10.9.0.254"), Priority: 100}, "0.0.0.0/0")
	want("a better route", "10.9.0.1")
	eth2 := link("eth2", "10.7.0.1/24", "10.7.0.2/24")
	route(netlink.Route{LinkIndex: eth2, Gw: net.ParseIP("10.7.0.254"), Priority: 50}, "0.0.0.0/0")
	want("several addresses on the best route's interface: the kernel speaks from one", "10.7.0.1")
	route(netlink.Route{LinkIndex: eth2, Gw: net.ParseIP("10.7.0.254"), Src: net.ParseIP("10.7.0.2"), Priority: 10}, "0.0.0.0/0")
	want("a route that names its source", "10.7.0.2")

	for address, want := range map[string]bool{
		"10.7.0.2": true, "::ffff:10.7.0.2": true, "fd00:8::1": true, "10.7.0.3": false, "fd00:8::2": false,
	} {
		if got, err := HasAddress(netip.MustParseAddr(address)); got != want || err != nil {
			t.Errorf("HasAddress(%s): %v, %v", address, got, err)
		}
	}
}

func TestDiskFree(t *testing.T) {
	dir := t.TempDir()
	if err := unix.Mount("none", dir, "tmpfs", 0, "size=8m"); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := unix.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	}()
	if err := os.WriteFile(filepath.Join(dir, "file"), make([]byte, 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{dir, filepath.Join(dir, "not", "there", "yet")} {
		free, total, err := DiskFree(path)
		if err != nil || total != 8<<20 || free != 7<<20 {
			t.Errorf("%s: %d of %d, %v", path, free, total, err)
		}
	}
	if _, _, err := DiskFree(filepath.Join(dir, "file", "below")); err == nil {
		t.Error("no error for a path below a file")
	}
}

func TestLookupUser(t *testing.T) {
	uid, gid, groups, err := LookupUser("postgres")
	if err != nil {
		t.Fatal(err)
	}
	id := func(flag string) []string {
		out, err := exec.Command("id", flag, "postgres").Output()
		if err != nil {
			t.Fatal(err)
		}
		fields := strings.Fields(string(out))
		slices.Sort(fields)
		return fields
	}
	var got []string
	for _, g := range groups {
		got = append(got, fmt.Sprint(g))
	}
	slices.Sort(got)
	if d := cmp.Diff([][]string{id("-u"), id("-g"), id("-G")}, [][]string{{fmt.Sprint(uid)}, {fmt.Sprint(gid)}, got}); d != "" {
		t.Errorf("-id +LookupUser:\n%s", d)
	}
	if _, _, _, err := LookupUser("no-such-user"); err == nil || !strings.Contains(err.Error(), `user "no-such-user" does not exist`) {
		t.Errorf("unknown user: %v", err)
	}
}

// Groups may come from a directory service, which may be unreachable.
func TestLookupUserThroughNSS(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"getent": "echo 'postgres:x:70001:70002:PostgreSQL:/var/lib/postgresql:/bin/bash'",
		"id":     "echo 70002 90009 80008",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text+"\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir)
	uid, gid, groups, err := LookupUser("postgres")
	if err != nil || uid != 70001 || gid != 70002 || !slices.Equal(groups, []uint32{70002, 80008, 90009}) {
		t.Errorf("%d %d %d, %v", uid, gid, groups, err)
	}
	t.Setenv("PATH", t.TempDir())
	if uid, _, groups, err := LookupUser("postgres"); err != nil || uid == 70001 || len(groups) == 0 {
		t.Errorf("from /etc: %d %d, %v", uid, groups, err)
	}
}

func TestMachine(t *testing.T) {
	meminfo, err := os.ReadFile("/proc/meminfo")
	if err != nil {
		t.Fatal(err)
	}
	kib, err := strconv.ParseUint(strings.Fields(string(meminfo))[1], 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	if m := Memory(); m == 0 || m > kib<<10 {
		t.Errorf("Memory: %d of %d", m, kib<<10)
	}
	if n := CPUs(); n < 1 {
		t.Errorf("CPUs: %d", n)
	}
	if !IsRoot() {
		t.Error("the tests run as root, but IsRoot says no")
	}
}

func TestPostgresBinDirs(t *testing.T) {
	installed, err := PostgresBinDirs()
	if err != nil || len(installed) == 0 {
		t.Fatalf("%v, %v", installed, err)
	}
	out, err := exec.Command(filepath.Join(installed[0].BinDir, "postgres"), "--version").Output()
	if err != nil || !strings.Contains(string(out), fmt.Sprintf(" %d.", installed[0].Major)) {
		t.Errorf("%+v says %s, %v", installed[0], out, err)
	}
	usr := t.TempDir()
	for _, path := range []string{
		"lib/postgresql/9.6/bin/postgres", "lib/postgresql/9/bin/postgres", "lib/postgresql/15/bin/postgres", "pgsql-17/bin/postgres",
		"lib/postgresql/18/bin/psql", // client only
	} {
		path = filepath.Join(usr, path)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, nil, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	want := []PG{{17, usr + "/pgsql-17/bin"}, {15, usr + "/lib/postgresql/15/bin"}, {9, usr + "/lib/postgresql/9/bin"}}
	got, err := postgresBinDirs(usr)
	if d := cmp.Diff(want, got); d != "" || err != nil {
		t.Errorf("%v\n%s", err, d)
	}
}
