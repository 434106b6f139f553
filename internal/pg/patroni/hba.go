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

// PGHBA returns the lines of pg_hba.conf. TLS is required except on the unix socket, and the first match wins: pgha's own roles
// log in only by certificate or through the socket, all other roles by password.
func PGHBA(c Config) []string {
	lines := []string{
		fmt.Sprintf("local all %s peer map=%s", Superuser, localMap),
		fmt.Sprintf("local replication %s peer map=%s", ReplicationUser, localMap),
		fmt.Sprintf("local postgres %s peer map=%s", MonitorUser, localMap),
		// Any address: the certificate authenticates, and the firewall restricts access to the port.
		fmt.Sprintf("hostssl all %s all cert map=%s", Superuser, certMap),
	}
	for _, m := range c.Members {
		net := hostPrefix(m.Addr)
		lines = append(lines,
			fmt.Sprintf("hostssl replication %s %s cert map=%s", ReplicationUser, net, certMap),
			fmt.Sprintf("hostssl postgres %s %s cert map=%s", RewindUser, net, certMap),
			fmt.Sprintf("hostssl all %s %s scram-sha-256", ProbeUser, net))
	}
	lines = append(lines, fmt.Sprintf("hostssl all %s,%s,%s,%s all reject", ReplicationUser, RewindUser, MonitorUser, ProbeUser))
	if c.PoolerUser != "" {
		for _, m := range c.Members {
			lines = append(lines, fmt.Sprintf("hostssl all %s %s cert map=%s", c.PoolerUser, hostPrefix(m.Addr), certMap))
		}
		lines = append(lines, fmt.Sprintf("hostssl all %s all reject", c.PoolerUser))
	}
	// The operator's rules follow the rules for pgha's roles, which they must not shadow, and precede the catch-all rules.
	lines = append(lines, c.HBA...)
	method := "scram-sha-256"
	if c.MD5 {
		method = "md5" // PostgreSQL still uses SCRAM for SCRAM-hashed passwords
	}
	var sources []netip.Prefix
	for _, m := range c.Members {
		sources = append(sources, hostPrefix(m.Addr))
	}
	for _, net := range c.ClientNets {
		sources = append(sources, net.Masked())
	}
	lines = append(lines, ldapRules(c.LDAPDir, sources)...)
	for _, net := range sources {
		lines = append(lines, fmt.Sprintf("hostssl all all %s %s", net, method))
	}
	// Unmatched connections are rejected anyway, but auditors expect an explicit rule.
	return append(lines, "host all all all reject")
}

// PGIdent returns the lines of pg_ident.conf, which map OS users (on the socket) and certificates (over TLS) to roles.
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

func hostPrefix(a netip.Addr) netip.Prefix {
	a = a.Unmap().WithZone("")
	return netip.PrefixFrom(a, a.BitLen())
}
