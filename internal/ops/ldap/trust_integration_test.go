//go:build integration || full

package ldap

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/externalca"
	"pgha/tests/kit/must"
)

// connectScript prints the result of a connection by the library of its first argument: 0 if it accepts the server.
const connectScript = `import ctypes, sys
library, session = ctypes.CDLL(sys.argv[1]), ctypes.c_void_p()
assert library.ldap_initialize(ctypes.byref(session), sys.argv[2].encode()) == 0
print(library.ldap_connect(session))`

// TestVerdictsMatchLibrary shows each chain to verifyServer and to the libldap of the installed PostgreSQL.
func TestVerdictsMatchLibrary(t *testing.T) {
	programs, err := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if err != nil || len(programs) == 0 {
		t.Fatalf("PostgreSQL is not installed (%v): run make deps", err)
	}
	postgres := programs[len(programs)-1]
	onLoopback := func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 1)} }
	root := externalca.Cert{}.CA(t, "root")
	issuer := root.CA(t, "issuer")
	leaf, short := issuer.Server(t, 0, onLoopback), issuer.Server(t, 1024, onLoopback)
	selfSigned := externalca.Cert{}.Server(t, 0, onLoopback)
	nameless := root.Server(t, 0, func(c *x509.Certificate) { c.Subject.CommonName, c.DNSNames = "127.0.0.1", nil })
	for name, tc := range map[string]struct {
		server                 externalca.Cert
		alsoSent, file, advice string // without advice, each library accepts the server
	}{
		"root":                  {leaf, issuer.PEM, root.PEM, ""},
		"both CAs in the file":  {leaf, "", issuer.PEM + root.PEM, ""},
		"self-signed server":    {selfSigned, "", selfSigned.PEM, ""},
		"issuer":                {leaf, issuer.PEM, issuer.PEM, `issued by "CN=root"`},
		"issuer, and root sent": {leaf, issuer.PEM + root.PEM, issuer.PEM, `issued by "CN=root"`},
		"issuer missing":        {leaf, "", root.PEM, "unknown authority"},
		"short key":             {short, issuer.PEM, root.PEM, "1024 bits"},
		"no alternative names":  {nameless, "", root.PEM, "give the server a new one"},
	} {
		t.Run(name, func(t *testing.T) {
			sent := tc.server.PEM + tc.alsoSent
			accepted := libraryAccepts(t, linkedLibrary(postgres, "libldap"), serveTLS(t, sent, tc.server.KeyPEM), tc.file)
			err := verifyServer(parseCertificates([]byte(sent)), "127.0.0.1", []byte(tc.file), postgres)
			if accepted != (err == nil) {
				t.Fatalf("libldap accepts the server: %t; pgha says: %v", accepted, err)
			}
			if err != nil && (tc.advice == "" || !strings.Contains(err.Error(), tc.advice)) {
				t.Errorf("got %v, want %q", err, tc.advice)
			}
		})
	}
}

func libraryAccepts(t *testing.T, library, addr, caFile string) bool {
	t.Helper()
	dir := t.TempDir()
	conf := filepath.Join(t.TempDir(), "ldap.conf")
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "ca.pem"), []byte(caFile), 0o600))
	must.Succeed(t, os.WriteFile(conf, fmt.Appendf(nil, libraryConf, dir), 0o600))
	cmd := exec.CommandContext(t.Context(), "/usr/bin/python3", "-c", connectScript, library, "ldaps://"+addr)
	cmd.Env = []string{"LDAPCONF=" + conf, "LDAPNETWORK_TIMEOUT=60"}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("connect with %q: %v: %s", library, err, out)
	}
	return string(out) == "0\n"
}

// serveTLS accepts one connection, and returns its address.
func serveTLS(t *testing.T, chain, key string) string {
	t.Helper()
	cert, err := tls.X509KeyPair([]byte(chain), []byte(key))
	must.Succeed(t, err)
	listener, err := tls.Listen("tcp", "127.0.0.1:0", &tls.Config{Certificates: []tls.Certificate{cert}})
	must.Succeed(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		if conn, err := listener.Accept(); err == nil {
			_, _ = io.Copy(io.Discard, conn) // the client reports the result
			_ = conn.Close()
		}
	}()
	return listener.Addr().String()
}
