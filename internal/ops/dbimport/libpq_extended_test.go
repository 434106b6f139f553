//go:build full && extended

package dbimport

import (
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/externalca"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// Go verifies a server with its issuing CA alone, but pg_dump does not.
func TestCheckNeedsRootCA(t *testing.T) {
	p := startPair(t)
	root := externalca.Cert{}.CA(t, "root")
	issuer := root.CA(t, "issuer")
	leaf := issuer.Server(t, 0, func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.IPv4(127, 0, 0, 1)} })
	for name, text := range map[string]string{"server.crt": leaf.PEM + issuer.PEM, "server.key": leaf.KeyPEM} {
		path := filepath.Join(p.from.Dir, "data", name) // the server's user must own it
		must.Succeed(t, p.from.Command(t.Context(), "/usr/bin/install", "-m600", "/dev/null", path).Run())
		p.from.WriteConfig(t, name, text)
	}
	p.from.SQL(t, "postgres", "ALTER SYSTEM SET ssl = on", "SELECT pg_reload_conf()")
	wait.Until(t, "TLS", func() bool { return p.from.SQL(t, "postgres", "SHOW ssl") == "on" })
	file := filepath.Join(p.to.Dir, "ca.pem")
	p.req.Source = strings.Replace(p.req.Source, "sslmode=disable", "sslmode=verify-full&sslrootcert="+file, 1)

	for ca, refused := range map[string]bool{issuer.PEM: true, root.PEM: false} {
		must.Succeed(t, os.WriteFile(file, []byte(ca), 0o644))
		found, err := call(t.Context(), p, (*job).checkRequest, p.req)
		expect(t, err)
		if strings.Contains(fmt.Sprint(found.Obstacles), "self-signed root CA") != refused {
			t.Errorf("want a refusal: %t; got the obstacles %q", refused, found.Obstacles)
		}
	}
}
