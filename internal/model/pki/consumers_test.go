//go:build integration || full

package pki

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"pgha/tests/kit/wait"
)

// These tests pass a bundle, as both certificate and key file, to the programs that use it in production.

// leafWithoutKeyIDs returns a leaf signed by ca that strict verifiers reject. It proves that the strict checks below can fail.
func leafWithoutKeyIDs(t *testing.T, ca *CA) Bundle {
	t.Helper()
	b := issue(t, ca, specFor(ca.ClusterID(), "n1", RoleNode), time.Now())
	tmpl := *b.Leaf
	tmpl.SubjectKeyId, tmpl.AuthorityKeyId = nil, nil
	parent := *ca.cert
	parent.SubjectKeyId = nil
	der, err := x509.CreateCertificate(rand.Reader, &tmpl, &parent, b.Leaf.PublicKey, ca.key)
	if err != nil {
		t.Fatal(err)
	}
	b.CertPEM = pem.EncodeToMemory(&pem.Block{Type: pemCertificate, Bytes: der})
	return b
}

func TestOpenSSLVerifiesStrictly(t *testing.T) {
	ca := newCA(t, clusterA, time.Now())
	d := newDir(t, ca, nil, RoleNode, RolePostgres, RoleHAProxy, RolePatroni, RoleAdmin)
	verify := func(leaf, purpose string) (string, error) {
		return run(t, "openssl", "verify", "-x509_strict", "-purpose", purpose, "-CAfile", d.CAPath(), leaf)
	}
	if out, err := run(t, "openssl", "verify", "-x509_strict", "-check_ss_sig", "-CAfile", d.CAPath(), d.CAPath()); err != nil {
		t.Errorf("the CA itself: %v\n%s", err, out)
	}
	for _, r := range []Role{RoleNode, RolePostgres, RoleHAProxy, RolePatroni, RoleAdmin} {
		b, err := d.Bundle(r)
		if err != nil {
			t.Fatal(err)
		}
		leaf := filepath.Join(t.TempDir(), "leaf.pem")
		if err := os.WriteFile(leaf, b.CertPEM, 0o600); err != nil {
			t.Fatal(err)
		}
		for _, purpose := range []string{"sslserver", "sslclient"} {
			if out, err := verify(leaf, purpose); err != nil {
				t.Errorf("%s as %s: %v\n%s", r, purpose, err, out)
			}
		}
	}
	bare := filepath.Join(t.TempDir(), "bare.pem")
	if err := os.WriteFile(bare, leafWithoutKeyIDs(t, ca).CertPEM, 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := verify(bare, "sslserver"); err == nil {
		t.Errorf("a leaf without key identifiers passed: the check is not strict\n%s", out)
	}
}

func TestOpenSSLAcceptsBundle(t *testing.T) {
	d := newDir(t, newCA(t, clusterA, time.Now()), nil, RoleNode, RolePatroni)
	node, client := d.BundlePath(RoleNode), d.BundlePath(RolePatroni)
	// As a server, asking for a client certificate. -www answers an HTTP request.
	out := startProcess(t, exec.Command("openssl", "s_server", "-accept", "127.0.0.1:0", "-www", "-cert", node, "-key", node,
		"-CAfile", d.CAPath(), "-Verify", "1", "-verify_return_error", "-x509_strict"))
	addr := waitForListenAddr(t, out, regexp.MustCompile(`(?m)^ACCEPT (127\.0\.0\.1:\d+)`))
	conn, err := tls.Dial("tcp", addr, newReloader(t, d, RolePatroni).ClientConfig(nil))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(testTimeout))
	fmt.Fprint(conn, "GET / HTTP/1.0\r\n\r\n")
	buf := make([]byte, 15)
	if n, err := conn.Read(buf); err != nil || !strings.HasPrefix(string(buf[:n]), "HTTP/1.0 200") {
		t.Errorf("s_server answered %q, %v", buf[:n], err)
	}
	// As a client of our server.
	addr = serve(t, newReloader(t, d, RoleNode).ServerConfig(tls.RequireAndVerifyClientCert), nil)
	args := []string{"s_client", "-connect", addr, "-CAfile", d.CAPath(), "-verify_return_error", "-x509_strict",
		"-verify_hostname", serverName, "-ign_eof"}
	if got := mustRun(t, "openssl", append(args, "-cert", client, "-key", client)...); !strings.Contains(got, "\nok\n") {
		t.Errorf("s_client with the bundle was not served:\n%s", got)
	}
	if got, _ := run(t, "openssl", args...); strings.Contains(got, "\nok\n") {
		t.Errorf("s_client without a certificate was served:\n%s", got)
	}
}

