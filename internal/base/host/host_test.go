package host

import (
	"net/netip"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestPortOwnerInvisible(t *testing.T) {
	// The socket is in no process's file table: its only descriptor is in flight in another socket.
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	if err := unix.Listen(fd, 1); err != nil {
		t.Fatal(err)
	}
	name, err := unix.Getsockname(fd)
	if err != nil {
		t.Fatal(err)
	}
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = unix.Close(pair[0]), unix.Close(pair[1]) }()
	if err := unix.Sendmsg(pair[0], []byte("x"), unix.UnixRights(fd), nil, 0); err != nil {
		t.Fatal(err)
	}
	if err := unix.Close(fd); err != nil {
		t.Fatal(err)
	}
	proc, pid, found, err := PortOwner(uint16(name.(*unix.SockaddrInet4).Port))
	if err != nil || !found || pid != 0 || proc != "an unknown process" {
		t.Errorf("%q, %d, %v, %v", proc, pid, found, err)
	}
}

func TestParseSocketAddr(t *testing.T) {
	for text, want := range map[string]string{
		"0100007F:0019": "127.0.0.1:25", "00000000:1538": "0.0.0.0:5432", "0100000A:0016": "10.0.0.1:22",
		"00000000000000000000000001000000:0019": "[::1]:25", "0000000000000000FFFF00000100007F:0019": "127.0.0.1:25",
	} {
		if got, ok := parseSocketAddr(text); !ok || got.String() != want {
			t.Errorf("%s: %s, %v, want %s", text, got, ok, want)
		}
	}
	for _, text := range []string{"", "0100007F", "0100007:0019", "01:0019", "0100007F:10019"} {
		if got, ok := parseSocketAddr(text); ok {
			t.Errorf("%q is taken for %s", text, got)
		}
	}
}

func TestChooseAddress(t *testing.T) {
	a := func(s string, link int) hostAddr { return hostAddr{netip.MustParseAddr(s), link, true} }
	unusable := func(h hostAddr) hostAddr { h.usable = false; return h }
	for name, tc := range map[string]struct {
		routes []defaultRoute
		addrs  []hostAddr
		want   string // "" for an error
	}{
		"two equal routes, one address each": {
			[]defaultRoute{{link: 1}, {link: 2}}, []hostAddr{a("10.0.0.1", 1), a("10.0.1.1", 2)}, ""},
		"two equal routes over one interface": {
			[]defaultRoute{{link: 1}, {link: 1}}, []hostAddr{a("10.0.0.1", 1), a("10.0.1.1", 2)}, "10.0.0.1"},
		"link-local is not counted": {
			[]defaultRoute{{link: 1, v6: true}}, []hostAddr{a("fd00::1", 1), unusable(a("fe80::1", 1))}, "fd00::1"},
		"interface without an address": {
			[]defaultRoute{{link: 1}}, []hostAddr{a("10.0.1.1", 2)}, ""},
		"IPv4 before IPv6, whatever the metric": {
			[]defaultRoute{{link: 1, v6: true}, {link: 1, metric: 900}}, []hostAddr{a("fd00::1", 1), a("10.0.0.1", 1)}, "10.0.0.1"},
	} {
		got, err := chooseAddress(tc.routes, tc.addrs)
		if tc.want == "" && err == nil || tc.want != "" && (err != nil || got.String() != tc.want) {
			t.Errorf("%s: %v, %v, want %q", name, got, err, tc.want)
		}
	}
}

func TestDirEmpty(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "file")
	for _, path := range []string{dir, filepath.Join(dir, "missing")} {
		if empty, err := DirEmpty(path); !empty || err != nil {
			t.Errorf("%s: %v, %v", path, empty, err)
		}
	}
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if empty, err := DirEmpty(dir); empty || err != nil {
		t.Errorf("with a file: %v, %v", empty, err)
	}
	if empty, err := DirEmpty(file); err == nil {
		t.Errorf("a file: %v", empty)
	}
}
