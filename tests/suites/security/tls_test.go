//go:build full

package security

import (
	"context"
	"encoding/xml"
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
)

// sslscanResult is sslscan's XML output for one port.
type sslscanResult struct {
	Tests []struct {
		Protocols []struct {
			Type    string `xml:"type,attr"`
			Version string `xml:"version,attr"`
			Enabled int    `xml:"enabled,attr"`
		} `xml:"protocol"`
		Renegotiation struct {
			Supported int `xml:"supported,attr"`
			Secure    int `xml:"secure,attr"`
		} `xml:"renegotiation"`
		Compression struct {
			Supported int `xml:"supported,attr"`
		} `xml:"compression"`
		Heartbleed []struct {
			Vulnerable int `xml:"vulnerable,attr"`
		} `xml:"heartbleed"`
		Ciphers []struct {
			Version string `xml:"sslversion,attr"`
			Name    string `xml:"cipher,attr"`
			Bits    int    `xml:"bits,attr"`
			Curve   string `xml:"curve,attr"`
		} `xml:"cipher"`
		Groups []struct {
			Bits int    `xml:"bits,attr"`
			Name string `xml:"name,attr"`
		} `xml:"group"`
		Certificates []struct {
			Signature string `xml:"signature-algorithm"`
			Key       struct {
				Type string `xml:"type,attr"`
				Bits int    `xml:"bits,attr"` // security strength, not key length
			} `xml:"pk"`
			SelfSigned bool `xml:"self-signed"`
			Expired    bool `xml:"expired"`
		} `xml:"certificates>certificate"`
	} `xml:"ssltest"`
}

// Suites with forward secrecy and authenticated encryption.
var (
	modernTLS13Suites = regexp.MustCompile(`^TLS_(AES_(128|256)_GCM|CHACHA20_POLY1305)_SHA(256|384)$`)
	modernTLS12Suites = regexp.MustCompile(`^ECDHE-ECDSA-(AES(128|256)-GCM-SHA(256|384)|CHACHA20-POLY1305)$`)
)

// TestTLS runs sslscan against every TLS port.
func TestTLS(t *testing.T) {
	c := clustertest.Shared(t, bin)
	const pkiDir = "/var/lib/pgha/pki/"
	type port struct {
		host       string // source of the scan; "" for the client network
		target     string
		allowTLS12 bool // for third-party clients
		args       []string
	}
	certFlags := func(role string) []string {
		return []string{"--pk=" + pkiDir + role + ".pem", "--certs=" + pkiDir + role + ".pem"}
	}
	ports := []port{
		{"n2", c.Addr("n1") + ":8008", true, certFlags("haproxy")}, // Python's minimum version cannot be raised
		{"n2", c.Addr("n1") + ":2380", false, certFlags("node")}, {"n2", c.Addr("witness") + ":2380", false, certFlags("node")},
		{"n1", "127.0.0.1:2379", false, certFlags("node")},
		{"", c.Addr("n1") + ":8432", false, nil}, {"", c.Addr("witness") + ":8432", false, nil},
		{"", c.Addr("n1") + ":8404", true, nil},
		{"", c.Addr("n1") + ":5432", true, []string{"--starttls-psql"}}, {"", c.Addr("n1") + ":5433", true, []string{"--starttls-psql"}},
		{"n2", c.Addr("n1") + ":5442", true, []string{"--starttls-psql"}},
	}
	names := strings.NewReplacer(c.Addr("n1")+":", "n1 ", c.Addr("witness")+":", "witness ", "127.0.0.1:", "loopback ")
	for _, p := range ports {
		t.Run(names.Replace(p.target), func(t *testing.T) {
			args := append(append([]string{"--no-colour", "--xml=-", "--timeout=20", "--connect-timeout=20"}, p.args...), p.target)
			ctx := clustertest.Within(t, clustertest.Timeout)
			cmd := c.Lab.Command(ctx, "/usr/bin/sslscan", args...)
			if p.host != "" {
				cmd = c.Host(p.host).Command(ctx, "/usr/bin/sslscan", args...)
			}
			s := runSSLScan(t, cmd)
			checkTLS(t, s, p.allowTLS12)
		})
	}
	// Positive control: sslscan must detect a deliberately weak server.
	t.Run("a bad server", func(t *testing.T) {
		addr := startWeakTLSServer(t, c)
		s := runSSLScan(t, c.Lab.Command(clustertest.Within(t, clustertest.Timeout), "/usr/bin/sslscan", "--no-colour", "--xml=-", addr))
		weaknesses := findTLSWeaknesses(s, true)
		for _, want := range []string{"TLS 1.2 with ECDHE-ECDSA-AES128-SHA", "certificate: "} {
			if !slices.ContainsFunc(weaknesses, func(w string) bool { return strings.HasPrefix(w, want) }) {
				t.Errorf("of a server with the fault %q these are found: %q", want, weaknesses)
			}
		}
	})
	c.AwaitHealthy(t)
}

