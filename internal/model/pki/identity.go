package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
)

// Role is the purpose of a leaf certificate.
type Role string

// Certificate roles. A witness holds only RoleWitness, so its certificate grants no access to data, regardless of the member list.
const (
	RoleNode     Role = "node"     // pgha itself on a data node: its API and its etcd member
	RoleWitness  Role = "witness"  // the same on a witness
	RolePostgres Role = "postgres" // the PostgreSQL server
	RoleHAProxy  Role = "haproxy"  // HAProxy's health checks and status page
	RolePatroni  Role = "patroni"  // Patroni: REST API, etcd client, replication
	RoleAdmin    Role = "admin"    // the administrator's database sessions
	RolePooler   Role = "pooler"   // PgBouncer, if enabled
)

// Valid reports whether r is one of the roles above.
func (r Role) Valid() bool {
	switch r {
	case RoleNode, RoleWitness, RolePostgres, RoleHAProxy, RolePatroni, RoleAdmin, RolePooler:
		return true
	}
	return false
}

// IsNode reports whether r is pgha's own role on a node of either kind.
func (r Role) IsNode() bool { return r == RoleNode || r == RoleWitness }

// Sentinel errors for errors.Is. The wrapping errors show the actual and expected values.
var (
	// ErrOtherCluster means that a certificate belongs to a different cluster.
	ErrOtherCluster = errors.New("certificate belongs to another cluster")
	// ErrPinMismatch means that the server's certificate does not chain to the pinned CA: the address is wrong, or there is a man
	// in the middle.
	ErrPinMismatch = errors.New("server certificate is not signed by the pinned CA")
	// ErrNoIdentity means that a certificate has no pgha identity, or that the peer presented no verified certificate.
	ErrNoIdentity = errors.New("no pgha identity")
)

const urnPrefix = "urn:pgha:"

var (
	clusterIDRE = regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`)
	nodeRE      = regexp.MustCompile(`^[a-z][a-z0-9_]{0,62}$`)
)

// Identity identifies the holder of a leaf certificate. It is encoded as the URI SAN urn:pgha:CLUSTER-UUID:NODE:ROLE; no field
// can contain a colon.
type Identity struct {
	ClusterID string // UUID in its usual lower-case form
	Node      string // [a-z][a-z0-9_]{0,62}
	Role      Role
}

// String returns the identity as a URI.
func (id Identity) String() string {
	return urnPrefix + id.ClusterID + ":" + id.Node + ":" + string(id.Role)
}

// Validate returns an error that names the first part that is malformed.
func (id Identity) Validate() error {
	if err := validateClusterID(id.ClusterID); err != nil {
		return err
	}
	if !nodeRE.MatchString(id.Node) {
		return fmt.Errorf("node name %q: use 1 to 63 characters from a-z, 0-9 and _, beginning with a letter", id.Node)
	}
	if !id.Role.Valid() {
		return fmt.Errorf("role %q is unknown", id.Role)
	}
	return nil
}

func validateClusterID(s string) error {
	if !clusterIDRE.MatchString(s) {
		return fmt.Errorf("cluster ID %q is not a lower-case UUID", s)
	}
	return nil
}

// ParseIdentity parses the output of Identity.String.
func ParseIdentity(s string) (Identity, error) {
	rest, ok := strings.CutPrefix(s, urnPrefix)
	parts := strings.Split(rest, ":")
	if !ok || len(parts) != 3 {
		return Identity{}, fmt.Errorf("parse identity %q: not of the form %sCLUSTER:NODE:ROLE", s, urnPrefix)
	}
	id := Identity{ClusterID: parts[0], Node: parts[1], Role: Role(parts[2])}
	if err := id.Validate(); err != nil {
		return Identity{}, fmt.Errorf("parse identity %q: %w", s, err)
	}
	return id, nil
}

// IdentityOf returns the identity in cert without verifying the issuer; use PeerIdentity for connections. The error wraps
// ErrNoIdentity if there is none. Multiple identities are also an error.
func IdentityOf(cert *x509.Certificate) (Identity, error) {
	var found []string
	for _, u := range cert.URIs {
		if s := u.String(); strings.HasPrefix(s, urnPrefix) {
			found = append(found, s)
		}
	}
	switch len(found) {
	case 0:
		return Identity{}, fmt.Errorf("certificate %q: %w", cert.Subject, ErrNoIdentity)
	case 1:
		return ParseIdentity(found[0])
	}
	return Identity{}, fmt.Errorf("certificate %q carries %d identities, want one", cert.Subject, len(found))
}

// PeerIdentity returns the identity in the peer's verified certificate. The error wraps ErrNoIdentity if the TLS configuration
// verified no certificate.
func PeerIdentity(cs tls.ConnectionState) (Identity, error) {
	if len(cs.VerifiedChains) == 0 {
		return Identity{}, fmt.Errorf("peer presented no verified certificate: %w", ErrNoIdentity)
	}
	return IdentityOf(cs.VerifiedChains[0][0])
}

// uri returns the identity as a SAN entry.
func (id Identity) uri() *url.URL {
	return &url.URL{Scheme: "urn", Opaque: strings.TrimPrefix(id.String(), "urn:")}
}
