//go:build integration || full

package harden

import (
	"os"
	"strings"
	"testing"
)

// kernelHost returns a host with unhardened kernel parameters.
func kernelHost(t testing.TB) (*Host, *fakeRunner) {
	t.Helper()
	h, f := newTestHost(t)
	for _, path := range []string{
		"net/ipv4/ip_forward", "net/ipv4/conf/all/forwarding", "net/ipv4/conf/all/accept_redirects",
		"net/ipv4/conf/default/accept_redirects",
		"net/ipv4/conf/eth0/accept_redirects", "net/ipv4/conf/eth0.100/accept_redirects", "net/ipv4/conf/veth12/accept_redirects",
		"net/ipv6/conf/all/accept_ra", "net/ipv6/conf/default/accept_ra",
		"net/ipv4/conf/all/rp_filter", "net/ipv4/conf/default/rp_filter", "net/ipv4/tcp_syncookies", "kernel/yama/ptrace_scope",
	} {
		writeFile(t, h, "/proc/sys/"+path, "1\n", 0o644)
	}
	writeFile(t, h, "/proc/modules", "ext4 1 1 - Live 0\nsctp 1 0 - Live 0\n", 0o644)
	writeFile(t, h, "/proc/net/ipv6_route", "", 0o644)
	withRules(t, append(sysctlRules(), moduleRules()...)...)
	return h, f
}

func readTrimmed(t testing.TB, h *Host, path string) string {
	t.Helper()
	data, err := os.ReadFile(h.Path(path))
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(string(data))
}

func TestSysctlRules(t *testing.T) {
	h, _ := kernelHost(t)
	writeFile(t, h, "/proc/sys/net/ipv4/conf/default/rp_filter", "0\n", 0o644)
	writeFile(t, h, "/etc/sysctl.conf", "# mine\nnet.ipv4.ip_forward=1\nnet/ipv4/conf/all/accept_redirects = 1\nvm.swappiness = 1\n", 0o644)
	before := snapshot(t, h)
	r := statuses(mustApply(t, h, Options{Profile: Server}))
	for _, id := range []string{"sysctl-no-forwarding", "sysctl-no-accept-redirects", "sysctl-rp-filter",
		"sysctl-syncookies", "sysctl-no-router-advertisements"} {
		if r[id] != Applied {
			t.Errorf("%s is %s", id, r[id])
		}
	}
	if r["sysctl-aslr"] != Skipped {
		t.Errorf("a parameter that the kernel does not have is %s", r["sysctl-aslr"])
	}
	for path, want := range map[string]string{
		"/proc/sys/net/ipv4/ip_forward": "0", "/proc/sys/net/ipv4/conf/all/accept_redirects": "0",
		"/proc/sys/net/ipv4/conf/eth0/accept_redirects": "0", "/proc/sys/net/ipv4/conf/eth0.100/accept_redirects": "0",
		"/proc/sys/net/ipv4/conf/veth12/accept_redirects": "1", // container interface
		"/proc/sys/net/ipv4/conf/all/rp_filter":           "1", // strict mode is kept
		"/proc/sys/net/ipv4/conf/default/rp_filter":       "2",
		"/etc/sysctl.conf":                                "# mine\n# pgha harden: net.ipv4.ip_forward=1\n# pgha harden: net/ipv4/conf/all/accept_redirects = 1\nvm.swappiness = 1",
	} {
		assertEqual(t, path, want, readTrimmed(t, h, path))
	}
	if text := readTrimmed(t, h, sysctlFile); !strings.Contains(text, "\nnet.ipv4.ip_forward = 0\n") ||
		strings.Contains(text, "tcp_timestamps") {
		t.Errorf("%s:\n%s", sysctlFile, text)
	}
	for id, status := range statuses(mustApply(t, h, Options{Profile: Server})) {
		if status != OK && status != Skipped {
			t.Errorf("%s is %s after a second apply", id, status)
		}
	}
	// Simulate a boot that resets a value. Apply sets it again, and Revert still knows the original.
	writeFile(t, h, "/proc/sys/net/ipv4/ip_forward", "1\n", 0o644)
	writeFile(t, h, "/proc/sys/net/ipv4/tcp_syncookies", "0\n", 0o644)
	if drift, err := Drift(t.Context(), h); err != nil || len(drift) != 1 {
		t.Errorf("drift: %v, %v", drift, err) // tcp_syncookies was compliant, so it is not recorded
	}
	writeFile(t, h, "/proc/sys/net/ipv4/tcp_syncookies", "1\n", 0o644)
	mustApply(t, h, Options{Profile: Server})
	assertEqual(t, "after a boot and apply", "0", readTrimmed(t, h, "/proc/sys/net/ipv4/ip_forward"))
	if err := Revert(t.Context(), h, Options{}); err != nil {
		t.Fatal(err)
	}
	assertEqual(t, "tree after revert", before, snapshot(t, h))
}

func TestRulesSkipFeaturesInUse(t *testing.T) {
	for _, c := range []struct {
		name, path, text string
		rule             string
		reason           string
	}{
		{"docker forwards", "/usr/bin/dockerd", "", "sysctl-no-forwarding", "docker"},
		{"a VPN forwards", "/proc/sys/net/ipv4/conf/wg0/forwarding", "1", "sysctl-no-forwarding", "wireguard"},
		{"IPv6 from advertisements", "/proc/net/ipv6_route",
			"00000000000000000000000000000000 00 00000000000000000000000000000000 00 fe800000000000000000000000000001 00000400 00000001 00000000 00450003     eth0\n",
			"sysctl-no-router-advertisements", "eth0"},
		{"a file system in use", "/proc/modules", "hfsplus 1 1 - Live 0\n", "modules-filesystems", "hfsplus is in use"},
		{"a module with another spelling", "/proc/modules", "usb_storage 1 2 uas, Live 0\n",
			"modules-usb-storage", "usb_storage is in use"},
		{"docker's file system", "/proc/modules", "overlay 1 12 - Live 0\n", "modules-overlay", "overlay is in use"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, _ := kernelHost(t)
			if got := statuses(mustApply(t, h, Options{IDs: []string{c.rule}})); got[c.rule] != Applied {
				t.Fatalf("it is %s without", got[c.rule])
			}
			h, _ = kernelHost(t)
			writeFile(t, h, c.path, c.text, 0o644)
			r := mustApply(t, h, Options{IDs: []string{c.rule}}).Results[0]
			if r.Status != Skipped || !strings.Contains(r.Note, c.reason) {
				t.Errorf("%+v", r)
			}
		})
	}
}
