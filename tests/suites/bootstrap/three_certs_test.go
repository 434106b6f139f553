//go:build full

package bootstrap

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/pki"
	"pgha/tests/kit/testbed"
)

func certRolesByPort(host string) map[string]pki.Role {
	if host == "witness" {
		return map[string]pki.Role{"2380": pki.RoleWitness, "8432": pki.RoleWitness}
	}
	return map[string]pki.Role{
		"5442": pki.RolePostgres, "5432": pki.RolePostgres, "8008": pki.RolePatroni,
		"2379": pki.RoleNode, "2380": pki.RoleNode, "8404": pki.RoleHAProxy, "8432": pki.RoleNode,
	}
}

// servedCert returns the certificate served on a port. It connects from another member or, for the loopback-only port, from host itself.
func (c *threeNodeCluster) servedCert(ctx context.Context, host, port string) (*x509.Certificate, error) {
	from := "witness"
	if host == "witness" {
		from = "n1"
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	addr := net.JoinHostPort(c.Addr(host), port)
	if port == "2379" {
		from, addr = host, "127.0.0.1:2379"
	}
	conn, err := c.Host(from).Dial(ctx, "tcp", addr)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	deadline, _ := ctx.Deadline()
	if err := conn.SetDeadline(deadline); err != nil {
		return nil, err
	}
	if strings.HasPrefix(port, "54") {
		if err := sendSSLRequest(conn); err != nil {
			return nil, err
		}
	}
	// The certificate is only inspected, not trusted.
	s := tls.Client(conn, &tls.Config{InsecureSkipVerify: true})
	if err := s.HandshakeContext(ctx); err != nil {
		return nil, fmt.Errorf("speak TLS to %s:%s: %w", host, port, err)
	}
	return s.ConnectionState().PeerCertificates[0], nil
}

func sendSSLRequest(conn io.ReadWriter) error {
	req := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, 8), 80877103)
	if _, err := conn.Write(req); err != nil {
		return fmt.Errorf("ask PostgreSQL for TLS: %w", err)
	}
	answer := make([]byte, 1)
	if _, err := io.ReadFull(conn, answer); err != nil {
		return fmt.Errorf("ask PostgreSQL for TLS: %w", err)
	}
	if answer[0] != 'S' {
		return fmt.Errorf("PostgreSQL refused TLS: %q", answer)
	}
	return nil
}

// testCertRenewal checks that every served certificate is replaced under load, without restarts or client errors.
func (c *threeNodeCluster) testCertRenewal(t *testing.T) {
	before := c.state(t)
	viaPrimary, viaReplica := c.startWriter(t, before.leader), c.startWriter(t, replicaOf(api.Status{Leader: before.leader}))
	commit := c.beginTransaction(t, before.leader)
	old := map[string]*x509.Certificate{}
	adminSerials := map[string]string{}
	for _, h := range clusterHosts {
		for port, role := range certRolesByPort(h) {
			var cert *x509.Certificate
			// A Patroni that the previous scenario has restarted may not listen yet.
			err := testbed.Until(timeoutCtx(t, stepTimeout), "the certificate at "+h+":"+port, func() (err error) {
				cert, err = c.servedCert(t.Context(), h, port)
				return err
			})
			if err != nil {
				t.Fatal(err)
			}
			if id, err := pki.IdentityOf(cert); err != nil || id.Role != role {
				t.Errorf("%s:%s serves the certificate of %v (%v), want role %s", h, port, id, err, role)
			}
			old[h+":"+port] = cert
		}
		if h != "witness" {
			adminSerials[h] = c.serialOnDisk(t, h, pki.RoleAdmin)
		}
	}
	for _, h := range clusterHosts {
		if _, err := c.Pgha(timeoutCtx(t, stepTimeout), h, "cert", "renew"); err != nil {
			t.Fatal(err)
		}
		c.AwaitCommit(t, viaPrimary)
		c.AwaitCommit(t, viaReplica)
	}
	for _, h := range clusterHosts {
		for port := range certRolesByPort(h) {
			previous := old[h+":"+port]
			err := testbed.Until(timeoutCtx(t, stepTimeout), "a new certificate at "+h+":"+port, func() error {
				// Through HAProxy the certificate is the primary's, as on 5442.
				current, err := c.servedCert(t.Context(), h, port)
				if err == nil && current.SerialNumber.Cmp(previous.SerialNumber) == 0 {
					err = fmt.Errorf("it is still number %x", previous.SerialNumber)
				}
				if err == nil && current.URIs[0].String() != previous.URIs[0].String() {
					err = testbed.Permanent(fmt.Errorf("it is of %s, it was of %s", current.URIs[0], previous.URIs[0]))
				}
				return err
			})
			if err != nil {
				t.Error(err)
			}
		}
		if h != "witness" && c.serialOnDisk(t, h, pki.RoleAdmin) == adminSerials[h] {
			t.Errorf("the administrator's certificate on %s was not renewed", h)
		}
	}
	current := c.checkNoFailover(t, before)
	for _, h := range []string{"n1", "n2"} {
		if !samePIDs(current.pids[h], before.pids[h]) {
			t.Errorf("the renewal restarted something on %s: %+v, before %+v", h, current.pids[h], before.pids[h])
		}
	}
	commit()
	c.RequireNoClientErrors(t, viaPrimary)
	c.RequireNoClientErrors(t, viaReplica)
	// New application and admin sessions must work with the new certificates.
	for _, h := range []string{"n1", "n2"} {
		c.RequireNoClientErrors(t, c.startWriter(t, h))
		if out, err := c.Pgha(timeoutCtx(t, stepTimeout), h, "psql", "-X", "-A", "-t", "-c", "SELECT current_user"); err != nil ||
			strings.TrimSpace(out) != "postgres" {
			t.Errorf("pgha psql on %s: %v: %s", h, err, out)
		}
	}
}

// pkiDir returns the host's certificate directory as seen from the test process.
func (c *threeNodeCluster) pkiDir(host string) pki.Dir {
	return pki.Dir{Path: c.Host(host).Path("/var/lib/pgha/pki")}
}

func (c *threeNodeCluster) serialOnDisk(t *testing.T, host string, role pki.Role) string {
	t.Helper()
	b, err := c.pkiDir(host).Bundle(role)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("%x", b.Leaf.SerialNumber)
}