// waitForListenAddr waits for a process to print its listen address.
func waitForListenAddr(t *testing.T, out *processOutput, re *regexp.Regexp) (addr string) {
	t.Helper()
	wait.Until(t, "the listening address", func() bool {
		if m := re.FindStringSubmatch(out.String()); m != nil {
			addr = m[1]
		}
		return addr != "" || hasExited(out)
	})
	if addr == "" {
		t.Fatalf("process ended:\n%s", out)
	}
	return addr
}

func hasExited(out *processOutput) bool {
	select {
	case <-out.exited:
		return true
	default:
		return false
	}
}

// The distribution's interpreter also runs Patroni. Python 3.13 and later set VERIFY_X509_STRICT by default; these scripts always set it.
const (
	python = "/usr/bin/python3"

	pythonClient = `
import socket, ssl, sys
host, port, name, ca, bundle = sys.argv[1:]
c = ssl.create_default_context(cafile=ca)
c.verify_flags |= ssl.VERIFY_X509_STRICT
c.load_cert_chain(bundle)
with socket.create_connection((host, int(port))) as s, c.wrap_socket(s, server_hostname=name) as t:
    print(t.recv(3).decode(), t.getpeercert()["subjectAltName"])
`
	pythonServer = `
import socket, ssl, sys
ca, bundle = sys.argv[1:]
c = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=ca)
c.verify_flags |= ssl.VERIFY_X509_STRICT
c.verify_mode = ssl.CERT_REQUIRED
c.load_cert_chain(certfile=bundle, keyfile=bundle)
with socket.create_server(("127.0.0.1", 0)) as l:
    print("listening 127.0.0.1:%d" % l.getsockname()[1], flush=True)
    while True:
        s, _ = l.accept()
        try:
            with c.wrap_socket(s, server_side=True) as t:
                t.sendall(b"ok\n")
        except OSError as e:
            print("refused:", e, flush=True)
`
)

func TestPythonAcceptsBundleInStrictMode(t *testing.T) {
	ca := newCA(t, clusterA, time.Now())
	d := newDir(t, ca, nil, RoleNode, RolePatroni)
	bundle := d.BundlePath(RolePatroni)

	addr := serve(t, newReloader(t, d, RoleNode).ServerConfig(tls.RequireAndVerifyClientCert), nil)
	connect := func(addr, name string) (string, error) {
		host, port, err := net.SplitHostPort(addr)
		if err != nil {
			t.Fatal(err)
		}
		return run(t, python, "-c", pythonClient, host, port, name, d.CAPath(), bundle)
	}
	for _, name := range []string{serverName, "127.0.0.1"} {
		out, err := connect(addr, name)
		if id := (Identity{clusterA, "n1", RoleNode}).String(); err != nil || !strings.HasPrefix(out, "ok") || !strings.Contains(out, id) {
			t.Errorf("client for %s: %v\n%s", name, err, out)
		}
	}
	if out, err := connect(addr, "other.example.test"); err == nil || !strings.Contains(out, "Hostname mismatch") {
		t.Errorf("client for a wrong name: %v\n%s", err, out)
	}
	bare := serve(t, &tls.Config{Certificates: []tls.Certificate{keyPair(t, leafWithoutKeyIDs(t, ca))}}, nil)
	if out, err := connect(bare, serverName); err == nil || !strings.Contains(out, "Missing Authority Key Identifier") {
		t.Errorf("a leaf without key identifiers passed: the check is not strict: %v\n%s", err, out)
	}

	out := startProcess(t, exec.Command(python, "-c", pythonServer, d.CAPath(), bundle))
	addr = waitForListenAddr(t, out, regexp.MustCompile(`(?m)^listening (\S+)`))
	if _, err := handshake(addr, newReloader(t, d, RoleNode).ClientConfig(nil)); err != nil {
		t.Errorf("python as server: %v", err)
	}
	foreignCert := keyPair(t, issue(t, newCA(t, clusterB, time.Now()), specFor(clusterB, "n1", RoleNode), time.Now()))
	if _, err := handshake(addr, &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{foreignCert}}); err == nil {
		t.Error("python as server let another cluster's certificate in")
	}
}

