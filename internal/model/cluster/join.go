package cluster

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/internal/model/pki"
)

// MaxClockSkew is how far apart the clocks of two nodes may be.
const MaxClockSkew = 5 * time.Second

// Paths of the join API.
const (
	PathHello = "/v1/hello"
	PathJoin  = "/v1/join"
	PathRenew = "/v1/renew"
)

// Hello is the public information that a member returns to any caller.
type Hello struct {
	ClusterID   string    `json:"cluster_id"`
	ClusterName string    `json:"cluster_name"`
	Node        string    `json:"node"`
	Version     string    `json:"version"`  // of pgha
	PGMajor     int       `json:"pg_major"` // 0 if unknown
	CanSign     bool      `json:"signs"`    // false on a witness, which cannot admit members
	Time        time.Time `json:"time"`
	// APIAddr is the address under which the other members know this one. Versions up to 0.5.0 omit it.
	APIAddr string `json:"api_addr,omitempty"`
	// ExtensionPackages is the setting of that name.
	ExtensionPackages []string `json:"extension_packages,omitempty"`
	// RepositoryUID is this member's UID of postgres if the backups are in a shared directory, and otherwise 0.
	RepositoryUID uint32 `json:"repository_uid,omitempty"`
	// Waiting means that the host is not a member yet and is waiting for the cluster's bootstrap.
	Waiting bool `json:"waiting,omitempty"`
	// CallerName is the name of the member that has the caller's address.
	CallerName string `json:"you,omitempty"`
	// Statement is set if the caller sent the ID of a [SharedSecret] that this host knows.
	Statement *SignedStatement `json:"said,omitempty"`
}

// JoinRequest is a new node's request for membership. [Join] fills in TokenID, Secret and Time.
type JoinRequest struct {
	TokenID string              `json:"token_id"`
	Secret  string              `json:"secret"`
	Name    string              `json:"name"`
	Role    NodeRole            `json:"role"`
	Addr    netip.Addr          `json:"addr"`
	Ports   Ports               `json:"ports"`
	SANs    []string            `json:"sans,omitempty"`
	CSRs    map[pki.Role][]byte `json:"csrs"` // PEM, one for each of the node's certificate roles
	Time    time.Time           `json:"time"`
	Version string              `json:"version"`
	PGMajor int                 `json:"pg_major"` // 0 on a witness
	// DryRun only checks the request. Nothing changes, and the response is empty.
	DryRun bool `json:"dry_run,omitempty"`
}

// JoinResponse holds the data that a new node needs to start.
type JoinResponse struct {
	Identity       `json:"identity"`
	CAPEM          []byte              `json:"ca"`    // contents of ca.crt, signing CA first
	Certs          map[pki.Role][]byte `json:"certs"` // PEM
	Members        []Member            `json:"members"`
	InitialCluster map[string]string   `json:"initial_cluster"` // etcd name to peer URL, including the new node
	Settings       Settings            `json:"settings"`
	Secrets        *Secrets            `json:"secrets,omitempty"`       // data nodes only
	SealedCAKey    []byte              `json:"sealed_ca_key,omitempty"` // data nodes only
	ClusterKey     []byte              `json:"cluster_key,omitempty"`   // data nodes only; see SealingKeyFrom
}

// RenewRequest asks for new certificates, for any of the node's own roles.
type RenewRequest struct {
	CSRs map[pki.Role][]byte `json:"csrs"` // PEM
}

// RenewResponse holds the new certificates.
type RenewResponse struct {
	CAPEM []byte              `json:"ca"`
	Certs map[pki.Role][]byte `json:"certs"` // PEM
}

// wireJSON encodes the request with its secret, which MarshalJSON refuses to do.
func (r JoinRequest) wireJSON() ([]byte, error) {
	type plain JoinRequest
	return json.Marshal(plain(r))
}

// wireJSON encodes the response with its secrets, which MarshalJSON refuses to do.
func (r JoinResponse) wireJSON() ([]byte, error) {
	type plain JoinResponse
	return json.Marshal(struct {
		*plain
		Secrets *plainSecrets `json:"secrets,omitempty"` // shadows the field that refuses to marshal
	}{(*plain)(&r), (*plainSecrets)(r.Secrets)})
}

