package install

import (
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
)

// Destination is the new cluster that takes over a server.
type Destination struct {
	Node     config.File
	Settings cluster.Settings
	Names    []string // in the server's certificate, besides the node's address
}

// Notes lists the changes in behavior that are known without a query of the server in dir.
func (d Destination) Notes(dir string) []string {
	ports := d.Node.Ports
	notes := []string{
		patroni.Superuser + " can no longer log in with a password: before the move, give an application that uses it " +
			"an ordinary owner (pgha help change-owner); administrators use pgha psql",
		fmt.Sprintf("clients connect to port %d, or %d for replicas, and need TLS; the certificate comes from a new CA and names %s: "+
			"add a load balancer's name with --san", ports.ReadWrite, ports.ReadOnly,
			strings.Join(append([]string{d.Node.Address.String()}, d.Names...), ", ")),
	}
	if isFile(filepath.Join(dir, patroniCache)) {
		notes = append(notes,
			fmt.Sprintf("Patroni's REST API closes to load balancers, monitors and patronictl: probe GET /lb on port %d instead, "+
				"which admits the addresses %v (--probe)", ports.Health, d.Settings.ProbeAddrs),
			"not taken over: Patroni's timers, tags, callbacks, permanent slots and synchronous_mode, and HAProxy's configuration")
	}
	if d.Settings.Async {
		return append(notes, "a failover can lose the last commits (--async), and empties unlogged tables")
	}
	return append(notes, "once a second data node has joined, commits wait for it (unless --async), and a failover empties unlogged tables")
}

func (d Destination) admits(network netip.Prefix) bool {
	return slices.ContainsFunc(d.Settings.ClientNets, func(c netip.Prefix) bool {
		return c.Bits() <= network.Bits() && c.Contains(network.Addr())
	})
}

// Notes returns one line per change in behavior.
func (a *Adoption) Notes(to Destination) []string {
	notes := slices.Concat(to.Notes(a.Dir), a.notes)
	var closed []string
	for _, network := range a.networks {
		if !to.admits(network) {
			closed = append(closed, network.String())
		}
	}
	if len(closed) > 0 {
		notes = append(notes, fmt.Sprintf("the old pg_hba.conf allowed clients from %[1]s, but this cluster does not: to allow them, "+
			"run pgha config set clients+=%[1]s", strings.Join(closed, ",")))
	}
	for _, l := range a.logins {
		if obstacles := l.obstacles(to); len(obstacles) > 0 {
			notes = append(notes, fmt.Sprintf("this login stops working: %s: %s", l, strings.Join(obstacles, "; ")))
		} else if !l.tls {
			notes = append(notes, fmt.Sprintf("this login has no TLS, and stops working unless its driver turns TLS on: %s", l))
		}
	}
	return notes
}

// login describes open sessions of the old server.
type login struct {
	role, application string
	database          string     // empty for physical replication
	from              netip.Addr // invalid for a Unix socket
	tls, hasPassword  bool
}

func (l login) String() string {
	text := fmt.Sprintf("user %q", l.role)
	if l.database != "" {
		text += fmt.Sprintf(", database %q", l.database)
	}
	if l.application != "" {
		text += fmt.Sprintf(", application %q", l.application)
	}
	if l.from.IsValid() {
		text += ", from " + l.from.String()
	}
	return text
}

// obstacles returns the reasons for which [patroni.PGHBA] and the firewall refuse the login even with TLS.
func (l login) obstacles(to Destination) (reasons []string) {
	switch {
	case l.role == patroni.Superuser || slices.Contains(reservedRoles, l.role):
		reasons = append(reasons, "pgha reserves this role")
	case !l.hasPassword:
		reasons = append(reasons, "the role has no password")
	}
	if l.database == "" {
		reasons = append(reasons, "only nodes may use physical replication (pgha join replaces an old replica)")
	}
	switch {
	case !l.from.IsValid():
		reasons = append(reasons, "it uses the Unix socket")
	case !l.from.IsLoopback() && l.from != to.Node.Address && !to.admits(netip.PrefixFrom(l.from, l.from.BitLen())):
		reasons = append(reasons, "its address is not in --clients")
	}
	return reasons
}

