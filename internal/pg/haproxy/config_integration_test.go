//go:build integration || full

package haproxy

import (
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/testpki"
)

// TestValidate checks every profile with a real HAProxy, for IPv4 and IPv6.
func TestValidate(t *testing.T) {
	dir := t.TempDir()
	ca := testpki.NewDir(t, dir)
	bin, err := exec.LookPath("haproxy")
	must.Succeed(t, err)
	c := sampleConfig()
	c.CAFile, c.Bundle, c.StatsBundle = ca.File, ca.WriteBundle(t, "haproxy.pem", "patroni", 0, 0, "haproxy", "127.0.0.1"), ""
	c.SocketPath, c.Pooler = filepath.Join(dir, "sock"), 5443
	file := filepath.Join(dir, "haproxy.cfg")
	must.Succeed(t, os.WriteFile(c.withDefaults().StateFile, []byte("1\n"), 0o644))
	for _, profile := range []string{"", ProfileFast, ProfileSteady, ProfileWide} {
		for _, addr := range []string{"10.0.0.1", "fd00::1"} {
			c.Profile, c.Servers[1].Addr = profile, netip.MustParseAddr(addr)
			c.Pooled, c.IPv6 = !c.Pooled, c.Pooled
			data, err := Render(c)
			must.Succeed(t, err)
			must.Succeed(t, os.WriteFile(file, data, 0o600))
			must.Succeed(t, Validate(t.Context(), bin, file))
			// There must be no warnings either.
			if out, err := exec.Command(bin, "-c", "-dW", "-f", file).CombinedOutput(); err != nil {
				t.Errorf("profile %q, %s: %s", profile, addr, out)
			}
		}
	}
	data, err := os.ReadFile(file)
	must.Succeed(t, err)
	for name, tc := range map[string]struct{ old, new, want string }{
		"unknown keyword":      {"balance leastconn", "balancing leastconn", "'balancing'"},
		"no such certificate":  {c.Bundle, dir + "/none.pem", "none.pem"},
		"no such backend":      {"default_backend be_rw", "default_backend be_none", "be_none"},
		"certificate unusable": {c.Bundle, ca.File, "ca.pem"},
	} {
		t.Run(name, func(t *testing.T) {
			must.Succeed(t, os.WriteFile(file, []byte(strings.ReplaceAll(string(data), tc.old, tc.new)), 0o600))
			if err := Validate(t.Context(), bin, file); err == nil || !strings.Contains(err.Error(), tc.want) {
				t.Errorf("error %v, want one with %q", err, tc.want)
			}
		})
	}
	if err := Validate(t.Context(), "/nonexistent/haproxy", file); err == nil {
		t.Error("a missing program validates")
	}
}

func TestSHA512CryptMatchesOpenSSL(t *testing.T) {
	long := strings.Repeat("0123456789abcdef", 9)
	for _, password := range []string{"x", long[:63], long[:64], long[:65], long[:127], long[:128], long} {
		cmd := exec.Command("openssl", "passwd", "-6", "-salt", "s.lt/", "-stdin")
		cmd.Stdin = strings.NewReader(password)
		out, err := cmd.Output()
		must.Succeed(t, err)
		if got, want := sha512Crypt(password, "s.lt/"), strings.TrimSpace(string(out)); got != want {
			t.Errorf("%d characters:\n got %s\nwant %s", len(password), got, want)
		}
	}
}
