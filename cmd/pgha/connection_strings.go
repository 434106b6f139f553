package main

import (
	"cmp"
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/pg/drivers"
	"pgha/internal/pg/pgbouncer"
)

// login names the user and database for which a configuration is printed.
type login struct {
	user, database string
	readOnly       bool
	host           string // a load balancer, which pgha does not know; optional
}

// clusterFacts is the state on which a client's configuration depends.
type clusterFacts struct {
	status          api.Status
	profile, pooler string
	poolerVersions  []string // of all data nodes; empty if unknown
}

// fetchTarget asks the local daemon how a login reaches the cluster. After an error, the target has no address.
func fetchTarget(ctx context.Context, l login) (drivers.Target, error) {
	// The caller must still print its result if the status is unavailable.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 15*time.Second)
	defer cancel()
	facts, err := fetchClusterFacts(ctx)
	if err != nil {
		return l.unknownTarget(), fmt.Errorf("the connection addresses cannot be determined: %w", err)
	}
	return l.target(facts)
}

func fetchClusterFacts(ctx context.Context) (facts clusterFacts, err error) {
	local := localClient()
	facts.status, err = local.Status(ctx)
	if err != nil {
		return facts, err
	}
	// Without the settings, the configuration could be one that the pooler breaks.
	view, err := local.Settings(ctx)
	if err != nil {
		return facts, err
	}
	for _, v := range view.Values {
		switch v.Key {
		case "profile":
			facts.profile = v.Value
		case "pooler":
			facts.pooler = v.Value
		}
	}
	isDown := func(m api.MemberStatus) bool { return m.Role == cluster.RoleData && !m.Reachable }
	if facts.pooler != string(pgbouncer.Transaction) || slices.ContainsFunc(facts.status.Members, isDown) {
		return facts, nil
	}
	packages, _ := local.Packages(ctx) // the settings for an old PgBouncer work with every version
	for _, n := range packages.Nodes {
		version := ""
		for _, p := range n.Packages {
			if p.Part == api.PartPooler {
				version = p.Running
			}
		}
		facts.poolerVersions = append(facts.poolerVersions, version)
	}
	return facts, nil
}

func (l login) unknownTarget() drivers.Target {
	return drivers.Target{User: l.user, Database: cmp.Or(l.database, "DATABASE")}
}

// target chooses the route: the given host, the floating address, or the data nodes. The names of a server certificate replace addresses.
func (l login) target(facts clusterFacts) (drivers.Target, error) {
	t := l.unknownTarget()
	t.Profile = facts.profile
	t.Pooled = facts.pooler == string(pgbouncer.Transaction) && !l.readOnly
	t.RejectsOptions = t.Pooled || facts.pooler == string(pgbouncer.Session) && !l.readOnly
	t.PoolerPrepares = trueForAll(facts.poolerVersions, pgbouncer.TracksPreparedStatements)
	t.PoolerKeepsIntervalStyle = trueForAll(facts.poolerVersions, pgbouncer.TracksIntervalStyle)
	t.Addresses = nodeAddresses(facts.status, l.readOnly)
	if len(t.Addresses) == 0 {
		return t, nil
	}
	if len(facts.status.Direct) > 0 && !l.readOnly {
		_, t.DirectPort, _ = net.SplitHostPort(facts.status.Direct[0]) // the daemon has joined them
	}
	var hosts []string
	if floating := floatingAddress(facts.status); floating != "" {
		t.Route, hosts = drivers.Floating, []string{floating}
	}
	cert := clientFacingCert(facts.status)
	if len(cert.Hosts) > 0 {
		t.OwnCertificate, hosts = true, cert.Hosts
		if t.Route == drivers.HostList && len(hosts) == 1 && len(t.Addresses) > 1 { // the name stands for all nodes
			t.Route = drivers.LoadBalancer
		}
	}
	if l.host != "" && !slices.Equal(hosts, []string{l.host}) {
		if err := checkCertCovers(cert, l.host); err != nil {
			return l.unknownTarget(), err
		}
		t.Route, hosts = drivers.LoadBalancer, []string{l.host}
	}
	if len(hosts) > 0 {
		port := t.Addresses[0].Port
		t.Addresses = nil
		for _, host := range hosts {
			t.Addresses = append(t.Addresses, drivers.Address{Host: host, Port: port})
		}
	}
	return t, nil
}

func trueForAll(versions []string, has func(string) bool) bool {
	return len(versions) > 0 && !slices.ContainsFunc(versions, func(v string) bool { return !has(v) })
}

