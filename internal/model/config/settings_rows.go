package config

import (
	"cmp"
	"fmt"
	"net/netip"
	"strconv"
	"strings"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// settings has one row for each cluster-wide setting, in the order in which they are shown. The commands, the document, the cluster
// file and the version check derive from it. The rows of firewallSettings follow.
var settings = []setting{
	setting{
		key: "profile", help: "failover timeouts for the whole cluster: " + strings.Join(cluster.Profiles, ", "),
		get: func(s cluster.Settings) []string { return []string{s.Profile} },
		set: func(s *cluster.Settings, v []string) error {
			s.Profile = cluster.Profiles[0]
			if len(v) > 0 {
				s.Profile = v[0]
			}
			return validateProfile(s.Profile)
		},
	}.needsOneVersion(patroni.ProfileInstant),
	single("async", "on: commits do not wait for a replica, and a failover may lose the most recent commits",
		func(s *cluster.Settings) *bool { return &s.Async }, parseAsync, formatSwitch),
	offByDefault("strict", "on: a commit is acknowledged only once a replica has it, so writes wait while no replica is in sync",
		func(s *cluster.Settings) *bool { return &s.Strict }).needsOneVersion(),
	offByDefault("md5", "on: a role whose password is still stored as MD5 may log in with it; all other roles use scram-sha-256",
		func(s *cluster.Settings) *bool { return &s.MD5 }),
	offByDefault("audit", "on: log every login and all DDL, for pgha logs audit; failed logins are always logged",
		func(s *cluster.Settings) *bool { return &s.Audit }).needsOneVersion(),
	list("clients", "networks that applications connect from; the firewall blocks all other clients", ",",
		func(s *cluster.Settings) *[]netip.Prefix { return &s.ClientNets }, parseClients).
		required("no application could connect (0.0.0.0/0 allows all IPv4 addresses)"),
	list("probes", "source addresses of load balancer health checks", ",",
		func(s *cluster.Settings) *[]netip.Addr { return &s.ProbeAddrs }, parseProbe),
	list("san", "additional names and addresses in the certificates, such as the load balancer's", ",",
		func(s *cluster.Settings) *[]string { return &s.SANs }, cluster.ParseSAN),
	list("floating", "a free IP address in the data nodes' network that follows the primary; one per site", ",",
		func(s *cluster.Settings) *[]netip.Addr { return &s.Floating }, cluster.ParseFloating).needsOneVersion(),
	single("drain", "how long an open transaction may continue before a planned switchover terminates it: 0s to 1m",
		func(s *cluster.Settings) *string { return &s.Drain }, parseDrain,
		func(d string) string { return cluster.Settings{Drain: d}.DrainFor(DefaultDrain).String() }),
	optional("pooler", "PgBouncer in front of PostgreSQL on port 5432: off, transaction (connections survive a switchover) or session",
		func(s *cluster.Settings) *string { return &s.Pooler }, func(v string) (string, error) { return v, cluster.ValidatePooler(v) }),
	single("pool_size", "PostgreSQL sessions per user, database and data node with pooler=transaction: 1 to 1000",
		func(s *cluster.Settings) *int { return &s.PoolSize }, parsePoolSize,
		func(n int) string { return strconv.Itoa(cmp.Or(n, cluster.DefaultPoolSize)) }).needsOneVersion(),
	onByDefault("pool_reset", "on: pooler=transaction resets a session after each transaction; off is faster, but clients inherit its state",
		func(s *cluster.Settings) *bool { return &s.NoPoolReset }).needsOneVersion(),
	optional("direct_port", "a port that connects to the primary without the pooler, for migrations and pg_dump: off, or a port such as 5434",
		func(s *cluster.Settings) *uint16 { return &s.DirectPort }, cluster.ParseDirectPort),
	offByDefault("bypass", "on: connections to the primary's host reach PostgreSQL through the kernel, without HAProxy; on in new clusters",
		func(s *cluster.Settings) *bool { return &s.Bypass }).needsOneVersion(),
	optional("host_events", "azure: poll Azure's Scheduled Events, and move clients and the primary before a host is paused; or off",
		func(s *cluster.Settings) *string { return &s.HostEvents }, parseHostEvents).needsOneVersion(),
	onByDefault("warm_cache", "on: replicas read the pages that the primary has cached, so that a new primary starts with a warm cache",
		func(s *cluster.Settings) *bool { return &s.NoCacheWarming }).needsOneVersion(),
	optional("updates.window", "when to install security updates, one node at a time, such as sun 03:00-05:00 Europe/Berlin; or off",
		func(s *cluster.Settings) *string { return &s.UpdateWindow }, parseWindow).needsOneVersion(),
	onByDefault("updates.reboot", "on: the maintenance window reboots a host if an update requires a reboot",
		func(s *cluster.Settings) *bool { return &s.NoUpdateReboot }).needsOneVersion(),
	list("hba", "custom pg_hba.conf rules, placed before pgha's catch-all rules: hostssl DATABASE USER ADDRESS METHOD", ";",
		func(s *cluster.Settings) *[]string { return &s.HBA }, patroni.ParseHBARule),
	list("extension_packages", "packages that new data nodes install, without postgresql-VERSION-; pgha db extension add extends the list", ",",
		func(s *cluster.Settings) *[]string { return &s.ExtensionPackages }, cluster.ParsePackageSuffix).needsOneVersion(),
	list("slots", "permanent physical replication slots on the primary, for backup tools; logical slots need no setting", ",",
		func(s *cluster.Settings) *[]string { return &s.Slots }, func(v string) (string, error) { return v, cluster.ValidateSlot(v) }),
}

// parsePoolSize returns 0 for the default, which older versions can then read.
func parsePoolSize(v string) (int, error) {
	n, err := strconv.Atoi(v)
	switch {
	case v == "" || n == cluster.DefaultPoolSize:
		return 0, nil
	case err != nil || n < 1 || n > cluster.MaxPoolSize:
		return 0, fmt.Errorf("pool_size must be a number from 1 to %d, not %q", cluster.MaxPoolSize, v)
	}
	return n, nil
}

func parseAsync(v string) (bool, error) {
	if v == "async" || v == "sync" {
		return v == "async", nil
	}
	return parseSwitch("async", cmp.Or(v, "off"))
}

// ParseClientNetwork reads a network, or the address of one host. An address that ends in 0 is more likely a network without its length.
func ParseClientNetwork(v string) (netip.Prefix, error) {
	if a, err := netip.ParseAddr(v); err == nil && a.Zone() == "" && a.As16()[15] != 0 {
		return a.Prefix(a.BitLen())
	}
	return netip.ParsePrefix(v)
}

func parseClients(v string) (netip.Prefix, error) {
	p, err := ParseClientNetwork(v)
	if err != nil || p.Addr().Is4In6() {
		return p, fmt.Errorf("clients: %q is not a network: use a form such as 10.0.0.0/16, or 10.0.0.7/32 for one host", v)
	}
	return p, nil
}

func parseProbe(v string) (netip.Addr, error) {
	a, err := netip.ParseAddr(v)
	if err != nil || a.Zone() != "" {
		return a, fmt.Errorf("probes: %q is not an IP address", v)
	}
	return a.Unmap(), nil
}

func parseDrain(v string) (string, error) {
	d, err := cluster.ParseDrain(v)
	if v == "" || d == DefaultDrain {
		return "", err
	}
	return d.String(), err
}

func parseHostEvents(v string) (string, error) {
	if v != "azure" {
		return "", fmt.Errorf("host_events must be off or azure, not %q", v)
	}
	return v, nil
}

func parseWindow(v string) (string, error) {
	v = strings.Join(strings.Fields(v), " ")
	if v == "" || v == "off" {
		return "", nil
	}
	if _, err := cluster.ParseWindow(v); err == nil {
		return v, nil
	}
	// Older nodes read the stored text, so it gets the only form that they know.
	v = strings.NewReplacer(", ", ",", " - ", "-", " \u2013 ", "-", "\u2013", "-").Replace(v)
	if days, rest, ok := strings.Cut(v, " "); ok {
		v = cluster.CanonicalDays(days) + " " + rest
	}
	_, err := cluster.ParseWindow(v)
	return v, err
}
