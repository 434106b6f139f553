package cluster

import (
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/google/uuid"
)

// Identity identifies a cluster. It never changes after init.
type Identity struct {
	ID        string    `json:"id"`   // a UUID
	Name      string    `json:"name"` // also Patroni's scope
	CreatedAt time.Time `json:"created_at"`
}

// NewIdentity makes the identity of a new cluster.
func NewIdentity(name string, now time.Time) (Identity, error) {
	if err := ValidateName("cluster name", name); err != nil {
		return Identity{}, err
	}
	id, err := uuid.NewRandom()
	if err != nil {
		return Identity{}, fmt.Errorf("generate cluster id: %w", err)
	}
	return Identity{ID: id.String(), Name: name, CreatedAt: normalizeTime(now)}, nil
}

// Validate checks the cluster ID and name.
func (i Identity) Validate() error {
	if u, err := uuid.Parse(i.ID); err != nil || u.String() != i.ID {
		return fmt.Errorf("cluster id %q is not a UUID in lower case", i.ID)
	}
	return ValidateName("cluster name", i.Name)
}

// NodeRole is a node's function in the cluster.
type NodeRole string

// A data node runs PostgreSQL; a witness only votes.
const (
	RoleData    NodeRole = "data"
	RoleWitness NodeRole = "witness"
)

func (r NodeRole) validate() error {
	if r != RoleData && r != RoleWitness {
		return fmt.Errorf("role %q is not known: use %s or %s", string(r), RoleData, RoleWitness)
	}
	return nil
}

// Ports are the TCP ports of a node.
type Ports struct {
	Postgres   uint16 `json:"postgres" yaml:"postgres"`
	ReadWrite  uint16 `json:"read_write" yaml:"read_write"`
	ReadOnly   uint16 `json:"read_only" yaml:"read_only"`
	Patroni    uint16 `json:"patroni" yaml:"patroni"`
	EtcdClient uint16 `json:"etcd_client" yaml:"etcd_client"`
	EtcdPeer   uint16 `json:"etcd_peer" yaml:"etcd_peer"`
	Stats      uint16 `json:"stats" yaml:"stats"`
	Health     uint16 `json:"health" yaml:"health"`
	API        uint16 `json:"api" yaml:"api"`
}

// DefaultPorts returns the ports of a node whose config names none.
func DefaultPorts() Ports {
	return Ports{
		Postgres: 5442, ReadWrite: 5432, ReadOnly: 5433, Patroni: 8008,
		EtcdClient: 2379, EtcdPeer: 2380, Stats: 8404, Health: 8405, API: 8432,
	}
}

// Port is one of a node's ports.
type Port struct {
	Name    string  // its key in the configuration
	Number  *uint16 // points to the field in Ports
	Owner   string  // the process that listens on it
	Witness bool    // a witness listens on it too
}

// All lists the ports.
func (p *Ports) All() []Port {
	return []Port{
		{"postgres", &p.Postgres, "postgres", false}, {"read_write", &p.ReadWrite, "haproxy", false},
		{"read_only", &p.ReadOnly, "haproxy", false},
		{"patroni", &p.Patroni, "patroni", false}, {"etcd_client", &p.EtcdClient, "pgha", false}, {"etcd_peer", &p.EtcdPeer, "pgha", true},
		{"stats", &p.Stats, "haproxy", false}, {"health", &p.Health, "haproxy", false}, {"api", &p.API, "pgha", true},
	}
}

// Of returns the ports on which the process owner listens.
func (p *Ports) Of(owner string) []uint16 {
	var out []uint16
	for _, port := range p.All() {
		if port.Owner == owner {
			out = append(out, *port.Number)
		}
	}
	return out
}

// Check returns an error for the first zero or duplicate port, and the names of the ports involved.
func (p *Ports) Check() (names []string, err error) {
	taken := map[uint16]string{}
	for _, port := range p.All() {
		n := *port.Number
		if n == 0 {
			return []string{port.Name}, errors.New("0 is out of range: it must be a number from 1 to 65535")
		}
		if other, duplicate := taken[n]; duplicate {
			return []string{port.Name, other}, fmt.Errorf("%d is the port of both %s and %s", n, other, port.Name)
		}
		taken[n] = port.Name
	}
	return nil, nil
}

// MemberState is the progress of a member's join.
type MemberState string

// A member is joining from the moment its token is consumed until its etcd
// member has started.
const (
	StateJoining MemberState = "joining"
	StateMember  MemberState = "member"
)

