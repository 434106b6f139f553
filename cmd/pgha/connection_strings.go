package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/url"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/pg/sqladmin"
)

// connStrings holds a connection string for each driver, with timeouts that outlast a failover.
type connStrings struct {
	URL string `json:"url"` // for psycopg, pgx and other libpq-compatible drivers
	// Libpq adds TCP keepalives, which detect the loss of the connected host.
	Libpq string `json:"libpq"`
	JDBC  string `json:"jdbc"`
	// NodePostgres names a single node, because that driver accepts only one address.
	NodePostgres string `json:"node_postgres"`

	ca      string // describes the CA that clients need
	warning string // printed after the strings
}

// connectTimeoutSeconds returns the per-host connection timeout for a profile. A failover completes within that time.
func connectTimeoutSeconds(profile string) int {
	switch profile {
	case "steady":
		return 15
	case "wide":
		return 30
	}
	return 5
}

// clientCAFile is the CA file name used in the connection strings.
const clientCAFile = "pgha-ca.crt"

// newConnStrings returns the strings for the data nodes at hosts. The names of a server certificate replace their addresses.
func newConnStrings(user, database string, hosts []string, profile string, names ...string) connStrings {
	database = cmp.Or(database, "DATABASE")
	seconds := connectTimeoutSeconds(profile)
	tls := "sslmode=verify-full&sslrootcert=" + clientCAFile
	javaTLS, ca, nodes := tls, "the cluster's CA in a file\n(pgha cert ca > "+clientCAFile+")", len(hosts)
	if len(names) > 0 && nodes > 0 {
		tls = "sslmode=verify-full&sslrootcert=/etc/ssl/certs/ca-certificates.crt" // sslrootcert=system needs libpq 16
		javaTLS = "sslmode=verify-full&sslfactory=org.postgresql.ssl.DefaultJavaSSLFactory"
		ca = "the server certificate's root CA\nin the system's or Java's trust store"
		_, port, _ := net.SplitHostPort(hosts[0])
		hosts = nil
		for _, name := range names {
			hosts = append(hosts, net.JoinHostPort(name, port))
		}
	}
	libpq := func(hosts []string, extraParams string) string {
		u := url.URL{Scheme: "postgresql", User: url.User(user), Host: strings.Join(hosts, ","),
			Path: "/" + database, RawQuery: tls + extraParams}
		return u.String()
	}
	timeout := fmt.Sprintf("&connect_timeout=%d", seconds)
	c := connStrings{
		ca:    ca,
		URL:   libpq(hosts, timeout),
		Libpq: libpq(hosts, timeout+"&keepalives_idle=5&keepalives_interval=2&keepalives_count=3"),
		JDBC: fmt.Sprintf("jdbc:postgresql://%s/%s?user=%s&%s&connectTimeout=%d&sslResponseTimeout=%d&tcpKeepAlive=true",
			strings.Join(hosts, ","), url.PathEscape(database), url.QueryEscape(user), javaTLS, seconds, 1000*seconds),
	}
	if len(hosts) > 0 {
		c.NodePostgres = libpq(hosts[:1], "")
	}
	if nodes == 1 {
		c.warning = "\nWarning: the cluster has only one data node, so applications that use these strings cannot fail over.\n" +
			"After the second data node has joined, get new strings: " +
			fmt.Sprintf("pgha db url --user %s %s\n", sqladmin.QuoteShell(user), sqladmin.QuoteShell(database))
	}
	return c
}

// fetchConnStrings builds connection strings from the addresses that the local daemon reports.
func fetchConnStrings(ctx context.Context, user, database string, readOnly bool) (connStrings, error) {
	// The caller must still print its result if the status is unavailable.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
	defer cancel()
	local := localClient()
	status, err := local.Status(ctx)
	if err != nil {
		return newConnStrings(user, database, nil, ""), fmt.Errorf("the connection addresses cannot be determined: %w", err)
	}
	hosts := status.ReadWrite
	if readOnly {
		hosts = status.ReadOnly
	}
	profile := ""
	if view, err := local.Settings(ctx); err == nil { // on error, assume the default profile
		for _, v := range view.Values {
			if v.Key == "profile" {
				profile = v.Value
			}
		}
	}
	for _, f := range status.Floating {
		if f.Holder != "" {
			return floatingConnStrings(user, database, f, readOnly, serverCertHosts(status)), nil
		}
	}
	return newConnStrings(user, database, hosts, profile, serverCertHosts(status)...), nil
}

// floatingConnStrings returns the strings for a floating address. They have the longest timeout, because there is no other host to try.
func floatingConnStrings(user, database string, f api.Floating, readOnly bool, names []string) connStrings {
	host := f.ReadWrite
	if readOnly {
		host = f.ReadOnly
	}
	c := newConnStrings(user, database, []string{host}, "wide", names...)
	c.warning = "" // the strings stay valid when a node joins
	return c
}

func serverCertHosts(status api.Status) []string {
	for _, m := range status.Members {
		for _, cert := range m.Certificates {
			if len(cert.Hosts) > 0 {
				return cert.Hosts
			}
		}
	}
	return nil
}

func (c connStrings) print(w io.Writer) error {
	_, err := fmt.Fprintf(w, `
Clients connect over TLS and verify the server. They need %s, and the password in PGPASSWORD or ~/.pgpass.

psql, psycopg and others with libpq:

    %s

pgx (Go):

    %s

JDBC:

    %s

node-postgres, which accepts only one address (failover needs a floating IP or a load balancer):

    %s
%s`, c.ca, c.Libpq, c.URL, c.JDBC, c.NodePostgres, c.warning)
	if err != nil {
		return fmt.Errorf("print: %w", err)
	}
	return nil
}
