package patroni

import (
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// Names of database roles and of the certificates that may log in as them.
const (
	Superuser       = "postgres"
	ReplicationUser = "replicator"
	RewindUser      = "rewinder"
	// MonitorUser reads PostgreSQL's statistics, only through the unix socket.
	MonitorUser = "pgha_monitor"
	// ProbeUser logs in as an application does, from the data nodes. It may only connect.
	ProbeUser = "pgha_probe"

	// OSUser runs Patroni and PostgreSQL.
	OSUser = "postgres"

	// CNPatroni is the common name of the certificate in Config.Bundle.
	CNPatroni = "patroni"
	// CNAdmin is the common name of the operator's certificate.
	CNAdmin = "pgha-admin"
)

// A profile selects a consistent set of timeouts for the cluster.
const (
	ProfileFast    = "fast"
	ProfileInstant = "instant" // differs from fast only in the gate
	ProfileSteady  = "steady"
	ProfileWide    = "wide"
)

// Oldest and newest PostgreSQL that Render accepts.
const (
	oldestPostgres = 14
	newestPostgres = 18
)

// Member is the name and endpoints of a data node.
type Member struct {
	Name     string
	Addr     netip.Addr
	Postgres uint16 // PostgreSQL's port
	Patroni  uint16 // the port of Patroni's REST API
}

// Ports are the ports of this node's PostgreSQL and REST API. Both listen only on Config.Addr.
type Ports struct{ Postgres, Patroni uint16 }

// Tags are Patroni's tags of a node.
type Tags struct {
	NoFailover    bool // never promoted
	NoLoadBalance bool // answers 503 to GET /replica
	NoSync        bool // never a synchronous standby
	CloneFrom     bool // preferred source of base backups
}

// Config holds all inputs of Patroni's configuration.
type Config struct {
	Version Version // the installed Patroni
	Scope   string  // the cluster's name; the keys are under Prefix(Scope)
	Name    string  // this node
	Addr    netip.Addr
	Ports   Ports

	DataDir string // PostgreSQL's data directory
	BinDir  string // PostgreSQL's binaries
	PGMajor int    // PostgreSQL's major version, 14 to 18

	SocketDir string // holds PostgreSQL's socket; 0750, owned by OSUser
	LogDir    string // PostgreSQL writes into its subdirectory "postgres", which OSUser must own

	// Bundle is one PEM file with key, certificate and CA, owned by OSUser with
	// mode 0600: the REST API's server and client certificate, the client
	// certificate for etcd and the one for replication. Its CN is CNPatroni.
	Bundle string
	// PostgresBundle is the same for the PostgreSQL server.
	PostgresBundle string
	CAFile         string
	// PostgresCAFile also holds the CAs of database users; empty means CAFile.
	PostgresCAFile string
	// ServerSSLMode and ServerCAFile authenticate the PostgreSQL of other nodes; empty means verify-full and CAFile.
	ServerSSLMode, ServerCAFile string

	EtcdAddr     string // the local etcd, host:port
	RESTUser     string
	RESTPassword string

	Members []Member // all data nodes, this one included
	// ClientNets are networks that may also connect straight to PostgreSQL.
	// Clients that come through HAProxy have a member's address.
	ClientNets []netip.Prefix

	Strict  bool   // commits wait while no replica is synchronous
	Async   bool   // asynchronous replication: unsent commits are lost with the primary
	Profile string // ProfileFast when empty

	MemoryBytes uint64 // of the host
	CPUs        int
	DiskBytes   uint64 // size of the file system that WAL is on
	// DataDiskBytes is the size of the data directory's file system; 0 means DiskBytes.
	DataDiskBytes uint64
	// WALSegmentBytes is 0 while the node has no data. Only an adopted database has another size than 16 MB.
	WALSegmentBytes uint64
	// Tuning holds the performance defaults for this node; see [TuningFacts.Defaults].
	Tuning map[string]string

	Postgres     map[string]string // the operator's parameters for all nodes
	NodePostgres map[string]string // the operator's parameters for this node
	HBA          []string          // the operator's lines of pg_hba.conf; see ParseHBARule
	MD5          bool              // also accept roles with an MD5 password hash
	Audit        bool              // log connections and DDL
	LDAPDir      string            // holds [LDAPOptions] and the lists of users; empty if LDAP was never on

	Slots []string // physical replication slots for non-members

	// PoolerUser is the role that the pooler uses to look up users, with a certificate whose common name is PoolerCN. Empty means
	// no pooler.
	PoolerUser, PoolerCN string

	// Archive is the archive_command for the cluster's backups, or empty. It overrides the operator's.
	Archive string

	Tags Tags
	// PrePromote is a command that must exit 0 before this node is promoted;
	// none when empty.
	PrePromote string
	// BeforeStop is an optional command that Patroni waits for before it stops PostgreSQL. Its exit status is ignored.
	BeforeStop string

	// Restricted makes Patroni ignore commands, paths, libraries and access rules in etcd, and connect only to StatedAddresses.
	Restricted      bool
	StatedAddresses map[string]netip.Addr // by member
}

var namePattern = regexp.MustCompile(`^[a-z0-9](?:[a-z0-9_.-]{0,61}[a-z0-9])?$`)

// NewestPostgres is the newest supported major version of PostgreSQL.
const NewestPostgres = newestPostgres

// CheckPostgresVersion returns an error if pgha does not support this PostgreSQL major version.
func CheckPostgresVersion(major int) error {
	if major < oldestPostgres || major > newestPostgres {
		return fmt.Errorf("PostgreSQL %d is not supported: install %d to %d", major, oldestPostgres, newestPostgres)
	}
	return nil
}

func (c Config) validate() error {
	var errs []error
	addError := func(format string, args ...any) { errs = append(errs, fmt.Errorf(format, args...)) }

	if err := c.Version.CheckSupported(); err != nil {
		errs = append(errs, err)
	}
	if err := CheckPostgresVersion(c.PGMajor); err != nil {
		errs = append(errs, err)
	}
	for label, name := range map[string]string{"scope": c.Scope, "name": c.Name} {
		if !namePattern.MatchString(name) {
			addError("%s %q must be lower-case letters, digits, '-', '_' and '.', at most 63 characters", label, name)
		}
	}
	if !c.Addr.IsValid() || c.Addr.IsUnspecified() {
		addError("address %q is not one that other nodes can reach", c.Addr)
	}
	if c.Ports.Postgres == 0 || c.Ports.Patroni == 0 {
		addError("ports of PostgreSQL and Patroni must be set")
	}
	for label, path := range map[string]string{
		"data directory": c.DataDir, "binary directory": c.BinDir, "socket directory": c.SocketDir,
		"log directory": c.LogDir, "certificate": c.Bundle, "PostgreSQL certificate": c.PostgresBundle, "CA file": c.CAFile,
	} {
		if !filepath.IsAbs(path) {
			addError("path of the %s must be absolute, not %q", label, path)
		}
	}
	if _, err := netip.ParseAddrPort(c.EtcdAddr); err != nil {
		addError("etcd address must be IP:PORT: %w", err)
	}
	if c.RESTUser == "" || c.RESTPassword == "" || strings.Contains(c.RESTUser, ":") {
		addError("user and password of the REST API must be set, and the user name must not contain ':'")
	}
	switch c.Profile {
	case "", ProfileFast, ProfileInstant, ProfileSteady, ProfileWide:
	default:
		addError("profile %q is not one of fast, instant, steady, wide", c.Profile)
	}
	errs = append(errs, validateMembers(c.Members, c.Name)...)
	slices.SortFunc(errs, func(a, b error) int { return strings.Compare(a.Error(), b.Error()) })
	return errors.Join(errs...)
}

// validateMembers also refuses two names that share a replication slot.
func validateMembers(members []Member, self string) []error {
	var errs []error
	seen := map[string]string{}
	for _, m := range members {
		if !namePattern.MatchString(m.Name) || !m.Addr.IsValid() {
			errs = append(errs, fmt.Errorf("member %q with address %q is not valid", m.Name, m.Addr))
			continue
		}
		slot := SlotName(m.Name)
		if other, ok := seen[slot]; ok {
			errs = append(errs, fmt.Errorf("members %q and %q would share the replication slot %q: rename one", other, m.Name, slot))
		}
		seen[slot] = m.Name
	}
	if seen[SlotName(self)] != self {
		errs = append(errs, fmt.Errorf("this node %q is not among the members", self))
	}
	return errs
}

// SlotName returns the name of the replication slot that Patroni uses for the
// member name.
func SlotName(name string) string {
	return strings.NewReplacer("-", "_", ".", "_").Replace(name)
}

func hostPort(addr netip.Addr, port uint16) string {
	return netip.AddrPortFrom(addr, port).String()
}

func itoa[T ~int | ~uint64](n T) string {
	return strconv.FormatInt(int64(n), 10)
}