// nodeAddresses returns the client addresses of the data nodes: those in the primary's site, then remote ones, then those that are down.
func nodeAddresses(status api.Status, readOnly bool) (addresses []drivers.Address) {
	all := status.ReadWrite
	if readOnly {
		all = status.ReadOnly
	}
	for _, hostPort := range all {
		host, port, _ := net.SplitHostPort(hostPort) // the daemon has joined them
		addresses = append(addresses, drivers.Address{Host: host, Port: port})
	}
	rank := map[string]int{}
	for _, m := range status.Members {
		switch {
		case !m.Reachable:
			rank[m.Addr.String()] = 2
		case m.Remote:
			rank[m.Addr.String()] = 1
		}
	}
	slices.SortStableFunc(addresses, func(a, b drivers.Address) int { return cmp.Compare(rank[a.Host], rank[b.Host]) })
	return addresses
}

// floatingAddress returns the address of the primary's site, or "". A single address counts even while it moves.
func floatingAddress(status api.Status) string {
	for _, f := range status.Floating {
		if f.Holder != "" || len(status.Floating) == 1 {
			return f.Address.String()
		}
	}
	return ""
}

// clientFacingCert returns the installed server certificate, or else PostgreSQL's.
func clientFacingCert(status api.Status) (found api.CertReport) {
	for _, m := range status.Members {
		for _, cert := range m.Certificates {
			if len(cert.Hosts) > 0 {
				return cert
			}
			if cert.Role == pki.RolePostgres {
				found = cert
			}
		}
	}
	return found
}

// checkCertCovers returns an error unless a client that verifies the server accepts the certificate for host.
func checkCertCovers(cert api.CertReport, host string) error {
	names := x509.Certificate{DNSNames: cert.Names}
	for _, name := range cert.Names {
		if ip := net.ParseIP(name); ip != nil {
			names.IPAddresses = append(names.IPAddresses, ip)
		}
	}
	switch {
	case strings.ContainsAny(host, "*[]"): // VerifyHostname accepts these
		return fmt.Errorf("--host takes one host name or IP address, not %q", host)
	case names.VerifyHostname(host) == nil:
		return nil
	case len(cert.Hosts) > 0:
		return fmt.Errorf("the server certificate does not cover %q: use one of its names (%s)", host, strings.Join(cert.Names, ", "))
	}
	return fmt.Errorf("the cluster's certificate does not cover %q: give the name without a port, and add it first with "+
		"pgha config set san+=%s", host, remedy.Quote(host))
}

// printOverview prints libpq's configuration, and how to get those of other clients.
func printOverview(w io.Writer, t drivers.Target) error {
	libpq, err := drivers.Find("libpq")
	if err != nil {
		return err
	}
	if err := printClient(w, libpq, t); err != nil {
		return err
	}
	if err := printPsqlCommand(w, t, ""); err != nil {
		return err
	}
	say(w, "\nOther clients need other settings: pgha db url --client NAME --user %s %s\nNAME is one of: %s",
		remedy.Quote(t.User), remedy.Quote(t.Database), strings.Join(drivers.Names()[1:], ", "))
	say(w, "For a packaged application, choose installer: it prints the host, the port and the other fields separately.")
	if t.Route == drivers.HostList {
		say(w, "\nWith one address that follows the primary, applications recover sooner: pgha help floating-ip, pgha help load-balancer")
	}
	return nil
}

// printPsqlCommand prints a command that works on this host. Without a password, psql asks for one.
func printPsqlCommand(w io.Writer, t drivers.Target, password string) error {
	url, err := t.URLWithCA(config.CAPath(config.DefaultPaths()))
	if err != nil {
		return err
	}
	command := "psql " + remedy.Quote(url)
	if password != "" {
		command = "PGPASSWORD=" + remedy.Quote(password) + " " + command
	}
	say(w, "\nTo try it on this host:\n\n%s%s", verbatimIndent, command)
	return nil
}

func warnOfSingleNode(w io.Writer, t drivers.Target) {
	if t.Route == drivers.HostList && len(t.Addresses) == 1 {
		say(w, "Warning: the cluster has only one data node, so an application with this configuration cannot fail over. "+
			"Print it again after the second data node has joined.")
	}
}

// printClient prints a client's configuration and its notes.
func printClient(w io.Writer, client drivers.Client, t drivers.Target) error {
	out, err := client.Configure(t)
	if err != nil {
		return err
	}
	text := out.Text
	if !strings.Contains(text, "\n") { // indentation would break code
		text = "    " + text
	}
	fmt.Fprintf(w, "\nFor %s:\n\n%s\n", client.Title, text)
	fmt.Fprintln(w)
	if !out.NeedsOneAddress {
		warnOfSingleNode(w, t)
	}
	say(w, "%s", strings.Join(out.Notes, "\n\n"))
	return nil
}