// Member is a node's entry in the member list.
type Member struct {
	Name     string      `json:"name"`
	Role     NodeRole    `json:"role"`
	Addr     netip.Addr  `json:"addr"`
	Ports    Ports       `json:"ports"`
	SANs     []string    `json:"sans,omitempty"` // load balancer names and addresses configured on this node
	JoinedAt time.Time   `json:"joined_at"`      // while joining: time of the latest attempt
	TokenID  string      `json:"token_id,omitempty"`
	CSRHash  string      `json:"csr_hash,omitempty"`
	State    MemberState `json:"state"`
	Version  string      `json:"version"` // of pgha
	// Site is "" for [DefaultSite]. It never changes.
	Site string `json:"site,omitempty"`
	// Maintenance is set while the node is not to be promoted.
	Maintenance *Maintenance `json:"maintenance,omitempty"`

	// Proof is an HMAC that proves that a data node gave this member the data role.
	Proof []byte `json:"proof,omitempty"`
	// Unproven is set if the entry claims the data role without a valid Proof, which means that no data node wrote it. Role is
	// then RoleWitness.
	Unproven bool `json:"-"`

	// Rev is the etcd revision of this entry as it was read; 0 means that it
	// was not read from the store. [Store.PutMember] compares it.
	Rev int64 `json:"-"`
}

// Maintenance records that an operator has temporarily taken a node out of service.
type Maintenance struct {
	Since  time.Time `json:"since"`
	By     string    `json:"by"` // such as root@n1
	Reason string    `json:"reason,omitempty"`
	// Primary means that the node stays primary because it has no successor.
	Primary bool `json:"primary,omitempty"`
}

// PeerURL is the address at which other etcd members reach this one.
func (m Member) PeerURL() string {
	return "https://" + netip.AddrPortFrom(m.Addr, m.Ports.EtcdPeer).String()
}

// APIAddr is host:port of the member's pgha API.
func (m Member) APIAddr() string {
	return netip.AddrPortFrom(m.Addr, m.Ports.API).String()
}

// Validate returns all errors in the entry.
func (m Member) Validate() error {
	errs := []error{ValidateNodeName(m.Name), m.Role.validate(), validateAddr(m.Addr), validateSANs(m.SANs)}
	if names, err := m.Ports.Check(); err != nil {
		errs = append(errs, fmt.Errorf("port %s: %w", names[0], err))
	}
	if m.State != StateJoining && m.State != StateMember {
		errs = append(errs, fmt.Errorf("member state %q is not known", m.State))
	}
	return errors.Join(errs...)
}

func validateAddr(a netip.Addr) error {
	switch {
	case !a.IsValid():
		return errors.New("the node's address is missing")
	case a.IsUnspecified(), a.IsMulticast(), a.Zone() != "", a.Is4In6():
		return fmt.Errorf("address %s cannot be a node's address: specify the address at which the other nodes reach this node", a)
	}
	return nil
}