// addRuleNotes reports what the old pg_hba.conf expressed besides networks and methods.
func (a *Adoption) addRuleNotes(found catalog) {
	a.addListNote(found.namedHosts, "the old pg_hba.conf also allowed these hosts, which now need an address in --clients: %s")
	a.addListNote(found.narrowRules, "every role with a password may log in to every database that grants it CONNECT; "+
		"to keep the restrictions of these old rules, see pgha help rules-of-pg_hbaconf: %s")
	a.addListNote(found.replicationRoles, "for physical replication and pg_basebackup, these roles need a rule "+
		"(pgha config set 'hba+=hostssl replication NAME all scram-sha-256'): %s")
}

// addDefaultNotes reports the parameters that pgha chooses because the operator has not.
func (a *Adoption) addDefaultNotes(current []parameterValue) {
	var changed, sized []string
	for _, p := range (patroni.Config{}).Parameters() {
		_, retained := a.settings.Retained[p.Name]
		switch {
		case p.Owned || retained:
		case p.Origin == patroni.OriginSized:
			sized = append(sized, p.Name)
		case !slices.Contains(current, parameterValue{p.Name, p.Value}):
			changed = append(changed, p.Name+"="+remedy.Quote(p.Value))
		}
	}
	if len(changed) > 0 {
		a.notes = append(a.notes, "these parameters get pgha's defaults: "+strings.Join(changed, ", "))
	}
	if _, retained := a.settings.Retained["max_connections"]; !retained {
		sized = append(sized, "max_connections")
	}
	if len(sized) > 0 {
		a.notes = append(a.notes, "these parameters are tuned for the host and the profile: "+strings.Join(sized, ", "))
	}
	if command := a.settings.Retained["archive_command"]; command != "" && command != patroni.NoopArchiveCommand {
		a.notes = append(a.notes, "archive_command is kept, and must work on each data node, in pgha's sandbox (pgha help sandbox)")
	}
}

// addObjectNotes reports the roles, slots and tablespaces that need the operator's attention.
func (a *Adoption) addObjectNotes(found catalog) {
	a.addListNote(found.md5Roles, "these roles have a password stored as MD5, which is still accepted: %s; "+
		"reset each password (pgha user passwd NAME), and then pgha config set md5=off")
	a.addListNote(found.reservedRoles, "these roles are reserved for pgha; their passwords are removed: %s")
	a.addListNote(found.physicalSlots, "these physical replication slots stay on this server and retain WAL: %s; "+
		"let a backup tool's slot follow the primary (pgha config set slots+=NAME), "+
		"and drop the slots of old standbys (SELECT pg_drop_replication_slot('NAME'))")
	a.addListNote(found.tablespaces,
		"before pgha join, create the tablespace directories on the second host, empty and owned by "+patroni.OSUser+": %s")
}

// addLoginNotes lists the authentication methods that stop working and the roles without a password. Peer authentication alone is
// not reported, because it is Debian's default.
func (a *Adoption) addLoginNotes(found catalog) {
	dropped, passwordless := quoteList(found.authMethods), found.passwordlessRoles
	if dropped == "" || dropped == "peer" && len(passwordless) == 0 {
		return
	}
	text := "logins by " + dropped + " and over the socket in /var/run/postgresql stop working: clients need a password"
	if len(passwordless) > 0 {
		text += "; these roles have none, and are locked out until you give them one (pgha user passwd NAME): " + quoteList(passwordless)
	}
	a.notes = append(a.notes, text)
}

// addListNote adds a note that names the items, unless there are none.
func (a *Adoption) addListNote(items []string, format string) {
	if len(items) > 0 {
		a.notes = append(a.notes, fmt.Sprintf(format, quoteList(items)))
	}
}

// quoteList returns the items shell-quoted and comma-separated.
func quoteList(items []string) string {
	var quoted []string
	for _, item := range items {
		quoted = append(quoted, remedy.Quote(item))
	}
	return strings.Join(quoted, ", ")
}
