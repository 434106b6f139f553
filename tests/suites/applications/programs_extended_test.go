//go:build full && extended

package applications

import (
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/externalca"
	"pgha/tests/kit/manual"
	"pgha/tests/kit/testbed"
)

const (
	// toolsHost runs the programs that are no part of the cluster.
	toolsHost = "tools"
	// toolFiles is a directory on each host's own disk.
	toolFiles = "/var/lib/pgha/tools"
)

// TestOtherPrograms follows the manual with the programs of Debian 13 that it names.
func TestOtherPrograms(t *testing.T) {
	c := clustertest.New(t, bin, clustertest.TolerantProfile)
	c.Setup(t, func(t *testing.T) {
		clustertest.Must(t, c.AddHosts(clustertest.Within(t, clustertest.Timeout), toolsHost))
	})
	c.Scenario(t, "pgvector", func(t *testing.T) { testPgvector(t, c) })
	c.Scenario(t, "ntfy", func(t *testing.T) { testNtfy(t, c) })
	c.Scenario(t, "prometheus", func(t *testing.T) { testPrometheusFiles(t, c) })
	c.Scenario(t, "nrpe", func(t *testing.T) { testNRPE(t, c) })
	c.Scenario(t, "haproxy", func(t *testing.T) { testOuterHAProxy(t, c) })
	c.Scenario(t, "samba", func(t *testing.T) { testSamba(t, c) })
	c.Scenario(t, "barman", func(t *testing.T) { testBarman(t, c) }) // last, because it leaves a single node
}

// withAddresses replaces the manual's addresses of the data nodes and of the monitoring host.
func withAddresses(c *clustertest.Cluster, text string) string {
	return strings.NewReplacer("10.0.0.11", c.Addr("n1"), "10.0.0.12", c.Addr("n2"), "10.0.9.5", c.Addr(toolsHost)).Replace(text)
}

// fileBlock returns a block of the manual as the text of a file.
func fileBlock(t *testing.T, c *clustertest.Cluster, page, text string) string {
	t.Helper()
	return withAddresses(c, strings.ReplaceAll(manual.Block(t, page, text), "\n    ", "\n")) + "\n"
}

// tryScript runs commands of the manual on a host, with this cluster's addresses. It stops at the first that fails.
func tryScript(t *testing.T, c *clustertest.Cluster, host, user, script string) (string, error) {
	t.Helper()
	script = withAddresses(c, script)
	prologue := fmt.Sprintf("exec 2>&1; export HOME=~%s; cd /; pgha() { %s \"$@\"; }\n", user, bin)
	out, err := c.Host(host).RunAs(clustertest.Within(t, 2*clustertest.Timeout), user, "/bin/sh", "-ec", prologue+script)
	if err != nil {
		return out, fmt.Errorf("%s: %w: %s", script, err, out)
	}
	return out, nil
}

func runScript(t *testing.T, c *clustertest.Cluster, host, user, script string) string {
	t.Helper()
	out, err := tryScript(t, c, host, user, script)
	clustertest.Must(t, err)
	return out
}

// awaitScript repeats a script on toolsHost until it succeeds.
func awaitScript(t *testing.T, c *clustertest.Cluster, user, script string) {
	t.Helper()
	clustertest.Must(t, testbed.Until(clustertest.Within(t, clustertest.Timeout), "the commands to succeed", func() error {
		_, err := tryScript(t, c, toolsHost, user, script)
		return err
	}))
}

// putFile writes a file below toolFiles that only root can read, and returns its path.
func putFile(t *testing.T, c *clustertest.Cluster, host, name, text string) string {
	t.Helper()
	path := toolFiles + "/" + name
	clustertest.Must(t, os.MkdirAll(c.Host(host).Path(toolFiles), 0o755))
	clustertest.Must(t, os.WriteFile(c.Host(host).Path(path), []byte(text), 0o600))
	return path
}

// putServerCert gives toolsHost a certificate, and returns the paths of its chain and key.
func putServerCert(t *testing.T, c *clustertest.Cluster, issuer externalca.Cert) (chain, key string) {
	t.Helper()
	cert := issuer.Server(t, 2048, func(cert *x509.Certificate) { cert.IPAddresses = []net.IP{net.ParseIP(c.Addr(toolsHost))} })
	return putFile(t, c, toolsHost, "chain.pem", cert.PEM+issuer.PEM), putFile(t, c, toolsHost, "key.pem", cert.KeyPEM)
}

