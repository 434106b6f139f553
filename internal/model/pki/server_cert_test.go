package pki

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/rand/v2"
	"net"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/externalca"
)

func withNames(commonName string, names ...string) func(*x509.Certificate) {
	return func(c *x509.Certificate) { c.Subject, c.DNSNames = pkix.Name{CommonName: commonName}, names }
}

func TestParseServerCert(t *testing.T) {
	root := externalca.Cert{}.CA(t, "root")
	ca := root.CA(t, "issuer")
	leaf := ca.Server(t, 2048)
	parts, random := []string{leaf.PEM, leaf.PEM, leaf.KeyPEM, ca.PEM, root.PEM, root.CA(t, "unrelated").PEM}, rand.New(rand.NewPCG(1, 2))
	for range 20 {
		random.Shuffle(len(parts), func(i, j int) { parts[i], parts[j] = parts[j], parts[i] })
		chain, key, err := ParseServerCert([]byte(strings.Join(parts, "")), time.Now())
		if err != nil || string(chain.PEM()) != leaf.PEM+ca.PEM+root.PEM || string(key) != leaf.KeyPEM {
			t.Fatalf("shuffled files: %d certificates, %v", len(chain), err)
		}
		whole := leaf.KeyPEM + leaf.PEM + ca.PEM
		if _, _, err := ParseServerCert([]byte(whole[:random.IntN(len(whole)-2)]), time.Now()); err == nil {
			t.Fatal("a truncated file was accepted")
		}
	}
	files := func(c externalca.Cert) string { return c.PEM + ca.PEM + c.KeyPEM }
	changed := func(change func(*x509.Certificate)) string { return files(ca.Server(t, 0, change)) }
	for want, text := range map[string]string{
		"does not match": leaf.PEM + ca.PEM + ca.Server(t, 0).KeyPEM,
		"is encrypted":   strings.ReplaceAll(files(leaf), "PRIVATE", "ENCRYPTED PRIVATE"),
		"exactly one":    leaf.PEM + ca.PEM,
		"chain file":     leaf.PEM + leaf.KeyPEM + root.PEM,
		"self-signed":    files(externalca.Cert{}.Server(t, 0)),
		"2048 bits":      files(ca.Server(t, 1024)),
		"only until":     changed(func(c *x509.Certificate) { c.NotAfter = time.Now() }),
		"not yet valid":  changed(func(c *x509.Certificate) { c.NotBefore = time.Now().Add(time.Hour) }),
		"key usage":      changed(func(c *x509.Certificate) { c.ExtKeyUsage[0] = x509.ExtKeyUsageClientAuth }),
		"no DNS name":    changed(withNames("db")),
		"subdomain":      changed(withNames("", "example.test", "*.example.test")),
	} {
		if _, _, err := ParseServerCert([]byte(text), time.Now()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestServerTrust(t *testing.T) {
	root, own := externalca.Cert{}.CA(t, "root"), externalca.Cert{}.CA(t, "pgha")
	ca, dir := root.CA(t, "issuer"), Dir{Path: t.TempDir()}
	parse := func(text string) Chain {
		chain, err := ParseChain([]byte(text))
		if err != nil {
			t.Fatal(err)
		}
		return chain
	}
	installed, wildcard := ca.Server(t, 2048), ca.Server(t, 0, withNames("", "*.pg.test"))
	trust, err := ServerTrust(parse(own.PEM), []string{"n1"}, parse(installed.PEM+ca.PEM), parse(wildcard.PEM+ca.PEM))
	if err == nil {
		err = os.WriteFile(dir.ServerTrustPath(), trust, 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "n1", MinVersion: tls.VersionTLS13}
	config.RootCAs.AppendCertsFromPEM([]byte(own.PEM))
	dir.AcceptServerCert(config)
	address := func(c *x509.Certificate) { c.IPAddresses = []net.IP{net.IPv6loopback} }
	uri := func(c *x509.Certificate) { c.URIs = []*url.URL{{Scheme: "spiffe", Host: "example.test"}} }
	for want, certs := range map[bool]map[string]externalca.Cert{
		true: {"installed": installed, "wildcard": wildcard, "data node": own.Server(t, 0, withNames("n1", "n1"))},
		false: {
			"witness":            own.Server(t, 0, withNames("witness", "witness")),
			"another name":       ca.Server(t, 0, withNames("", "www.example.test")),
			"longer name":        ca.Server(t, 0, withNames("", "x"+externalca.Name)),
			"subdomain":          ca.Server(t, 0, withNames("", "x."+externalca.Name)),
			"below the wildcard": ca.Server(t, 0, withNames("", "x.pg.test")),
			"node's name":        ca.Server(t, 0, withNames("n1", "n1")),
			"only a subject":     ca.Server(t, 0, withNames("n1")),
			"only an address":    ca.Server(t, 0, withNames(""), address),
			"only a URI":         ca.Server(t, 0, withNames(""), uri),
			"another issuer":     root.Server(t, 0),
		},
	} {
		for name, cert := range certs {
			cmd := exec.CommandContext(t.Context(), "openssl", "verify", "-purpose", "sslserver", "-trusted", dir.ServerTrustPath())
			cmd.Stdin = strings.NewReader(cert.PEM)
			if out, err := cmd.CombinedOutput(); (err == nil) != want {
				t.Errorf("%s: OpenSSL: %v: %s", name, err, out)
			}
			if err := config.VerifyConnection(tls.ConnectionState{PeerCertificates: parse(cert.PEM)}); (err == nil) != want {
				t.Errorf("%s: Go: %v", name, err)
			}
		}
	}
}