const haproxyConfig = `
global
    user haproxy
    group haproxy
    default-path origin %[1]s
defaults
    mode http
    timeout client 30s
    timeout server 30s
    timeout connect 30s
frontend f
    bind unix@%[1]s/f.sock mode 666 ssl crt %[2]s ca-file %[3]s verify required
    http-request return status 200 content-type text/plain lf-string "%%[ssl_c_s_dn(cn)]"
backend b
    server s 127.0.0.1:1 ssl verify required ca-file %[3]s crt %[2]s verifyhost n1
`

func TestHAProxyAcceptsBundle(t *testing.T) {
	ca := newCA(t, clusterA, time.Now())
	uid, gid := lookupUserIDs(t, "haproxy")
	d := newDir(t, ca, map[Role]Owner{RoleHAProxy: {uid, gid}}, RoleHAProxy, RoleAdmin)
	dir := traversableTempDir(t)
	cfg := filepath.Join(dir, "haproxy.cfg")
	text := fmt.Sprintf(haproxyConfig, dir, d.BundlePath(RoleHAProxy), d.CAPath())
	if err := os.WriteFile(cfg, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
	if out := mustRun(t, "haproxy", "-c", "-f", cfg); strings.Contains(out, "WARNING") || strings.Contains(out, "ALERT") {
		t.Errorf("haproxy -c:\n%s", out)
	}

	out := startProcess(t, exec.Command("haproxy", "-db", "-f", cfg))
	sock := filepath.Join(dir, "f.sock")
	var conn net.Conn
	wait.Until(t, "haproxy's socket", func() bool {
		var err error
		conn, err = net.Dial("unix", sock)
		return err == nil || hasExited(out)
	})
	if conn == nil {
		t.Fatalf("haproxy ended:\n%s", out)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(testTimeout))
	c := tls.Client(conn, withServerName(newReloader(t, d, RoleAdmin).ClientConfig(nil), serverName))
	fmt.Fprint(c, "GET / HTTP/1.0\r\n\r\n")
	buf := make([]byte, 4096)
	n, err := c.Read(buf)
	if got := string(buf[:n]); err != nil || !strings.Contains(got, " 200 OK") || !strings.HasSuffix(got, "\r\n\r\nn1") {
		t.Errorf("haproxy answered %q, %v", got, err)
	}
}

// run returns the combined output of a command.
func run(t *testing.T, name string, args ...string) (string, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Env = append(os.Environ(), "LC_ALL=C") // messages are compared
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func mustRun(t *testing.T, name string, args ...string) string {
	t.Helper()
	out, err := run(t, name, args...)
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", name, args, err, out)
	}
	return out
}

// startProcess runs cmd until the test finishes and collects its output.
func startProcess(t *testing.T, cmd *exec.Cmd) *processOutput {
	t.Helper()
	out := &processOutput{exited: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(out.exited)
		_ = cmd.Wait() // most are killed
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Kill() // fails if it has already exited
		<-out.exited
		if t.Failed() {
			t.Logf("%s:\n%s", cmd.Path, out)
		}
	})
	return out
}

type processOutput struct {
	mu     sync.Mutex
	buf    bytes.Buffer
	exited chan struct{}
}

func (o *processOutput) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(p)
}

func (o *processOutput) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.String()
}