// CSRHash identifies a join by the public keys of its certificate requests,
// whose signatures are checked: only the holder of the private keys can have
// made them.
func CSRHash(csrs map[pki.Role][]byte) (string, error) {
	h := sha256.New()
	for _, role := range slices.Sorted(maps.Keys(csrs)) {
		block, _ := pem.Decode(csrs[role])
		if block == nil {
			return "", fmt.Errorf("certificate request for %q is not PEM", string(role))
		}
		csr, err := x509.ParseCertificateRequest(block.Bytes)
		if err != nil {
			return "", fmt.Errorf("certificate request for %q: %w", string(role), err)
		}
		if err := csr.CheckSignature(); err != nil {
			return "", fmt.Errorf("certificate request for %q: %w", string(role), err)
		}
		fmt.Fprintf(h, "%d:%s:%d:", len(role), role, len(csr.RawSubjectPublicKeyInfo))
		h.Write(csr.RawSubjectPublicKeyInfo)
	}
	return hex.EncodeToString(h.Sum(nil)), nil
}

// member returns the member list entry for the request.
func (r JoinRequest) member(csrHash string, now time.Time) Member {
	return Member{
		Name: r.Name, Role: r.Role, Addr: r.Addr, Ports: r.Ports, SANs: r.SANs, JoinedAt: normalizeTime(now),
		TokenID: r.TokenID, CSRHash: csrHash, State: StateJoining, Version: r.Version,
	}
}

// validate returns the hash of the request's keys, or all errors that do not depend on cluster state.
func (r JoinRequest) validate() (csrHash string, err error) {
	errs := []error{r.member("", time.Time{}).Validate()}
	if len(r.Version) > 100 {
		errs = append(errs, errors.New("the version is too long"))
	}
	if r.Role.validate() == nil {
		errs = append(errs, checkRoles(r.CSRs, r.Role, true))
	}
	hash, err := CSRHash(r.CSRs)
	if err := errors.Join(append(errs, err)...); err != nil {
		return "", newError(CodeBadRequest, "the join request is not valid: %s", oneLine(err))
	}
	return hash, nil
}

// checkRoles rejects CSRs for roles that the node does not have. With requireAll, it also rejects a missing role.
func checkRoles(csrs map[pki.Role][]byte, node NodeRole, requireAll bool) error {
	allowed := node.Roles()
	for role := range csrs {
		if !slices.Contains(allowed, role) {
			return fmt.Errorf("a %s node gets no certificate for %q", string(node), string(role))
		}
	}
	if len(csrs) == 0 || requireAll && len(csrs) != len(allowed) {
		return fmt.Errorf("certificate requests are missing: got %d, but a %s node needs %d", len(csrs), string(node), len(allowed))
	}
	return nil
}

func oneLine(err error) string { return strings.ReplaceAll(err.Error(), "\n", "; ") }

// joinAction is the effect of a join on the store.
type joinAction int

const (
	joinRefused joinAction = iota
	joinNew                // consume the token and write the member
	joinReplace            // remove the member that the token replaces, then evaluate again
	joinRetry              // an earlier attempt of this join consumed the token
)

// joinFacts is the input of decideJoin. The token's secret has already been verified.
type joinFacts struct {
	token   tokenRecord
	members []Member
	node    string // the member that decides
	version string
	pgMajor int // 0 if unknown
	now     time.Time
}

// decideJoin implements the join policy. It has no side effects.
func decideJoin(f joinFacts, req JoinRequest, csrHash string) (joinAction, error) {
	if err := decideToken(f, req); err != nil {
		return joinRefused, err
	}
	if skew := f.now.Sub(req.Time).Abs(); skew > MaxClockSkew {
		return joinRefused, clockSkewError(skew, f.node, f.now, req.Name, req.Time)
	}
	if !CompatibleVersions(f.version, req.Version) {
		return joinRefused, newError(CodeVersion, "the cluster runs pgha %s, but version %s is installed on %s: "+
			"install the same version on both",
			f.version, req.Version, req.Name)
	}
	if req.Role == RoleData && f.pgMajor != 0 && req.PGMajor != f.pgMajor {
		return joinRefused, newError(CodePGMajor, "the cluster runs PostgreSQL %d, but %s has PostgreSQL %d: "+
			"install PostgreSQL %d on that host",
			f.pgMajor, req.Name, req.PGMajor, f.pgMajor)
	}
	for _, m := range f.members {
		if m.Name == req.Name && m.TokenID == req.TokenID && m.CSRHash == csrHash {
			if m.Addr != req.Addr || m.Ports != req.Ports || m.Role != req.Role {
				return joinRefused, newError(CodeNameTaken,
					"the join of %s was started with a different address, ports or role (address %s): retry with the original values", m.Name, m.Addr)
			}
			return joinRetry, nil
		}
	}
	switch f.token.state(f.now) {
	case TokenUsed:
		return joinRefused, newError(CodeTokenUsed, "the token %s has been used%s: create a new one (pgha token create)",
			f.token.ID, formatTokenUses(f.token))
	case TokenExpired:
		if f.token.isPostdated(f.now) {
			return joinRefused, newError(CodeTokenExpired, "the token %s was created under a fast clock: create a new one (pgha token create)",
				f.token.ID)
		}
		return joinRefused, newError(CodeTokenExpired, "the token %s expired at %s: create a new one (pgha token create)",
			f.token.ID, formatTime(f.token.Expires))
	}
	action := joinNew
	for _, m := range f.members {
		if m.Name == f.token.Replaces && m.TokenID != f.token.ID { // its name and address become free
			action = joinReplace
			continue
		}
		if m.Name == req.Name {
			return joinRefused, newError(CodeNameTaken, "the cluster has a member %s already (%s, %s, since %s): "+
				"choose another name with --name; or run pgha leave on that node, or pgha member replace %s if it is permanently lost",
				m.Name, m.Addr, string(m.State), formatTime(m.JoinedAt), m.Name)
		}
		if m.Addr == req.Addr {
			return joinRefused, newError(CodeAddressTaken, "member %s has the address %s already: each node needs its own", m.Name, m.Addr)
		}
	}
	return action, nil
}

