//go:build integration || full

package pki

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/freeport"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/wait"
)

func lookupUserIDs(t *testing.T, name string) (uid, gid int) {
	t.Helper()
	u, err := user.Lookup(name)
	if err != nil {
		t.Fatal(err)
	}
	if uid, err = strconv.Atoi(u.Uid); err != nil {
		t.Fatal(err)
	}
	if gid, err = strconv.Atoi(u.Gid); err != nil {
		t.Fatal(err)
	}
	return uid, gid
}

// postgres is a real server that uses the bundle as certificate and key, and requires a client certificate from the cluster's CA.
type postgres struct {
	addr, port string
	dir        Dir
	server     *pgserver.Server
}

func startPostgres(t *testing.T, d Dir) *postgres {
	t.Helper()
	p := &postgres{server: pgserver.New(t), dir: d, addr: "127.0.0.1", port: strconv.Itoa(int(freeport.Next(t)))}
	p.server.WriteConfig(t, "pg_hba.conf", "hostssl all all all cert\n")
	bundle := d.BundlePath(RolePostgres)
	p.server.Start(t, "listen_addresses="+p.addr, "port="+p.port,
		"ssl=on", "ssl_cert_file="+bundle, "ssl_key_file="+bundle, "ssl_ca_file="+d.CAPath())
	return p
}

// psql runs one query; settings replace or extend the good connection string.
func (p *postgres) psql(t *testing.T, query string, settings ...string) (string, error) {
	t.Helper()
	admin := p.dir.BundlePath(RoleAdmin)
	conn := append([]string{
		"host=" + serverName, "hostaddr=" + p.addr, "port=" + p.port, "user=postgres", "dbname=postgres",
		"sslmode=verify-full", "sslrootcert=" + p.dir.CAPath(), "sslcert=" + admin, "sslkey=" + admin, "connect_timeout=30",
	}, settings...) // in libpq, the last value wins
	out, err := run(t, filepath.Join(p.server.BinDir, "psql"), "-XAtq", "-d", strings.Join(conn, " "), "-c", query)
	return strings.TrimSpace(out), err
}

// serial returns the serial number of the server's current certificate.
func (p *postgres) serial(t *testing.T, cfg *tls.Config) string {
	t.Helper()
	conn, err := net.Dial("tcp", net.JoinHostPort(p.addr, p.port))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(testTimeout))
	const sslRequest = 80877103 // PostgreSQL protocol, "SSLRequest"
	req := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, 8), sslRequest)
	if _, err := conn.Write(req); err != nil {
		t.Fatal(err)
	}
	answer := make([]byte, 1)
	if _, err := io.ReadFull(conn, answer); err != nil || answer[0] != 'S' {
		t.Fatalf("answer to SSLRequest: %q, %v", answer, err)
	}
	c := tls.Client(conn, withServerName(cfg, serverName))
	if err := c.Handshake(); err != nil {
		t.Fatal(err)
	}
	return c.ConnectionState().PeerCertificates[0].SerialNumber.String()
}

func TestPostgreSQLAcceptsBundle(t *testing.T) {
	now := time.Now()
	ca := newCA(t, clusterA, now)
	uid, gid := lookupUserIDs(t, "postgres")
	d := newDir(t, ca, map[Role]Owner{RolePostgres: {uid, gid}}, RolePostgres)
	// The "cert" method uses the common name as the database user.
	write := func(d Dir, ca *CA) {
		t.Helper()
		spec := specFor(ca.ClusterID(), "n1", RoleAdmin)
		spec.CommonName, spec.DNSNames, spec.IPs = "postgres", nil, nil
		if err := d.WriteBundle(RoleAdmin, issue(t, ca, spec, now)); err != nil {
			t.Fatal(err)
		}
	}
	write(d, ca)
	other := Dir{Path: traversableTempDir(t) + "/pki"}
	write(other, newCA(t, clusterB, now))
	p := startPostgres(t, d)

	const query = "select ssl, version >= 'TLSv1.3', client_dn from pg_stat_ssl where pid = pg_backend_pid()"
	if out, err := p.psql(t, query); err != nil || out != "t|t|/CN=postgres" {
		t.Errorf("verify-full with the bundle: %v: %s", err, out)
	}
	for _, tc := range []struct {
		name, want string
		settings   []string
	}{
		{"plain text", "no encryption", []string{"sslmode=disable"}},
		{"wrong name", "does not match host name", []string{"host=other.example.test"}},
		{"wrong address", "does not match host name", []string{"host=192.0.2.1"}},
		{"another user than the certificate's", "certificate authentication failed", []string{"user=replicator"}},
		// A connection reset can hide the alert, so accept any TLS error.
		{"certificate of another cluster",
			"SSL", []string{"sslcert=" + other.BundlePath(RoleAdmin), "sslkey=" + other.BundlePath(RoleAdmin)}},
		{"server of another cluster", "certificate verify failed", []string{"sslrootcert=" + writeCA(t, newCA(t, clusterA, now))}},
		{"no certificate", "requires a valid client certificate", []string{"sslcert=/nonexistent", "sslkey=/nonexistent"}},
	} {
		if out, err := p.psql(t, "select 1", tc.settings...); err == nil || !strings.Contains(out, tc.want) {
			t.Errorf("%s: %v: %s; want %q", tc.name, err, out, tc.want)
		}
	}
	if out, err := p.psql(t, "select 1", "host=127.0.0.1"); err != nil {
		t.Errorf("by address: %v: %s", err, out)
	}

	// After the file is replaced, a reload serves the new leaf.
	client := newReloader(t, d, RoleAdmin).ClientConfig(nil)
	before := p.serial(t, client)
	next := issue(t, ca, specFor(clusterA, "n1", RolePostgres), now)
	if err := d.WriteBundle(RolePostgres, next); err != nil {
		t.Fatal(err)
	}
	p.server.Run(t, "pg_ctl", "reload")
	want := next.Leaf.SerialNumber.String()
	if before == want {
		t.Fatal("serial number did not change")
	}
	wait.Until(t, "the renewed certificate", func() bool { return p.serial(t, client) == want })
}

func writeCA(t *testing.T, ca *CA) string {
	t.Helper()
	d := Dir{Path: traversableTempDir(t)}
	if err := d.WriteCA(ca.CertPEM()); err != nil {
		t.Fatal(err)
	}
	return d.CAPath()
}