// startServer runs a program until the test ends, and waits for its port.
func startServer(t *testing.T, c *clustertest.Cluster, host, port, program string, args ...string) {
	t.Helper()
	cmd, out := c.Host(host).Command(t.Context(), program, args...), &outputBuffer{}
	cmd.Stdout, cmd.Stderr = out, out
	clustertest.Must(t, cmd.Start())
	t.Cleanup(func() {
		_ = cmd.Wait() // the end of the context kills it
		if t.Failed() {
			t.Logf("%s:\n%s", program, out)
		}
	})
	clustertest.AwaitTrue(t, program, func() bool {
		conn, err := c.Lab.Dial(t.Context(), "tcp", net.JoinHostPort(c.Addr(host), port))
		return err == nil && conn.Close() == nil
	})
}

func testPgvector(t *testing.T, c *clustertest.Cluster) {
	c.MustRun(t, "n1", extensionArgs("add", "vector")...)
	clustertest.Must(t, execAsOwner(t, c, `CREATE EXTENSION IF NOT EXISTS vector;
		CREATE TABLE items (id int, v vector(2)); CREATE INDEX items_near ON items USING hnsw (v vector_l2_ops);
		INSERT INTO items SELECT i, ARRAY[i, i] FROM generate_series(1, 500) i`))
	requireOwnerCanDump(t, c)

	const store = "ALTER ROLE CURRENT_USER SET hnsw.ef_search = 50"
	if err := execAsOwner(t, c, store); err == nil || !strings.Contains(err.Error(), "permission denied") {
		t.Errorf("the manual says that a new session may not store the parameter, but got %v", err)
	}
	clustertest.Must(t, execAsOwner(t, c, "SELECT '[1]'::vector; "+store+"; ALTER ROLE CURRENT_USER RESET hnsw.ef_search"))
	runScript(t, c, "n1", "root", strings.TrimPrefix(manual.Block(t, "extensions", "hnsw.ef_search"), "sudo "))

	c.MustRun(t, "n1", "switchover")
	c.AwaitHealthy(t)
	const nearest = `SET enable_seqscan = off; SELECT id, current_setting('hnsw.ef_search') FROM items ORDER BY v <-> '[42.1,42.1]' LIMIT 1`
	if got := c.Query(t, "n1", nearest, "-d", testbed.AppDatabase); got != "42|100" {
		t.Errorf("the new primary returns %q as the nearest row and the parameter", got)
	}
	clustertest.Must(t, execAsOwner(t, c, "DROP TABLE items"))
	c.MustRun(t, "n1", extensionArgs("drop", "vector", "--yes")...)
	c.MustRun(t, "n1", "config", "unset", "--yes", "extension_packages", "postgresql.hnsw.ef_search")
}

func testNtfy(t *testing.T, c *clustertest.Cluster) {
	ca, addr := externalca.Cert{}.CA(t, "company"), c.Addr(toolsHost)
	chain, key := putServerCert(t, c, ca)
	const users = toolFiles + "/users.db"
	startServer(t, c, toolsHost, "443", "ntfy", "serve", "--listen-https", ":443", "--cert-file", chain, "--key-file", key,
		"--auth-file", users, "--auth-default-access", "deny-all")
	out := runScript(t, c, toolsHost, "root", "export NTFY_AUTH_FILE="+users+` NTFY_PASSWORD=secret
		ntfy user add ops; ntfy access ops db read-write; ntfy token add ops`)
	_, token, _ := strings.Cut(out, "token tk_")
	token, _, _ = strings.Cut("tk_"+token, " ")

	caFile := putFile(t, c, "n1", "ntfy-ca.pem", ca.PEM)
	add := func(url string) []string {
		return []string{"notify", "add", "ntfy", "--ca-file", caFile, "--url-file", putFile(t, c, "n1", "url", url)}
	}
	c.MustFail(t, "n1", add("https://"+addr+"/db"), "403")
	c.MustRun(t, "n1", add("https://:"+token+"@"+addr+"/db")...)
	c.MustRun(t, "n1", "notify", "test")
	messages := runScript(t, c, toolsHost, "root", "ntfy subscribe --poll --token "+token+" http://"+addr+"/db")
	if got := strings.Count(messages, `"title":"[`); got != 3 {
		t.Errorf("ntfy has %d messages with a title, want one from add and one from each data node:\n%s", got, messages)
	}
	c.MustRun(t, "n1", "notify", "remove", "--yes", "ntfy")
}