func runSSLScan(t *testing.T, cmd *exec.Cmd) sslscanResult {
	t.Helper()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("run sslscan: %v: %s", err, out)
	}
	var s sslscanResult
	if err := xml.Unmarshal(out, &s); err != nil {
		t.Fatalf("read sslscan: %v: %s", err, out)
	}
	if len(s.Tests) != 1 || len(s.Tests[0].Protocols) < 6 || len(s.Tests[0].Ciphers) == 0 || len(s.Tests[0].Certificates) == 0 {
		t.Fatalf("sslscan has not looked at everything: %s", out)
	}
	return s
}

func checkTLS(t *testing.T, s sslscanResult, allowTLS12 bool) {
	t.Helper()
	for _, w := range findTLSWeaknesses(s, allowTLS12) {
		t.Error(w)
	}
	for _, p := range s.Tests[0].Protocols {
		if p.Type == "tls" && p.Version == "1.3" && p.Enabled == 0 {
			t.Error("there is no TLS 1.3")
		}
	}
}

// findTLSWeaknesses lists the problems in a scan. allowTLS12 permits TLS 1.2 with modern suites.
func findTLSWeaknesses(s sslscanResult, allowTLS12 bool) (weaknesses []string) {
	add := func(format string, args ...any) { weaknesses = append(weaknesses, fmt.Sprintf(format, args...)) }
	r := s.Tests[0]
	for _, p := range r.Protocols {
		if p.Enabled != 0 && !(p.Type == "tls" && (p.Version == "1.3" || p.Version == "1.2" && allowTLS12)) {
			add("it speaks %s %s", p.Type, p.Version)
		}
	}
	for _, x := range r.Ciphers {
		switch {
		case x.Version == "TLSv1.3" && modernTLS13Suites.MatchString(x.Name),
			x.Version == "TLSv1.2" && allowTLS12 && modernTLS12Suites.MatchString(x.Name):
		case x.Version == "TLSv1.2":
			add("TLS 1.2 with %s", x.Name)
		default:
			add("%s with %s", x.Version, x.Name)
		}
		if x.Bits < 128 {
			add("%s has %d bits", x.Name, x.Bits)
		}
	}
	for _, g := range r.Groups {
		if g.Bits < 112 {
			add("the group %s has %d bits of strength", g.Name, g.Bits)
		}
	}
	if r.Compression.Supported != 0 {
		add("it compresses")
	}
	if r.Renegotiation.Supported != 0 && r.Renegotiation.Secure == 0 {
		add("it renegotiates insecurely")
	}
	for _, h := range r.Heartbleed {
		if h.Vulnerable != 0 {
			add("it bleeds")
		}
	}
	for _, crt := range r.Certificates {
		if crt.Signature != "ecdsa-with-SHA256" || crt.Key.Type != "EC" || crt.Key.Bits < 128 || crt.SelfSigned || crt.Expired {
			add("certificate: signed with %s, key %s of %d bits of strength, self-signed %t, expired %t",
				crt.Signature, crt.Key.Type, crt.Key.Bits, crt.SelfSigned, crt.Expired)
		}
	}
	return weaknesses
}

// startWeakTLSServer starts a server with legacy ciphers on the client network and returns its address.
func startWeakTLSServer(t *testing.T, c *clustertest.Cluster) string {
	t.Helper()
	dir := t.TempDir()
	const addr = "127.0.0.1:14433"
	run := func(cmd *exec.Cmd) {
		t.Helper()
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	run(exec.CommandContext(t.Context(), "openssl", "req", "-x509", "-newkey", "ec",
		"-pkeyopt", "ec_paramgen_curve:prime256v1", "-nodes", "-days", "1",
		"-subj", "/CN=localhost", "-keyout", dir+"/key.pem", "-out", dir+"/crt.pem"))
	ctx, cancel := context.WithCancel(t.Context())
	server := c.Lab.Command(ctx, "/usr/bin/openssl", "s_server", "-quiet", "-accept", addr,
		"-key", dir+"/key.pem", "-cert", dir+"/crt.pem", "-cipher", "ALL:@SECLEVEL=0")
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		_ = server.Wait() // it was killed
	})
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		conn, err := c.Lab.Dial(t.Context(), "tcp", addr)
		if err == nil {
			_ = conn.Close()
			return addr
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}
