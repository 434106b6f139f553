package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/url"
	"strings"
	"time"
)

// connections says how clients of each kind connect, with limits in which they can wait
// for the next primary.
type connections struct {
	URL string `json:"url"` // what all of libpq's kind take: psycopg, pgx and others
	// Libpq also finds by itself that the host which it went through is lost.
	Libpq string `json:"libpq"`
	JDBC  string `json:"jdbc"`
	// NodePostgres leads to one node, as that driver takes no second address.
	NodePostgres string `json:"node_postgres"`
}

// loginWait is for how many seconds, in a profile, a login may take at one host: a
// failover is over by then.
func loginWait(profile string) int {
	switch profile {
	case "steady":
		return 15
	case "wide":
		return 30
	}
	return 5
}

// clientCA is the file that the printed words name.
const clientCA = "pgha-ca.crt"

func connectionsOf(user, database string, hosts []string, profile string) connections {
	database = cmp.Or(database, "DATABASE")
	wait := loginWait(profile)
	const tls = "sslmode=verify-full&sslrootcert=" + clientCA
	libpq := func(hosts []string, more string) string {
		u := url.URL{Scheme: "postgresql", User: url.User(user), Host: strings.Join(hosts, ","), Path: "/" + database, RawQuery: tls + more}
		return u.String()
	}
	timeout := fmt.Sprintf("&connect_timeout=%d", wait)
	c := connections{
		URL:   libpq(hosts, timeout),
		Libpq: libpq(hosts, timeout+"&keepalives_idle=5&keepalives_interval=2&keepalives_count=3"),
		JDBC: fmt.Sprintf("jdbc:postgresql://%s/%s?user=%s&%s&connectTimeout=%d&sslResponseTimeout=%d&tcpKeepAlive=true",
			strings.Join(hosts, ","), url.PathEscape(database), url.QueryEscape(user), tls, wait, 1000*wait),
	}
	if len(hosts) > 0 {
		c.NodePostgres = libpq(hosts[:1], "")
	}
	return c
}

// findConnections asks the node where to connect.
func findConnections(ctx context.Context, user, database string, readOnly bool) (connections, error) {
	// What has been made must not be lost because the status cannot be had.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
	defer cancel()
	local := localClient()
	status, err := local.Status(ctx)
	if err != nil {
		return connectionsOf(user, database, nil, ""), fmt.Errorf("where to connect cannot be told: %w", err)
	}
	hosts := status.ReadWrite
	if readOnly {
		hosts = status.ReadOnly
	}
	profile := ""
	if view, err := local.Settings(ctx); err == nil { // else the usual one
		for _, v := range view.Values {
			if v.Key == "profile" {
				profile = v.Value
			}
		}
	}
	return connectionsOf(user, database, hosts, profile), nil
}

// print tells people.
func (c connections) print(w io.Writer) error {
	_, err := fmt.Fprintf(w, `
Clients connect over TLS and check whom they speak to. They need the cluster's CA in a file
(pgha cert ca > %s), and the password in PGPASSWORD or ~/.pgpass.

psql, psycopg and others with libpq:

    %s

pgx (Go):

    %s

JDBC:

    %s

node-postgres, which takes one address: that of a load balancer, or of a node:

    %s
`, clientCA, c.Libpq, c.URL, c.JDBC, c.NodePostgres)
	if err != nil {
		return fmt.Errorf("print: %w", err)
	}
	return nil
}
