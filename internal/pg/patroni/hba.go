package patroni

import (
	"fmt"
	"net/netip"
)

// Names of the maps in pg_ident.conf.
const (
	localMap = "pgha_local"
	certMap  = "pgha_cert"
)

// PGHBA returns the lines of pg_hba.conf. Nobody gets in without TLS but through
// the unix socket, and the first match decides: the roles of the product log in
// by certificate, through the socket or not at all, everyone else by password.
func PGHBA(c Config) []string {
	lines := []string{
		fmt.Sprintf("local all %s peer map=%s", Superuser, localMap),
		fmt.Sprintf("local replication %s peer map=%s", ReplicationUser, localMap),
		fmt.Sprintf("local postgres %s peer map=%s", MonitorUser, localMap),
		// From anywhere: the certificate is the guard, and the firewall says who
		// reaches the port.
		fmt.Sprintf("hostssl all %s all cert map=%s", Superuser, certMap),
	}
	for _, m := range c.Members {
		net := single(m.Addr)
		lines = append(lines,
			fmt.Sprintf("hostssl replication %s %s cert map=%s", ReplicationUser, net, certMap),
			fmt.Sprintf("hostssl postgres %s %s cert map=%s", RewindUser, net, certMap))
	}
	lines = append(lines, fmt.Sprintf("hostssl all %s,%s,%s all reject", ReplicationUser, RewindUser, MonitorUser))
	if c.PoolerUser != "" {
		for _, m := range c.Members {
			lines = append(lines, fmt.Sprintf("hostssl all %s %s cert map=%s", c.PoolerUser, single(m.Addr), certMap))
		}
		lines = append(lines, fmt.Sprintf("hostssl all %s all reject", c.PoolerUser))
	}
	// Behind what the product's own roles need, so that they cannot be shadowed,
	// and before the lines for everyone else.
	lines = append(lines, c.HBA...)
	method := "scram-sha-256"
	if c.MD5 {
		method = "md5" // PostgreSQL goes on asking for SCRAM where the password is stored for it
	}
	for _, m := range c.Members {
		lines = append(lines, fmt.Sprintf("hostssl all all %s %s", single(m.Addr), method))
	}
	for _, net := range c.ClientNets {
		lines = append(lines, fmt.Sprintf("hostssl all all %s %s", net.Masked(), method))
	}
	// What no line names is refused anyway; an auditor wants to read it.
	return append(lines, "host all all all reject")
}

// PGIdent returns the lines of pg_ident.conf: which OS user may be which role
// over the socket, and which certificate over TLS.
func PGIdent(c Config) []string {
	lines := []string{
		localMap + " " + OSUser + " " + Superuser,
		localMap + " root " + Superuser,
		localMap + " " + OSUser + " " + ReplicationUser,
		localMap + " root " + MonitorUser,
		localMap + " root " + ReplicationUser,
		certMap + " " + CNPatroni + " " + ReplicationUser,
		certMap + " " + CNPatroni + " " + RewindUser,
		certMap + " " + CNAdmin + " " + Superuser,
	}
	if c.PoolerUser != "" {
		lines = append(lines, certMap+" "+c.PoolerCN+" "+c.PoolerUser)
	}
	return lines
}

func single(a netip.Addr) netip.Prefix {
	a = a.Unmap().WithZone("")
	return netip.PrefixFrom(a, a.BitLen())
}