// Settings are the cluster-wide settings.
type Settings struct {
	Async      bool           `json:"async"`                 // replicate asynchronously
	Profile    string         `json:"profile"`               // timer profile; see Profiles
	SANs       []string       `json:"sans,omitempty"`        // names and addresses of the load balancer
	ClientNets []netip.Prefix `json:"client_nets,omitempty"` // networks that clients may connect from
	ProbeAddrs []netip.Addr   `json:"probe_addrs,omitempty"` // sources of load balancer probes
	// Strict makes commits wait while no replica is synchronous, instead of acknowledging them on the primary alone.
	Strict bool `json:"strict,omitempty"`
	// Drain is how long an open transaction may run before a planned switchover terminates it, such as "5s". Empty means the default.
	Drain string `json:"drain,omitempty"`
	// Pooler is PgBouncer's mode, one of PoolerModes. Empty disables PgBouncer.
	Pooler string `json:"pooler,omitempty"`
	// PoolSize is the number of server connections per user, database and node in transaction pooling; 0 for [DefaultPoolSize].
	PoolSize int `json:"pool_size,omitzero"`
	// NoPoolReset lets the clients of transaction pooling inherit each other's session state, which saves a round trip.
	NoPoolReset bool `json:"no_pool_reset,omitzero"`
	// DirectPort leads to the primary without the pooler, on every data node; 0 for none.
	DirectPort uint16 `json:"direct_port,omitempty"`
	// Floating has the addresses that follow the primary: at most one for each site.
	Floating []netip.Addr `json:"floating,omitempty"`
	// HostEvents names the cloud whose maintenance notices the nodes poll: "azure", or empty for none.
	HostEvents string `json:"host_events,omitempty"`
	// NoCacheWarming keeps replicas from reading the pages that the primary has cached.
	NoCacheWarming bool `json:"no_cache_warming,omitempty"`
	// UpdateWindow is the maintenance window in the form of [ParseWindow], or empty for none.
	UpdateWindow string `json:"update_window,omitempty"`
	// NoUpdateReboot keeps the window from rebooting hosts.
	NoUpdateReboot bool `json:"no_update_reboot,omitempty"`
	// MD5 allows logins by roles whose password is stored as MD5, for example in an adopted database.
	MD5 bool `json:"md5,omitempty"`
	// Audit logs every login and all DDL.
	Audit bool `json:"audit,omitzero"`
	// Bypass lets clients of the primary's host reach PostgreSQL without HAProxy. Init sets it; an upgrade does not.
	Bypass bool `json:"bypass,omitzero"`
	// HBA are the operator's own lines of pg_hba.conf.
	HBA []string `json:"hba,omitempty"`
	// Slots are physical replication slots that each primary has, for backup tools.
	Slots []string `json:"slots,omitempty"`
	// ExtensionPackages are installed on each new data node. They lack the prefix with the major version: see [ExtensionPackage].
	ExtensionPackages []string `json:"extension_packages,omitzero"`
	// Postgres holds the PostgreSQL parameters for all nodes, by name.
	Postgres map[string]string `json:"postgres,omitempty"`
	// Firewall configures the traffic that nodes accept in addition to the cluster's own.
	Firewall Firewall `json:"firewall,omitzero"`
	// Nodes holds per-node overrides, by node name.
	Nodes map[string]NodeSettings `json:"nodes,omitempty"`
	// Site is the active site, "" for [DefaultSite]. Only a new generation changes it.
	Site string `json:"site,omitempty"`
	// Change is the ID of the change that produced these settings, or 0 if there was none since init.
	Change int64 `json:"change,omitempty"`
}

// NodeSettings are the settings of one node.
type NodeSettings struct {
	Memory   string            `json:"memory,omitempty"` // memory that PostgreSQL is tuned for, such as "4GB"
	Postgres map[string]string `json:"postgres,omitempty"`
	Firewall Firewall          `json:"firewall,omitzero"`
}

// Profiles are the known timer profiles, the default first.
var Profiles = []string{"fast", "instant", "steady", "wide"}

// PoolerModes lists the supported PgBouncer pool modes.
var PoolerModes = []string{"transaction", "session"}

// DefaultPoolSize and MaxPoolSize are the default and the maximum of Settings.PoolSize.
const (
	DefaultPoolSize = 20
	MaxPoolSize     = 1000
)

// ValidatePooler checks a value of Settings.Pooler.
func ValidatePooler(mode string) error {
	if mode == "" || slices.Contains(PoolerModes, mode) {
		return nil
	}
	return fmt.Errorf("pooler must be off, %s, not %q", strings.Join(PoolerModes, " or "), mode)
}

// MaxDrain is the maximum of Settings.Drain.
const MaxDrain = time.Minute

// ParseDrain reads a value of Settings.Drain; "" is 0.
func ParseDrain(text string) (time.Duration, error) {
	if text == "" {
		return 0, nil
	}
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 || d > MaxDrain {
		return 0, fmt.Errorf("drain must be a duration of at most %s, such as 5s, not %q", MaxDrain, text)
	}
	return d, nil
}

// DrainFor returns Drain as a duration, or def if it is not set.
func (s Settings) DrainFor(def time.Duration) time.Duration {
	if d, err := ParseDrain(s.Drain); err == nil && s.Drain != "" {
		return d
	}
	return def
}

// Validate returns all errors in the settings.
func (s Settings) Validate() error {
	errs := []error{validateSANs(s.SANs), ValidatePooler(s.Pooler)}
	if _, err := ParseDrain(s.Drain); err != nil {
		errs = append(errs, err)
	}
	if s.Strict && s.Async {
		errs = append(errs, errors.New("async=on acknowledges commits that are on only one node, which strict=on forbids: "+
			"set one of them to off"))
	}
	if !slices.Contains(Profiles, s.Profile) {
		errs = append(errs, fmt.Errorf("profile %q is not known: use one of %s", s.Profile, strings.Join(Profiles, ", ")))
	}
	for _, p := range s.ClientNets {
		if !p.IsValid() || p != p.Masked() {
			errs = append(errs, fmt.Errorf("client network %s is not a network: did you mean %s", p, p.Masked()))
		}
	}
	for _, a := range s.ProbeAddrs {
		if !a.IsValid() || a.IsUnspecified() || a.IsMulticast() {
			errs = append(errs, fmt.Errorf("probe address %s is not the address of a host", a))
		}
	}
	for _, line := range s.HBA {
		errs = append(errs, validateText("hba rule", line))
	}
	for _, slot := range s.Slots {
		errs = append(errs, ValidateSlot(slot))
	}
	errs = append(errs, validateParameters(s.Postgres), s.Firewall.validate(""))
	for name, n := range s.Nodes {
		errs = append(errs, ValidateName("node name", name), validateText("memory of node "+name, n.Memory),
			validateParameters(n.Postgres), n.Firewall.validate(" of node "+name))
	}
	return errors.Join(errs...)
}