// decideToken checks the token rules that also apply to a retried join.
func decideToken(f joinFacts, req JoinRequest) error {
	switch f.token.state(f.now) {
	case TokenRevoked:
		return newError(CodeTokenRevoked, "the token %s was revoked: create a new one (pgha token create)", f.token.ID)
	case TokenLocked:
		return newError(CodeTokenLocked, "the token %s is locked after %d wrong secrets: create a new one (pgha token create)",
			f.token.ID, f.token.Wrong)
	}
	if req.Role != f.token.Role {
		return newError(CodeTokenRole, "the token %s is for a %s node, but %s is joining as a %s node: create a token for that role",
			f.token.ID, string(f.token.Role), req.Name, string(req.Role))
	}
	if f.token.Name != "" && req.Name != f.token.Name {
		return newError(CodeTokenName, "the token %s is for the node %s, not for %s", f.token.ID, f.token.Name, req.Name)
	}
	return nil
}

// natRemedy ends the refusal of a join through NAT.
const natRemedy = "members must reach each other's addresses without NAT: add a route or a tunnel, and join again (pgha help networks)"

func natError(node string, remote netip.Addr, req JoinRequest) error {
	return newError(CodeConflict, "%s has the address %s, but its request to %s arrives from %s; %s",
		req.Name, req.Addr, node, remote, natRemedy)
}

func formatTokenUses(r tokenRecord) string {
	var b strings.Builder
	for i, u := range r.UsedBy {
		sep := ", "
		if i == 0 {
			sep = " by "
		}
		fmt.Fprintf(&b, "%s%s at %s", sep, u.Name, formatTime(u.At))
	}
	return b.String()
}

func clockSkewError(skew time.Duration, a string, at time.Time, b string, bt time.Time) error {
	const layout = "2006-01-02T15:04:05.000Z"
	return newError(CodeClockSkew, "the clocks are %s apart: %s reports %s, and %s reports %s: "+
		"synchronize both and try again (at most %s is allowed)",
		skew.Round(time.Millisecond), a, at.UTC().Format(layout), b, bt.UTC().Format(layout), MaxClockSkew)
}

func formatTime(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// CompatibleVersions reports whether two pgha versions may run in one cluster: the major versions must be equal and the minor
// versions at most one apart. An unparsable version (a development build) is compatible with any version.
func CompatibleVersions(a, b string) bool {
	aMajor, aMinor, aOK := parseVersion(a)
	bMajor, bMinor, bOK := parseVersion(b)
	if !aOK || !bOK {
		return true
	}
	return aMajor == bMajor && max(aMinor, bMinor)-min(aMinor, bMinor) <= 1
}

func parseVersion(v string) (major, minor uint64, ok bool) {
	if strings.HasPrefix(v, "v0.2.0-1855-") { // the binaries of release 0.3.0 call themselves 0.2.0
		return 0, 3, true
	}
	parts := strings.SplitN(strings.TrimPrefix(v, "v"), ".", 3)
	if len(parts) < 2 {
		return 0, 0, false
	}
	major, err1 := strconv.ParseUint(parts[0], 10, 32)
	minor, err2 := strconv.ParseUint(parts[1], 10, 32)
	return major, minor, err1 == nil && err2 == nil
}