var slotRE = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)

// ValidateSlot checks the name of a replication slot.
func ValidateSlot(name string) error {
	if !slotRE.MatchString(name) {
		return fmt.Errorf("slot name %q is not valid: use up to 63 lower-case letters, digits and '_'", name)
	}
	return nil
}

// maxValueLen limits a value, in bytes, because every join transfers the settings.
const maxValueLen = 4096

// parameterRE also matches extension parameters such as auto_explain.log_analyze.
var parameterRE = regexp.MustCompile(`^[A-Za-z_][A-Za-z0-9_$]*(\.[A-Za-z_][A-Za-z0-9_$]*)*$`)

func validateParameters(p map[string]string) error {
	var errs []error
	for name, value := range p {
		if len(name) > 128 || !parameterRE.MatchString(name) {
			errs = append(errs, fmt.Errorf("%q is not a valid PostgreSQL parameter name", name))
		}
		errs = append(errs, validateText("value of "+name, value))
	}
	return errors.Join(errs...)
}

func validateText(label, s string) error {
	switch {
	case len(s) > maxValueLen:
		return fmt.Errorf("%s is longer than %d bytes", label, maxValueLen)
	case !utf8.ValidString(s) || strings.ContainsFunc(s, unicode.IsControl):
		return fmt.Errorf("%s contains a line break or another control character", label)
	}
	return nil
}

var (
	nameRE = regexp.MustCompile(`^[a-z][a-z0-9_]{0,30}$`)
	dnsRE  = regexp.MustCompile(`^(\*\.)?([A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?\.)*[A-Za-z0-9_]([A-Za-z0-9_-]{0,61}[A-Za-z0-9_])?$`)
)

// reservedNames are common names of other certificates, or refer to another host. PostgreSQL identifies client certificates only
// by common name, so a node called "patroni" would authenticate as Patroni.
var reservedNames = []string{"admin", "haproxy", "localhost", "patroni", "pgha", "pgha_admin", "postgres", "replicator"}

// ValidateName checks a name for use in Patroni, etcd and replication slots. The error starts with kind, such as "cluster name",
// and states the allowed form.
func ValidateName(kind, s string) error {
	if !nameRE.MatchString(s) {
		return fmt.Errorf("%s %q is not allowed: use 1 to 31 characters from a-z, 0-9 and _, beginning with a letter", kind, s)
	}
	return nil
}

// ValidateNodeName is ValidateName for a node; it refuses reserved names too.
func ValidateNodeName(s string) error {
	if slices.Contains(reservedNames, s) {
		return fmt.Errorf("node name %q is reserved: choose another", s)
	}
	return ValidateName("node name", s)
}

// ValidateSAN checks an extra name or address for PostgreSQL's certificate.
func ValidateSAN(s string) error {
	if a, err := netip.ParseAddr(s); err == nil && a.Zone() == "" && !a.IsUnspecified() {
		return nil
	}
	if len(s) > 253 || !dnsRE.MatchString(s) {
		return fmt.Errorf("%q is neither a host name nor an IP address", s)
	}
	return nil
}

// ParseSAN normalizes and validates an extra name or address. It accepts upper case and a trailing dot.
func ParseSAN(s string) (string, error) {
	s = strings.ToLower(strings.TrimSuffix(strings.TrimSpace(s), "."))
	if err := ValidateSAN(s); err != nil {
		return "", err
	}
	last := s[strings.LastIndexByte(s, '.')+1:]
	if _, err := netip.ParseAddr(s); err != nil && strings.Trim(last, "0123456789") == "" {
		return "", fmt.Errorf("%q is not an IP address: use four numbers up to 255, without leading zeros", s)
	}
	return s, nil
}

func validateSANs(sans []string) error {
	var errs []error
	for _, s := range sans {
		errs = append(errs, ValidateSAN(s))
	}
	return errors.Join(errs...)
}

// normalizeTime returns t in a form that compares equal after a round trip through the store.
func normalizeTime(t time.Time) time.Time { return t.UTC().Truncate(time.Millisecond) }
