package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"pgha/internal/base/limit"
	"pgha/internal/model/pki"
)

// finishTimeout limits the steps after a token is consumed, which continue if the client disconnects.
const finishTimeout = 30 * time.Second

const secretLookupTimeout = 5 * time.Second

// maxJoinAttempts limits how often a join is evaluated when the member list or the token changes concurrently.
const maxJoinAttempts = 10

// Membership adds etcd members.
type Membership interface {
	// AddLearner adds peerURL as a learner and returns the names and peer URLs of all etcd members. It succeeds if the member
	// already exists, in any role. An unstarted member has no name in etcd and may have any unique map key.
	AddLearner(ctx context.Context, peerURL string) (initialCluster map[string]string, err error)
}

// Replacement describes the replacement of a member by a joining node.
type Replacement struct {
	Old    string // name of the member to remove
	By     string // creator of the token
	Token  string // token ID
	New    Member // the joining node
	DryRun bool   // only check
}

// Server admits new members and renews certificates. Fields are required unless marked optional, and must not change once it
// serves. It is safe for concurrent use and must not be copied.
type Server struct {
	Store      *Store
	Identity   Identity
	Node       string                     // name of this member
	Version    string                     // of pgha
	PGMajor    func() int                 // optional; 0 when not known
	CA         func() (*pki.CA, error)    // nil on a witness
	Trust      func() ([]byte, error)     // optional; ca.crt, which may hold more than CA's certificate
	Key        func() (SealingKey, error) // nil on a witness
	Membership Membership
	// APIAddr, if set, is this member's address and port. A join must then go to it directly, from the new member's own address.
	APIAddr string
	// Replace removes a permanently lost member in favor of a joining node. It returns an [*Error] if the old member may still be
	// alive or the cluster still needs it. If nil, replacements are refused.
	Replace func(context.Context, Replacement) error
	// CheckAdmission, if set, returns an [*Error] to refuse a new member for a reason unknown to the store. replaces names the
	// member being replaced, if any.
	CheckAdmission func(ctx context.Context, m Member, replaces string) error
	OnMember       func(Member) // optional; opens the firewall before the response is sent
	// KnownMembers, if set, returns the last known member list.
	KnownMembers func() []Member
	// ExtensionPackages, if set, returns the last known value of that setting.
	ExtensionPackages func() []string
	RepositoryUID     func() uint32    // optional; see [Hello]
	Now               func() time.Time // optional
	Log               *slog.Logger     // optional

	authFailures limit.Failures
}

func (s *Server) now() time.Time {
	if s.Now == nil {
		return time.Now()
	}
	return s.Now()
}

func (s *Server) log() *slog.Logger {
	if s.Log == nil {
		return slog.New(slog.DiscardHandler)
	}
	return s.Log
}

// Hello returns this member's identity and current time. It does not need etcd.
func (s *Server) Hello() Hello {
	return Hello{
		ClusterID: s.Identity.ID, ClusterName: s.Identity.Name, Node: s.Node, Version: s.Version,
		PGMajor: s.pgMajor(), CanSign: s.canSign(), Time: s.now().UTC(), APIAddr: s.APIAddr,
	}
}

// HelloFor returns the Hello for the caller at remote, with a signed statement if id identifies a shared secret. An unknown id is
// not an error, because the cluster may not have the token yet.
func (s *Server) HelloFor(ctx context.Context, remote netip.Addr, id string, nonce []byte) (Hello, error) {
	h := s.Hello()
	if s.ExtensionPackages != nil {
		h.ExtensionPackages = s.ExtensionPackages()
	}
	if s.RepositoryUID != nil {
		h.RepositoryUID = s.RepositoryUID()
	}
	if s.KnownMembers != nil {
		for _, m := range s.KnownMembers() {
			if m.Addr.Unmap() == remote.Unmap() {
				h.CallerName = m.Name
			}
		}
	}
	if id == "" || !s.canSign() {
		return h, nil
	}
	if len(nonce) != nonceLen {
		return h, newError(CodeBadRequest, "a request with a secret ID needs a nonce of %d bytes", nonceLen)
	}
	ctx, cancel := context.WithTimeout(ctx, secretLookupTimeout)
	defer cancel()
	v, err := s.Store.readJoinView(ctx, id)
	if err != nil || !v.found || len(v.token.Sealed) == 0 {
		return h, err
	}
	sealingKey, err := s.Key()
	if err != nil {
		return h, fmt.Errorf("load sealing key: %w", err)
	}
	key, err := Decrypt(sealingKey, s.Identity.ID, dirTokens+id, v.token.Sealed)
	if err != nil {
		return h, err
	}
	ca, err := s.CA()
	if err != nil {
		return h, fmt.Errorf("load CA: %w", err)
	}
	pin, err := pki.PinOf(ca.CertPEM())
	if err != nil {
		return h, err
	}
	h.Statement, err = signStatement(key, nonce, pin,
		Statement{Node: s.Node, ClusterID: s.Identity.ID, Role: v.token.Role, Expires: v.token.Expires})
	return h, err
}

func (s *Server) canSign() bool { return s.CA != nil && s.Key != nil }

func (s *Server) pgMajor() int {
	if s.PGMajor == nil {
		return 0
	}
	return s.PGMajor()
}

// Join admits a new member. It checks the token and request, signs the certificates, consumes the token and writes the member in
// one transaction, and adds the etcd learner. A refusal (an [*Error]) before the transaction changes only the count of wrong
// secrets. After the transaction, the same request may be retried until it succeeds. Other errors mean that etcd did not respond.
func (s *Server) Join(ctx context.Context, remote netip.Addr, req JoinRequest) (JoinResponse, error) {
	// Evaluate the request at its arrival time, so that slow steps, such as removing a replaced member, neither count as clock
	// skew nor let the token expire.
	receivedAt := s.now()
	if !s.authFailures.Allow(remote, receivedAt) {
		return JoinResponse{}, newError(CodeTooManyAttempts, "too many failed attempts from %s: wait a minute", remote)
	}
	if !s.canSign() {
		return JoinResponse{}, newError(CodeCannotSign, "%s is a witness and cannot admit members: use a data node", s.Node)
	}
	ca, err := s.CA()
	if err != nil {
		return JoinResponse{}, fmt.Errorf("load CA: %w", err)
	}
	key, err := s.Key()
	if err != nil {
		return JoinResponse{}, fmt.Errorf("load sealing key: %w", err)
	}
	for range maxJoinAttempts {
		resp, done, err := s.tryJoin(ctx, remote, req, ca, key, receivedAt)
		if done || err != nil {
			return resp, err
		}
	}
	return JoinResponse{}, newError(CodeUnavailable, "the member list keeps changing: retry the join")
}

// tryJoin evaluates the request against one revision of the store. done is
// false when the store has changed before the result could be written.
func (s *Server) tryJoin(
	ctx context.Context, remote netip.Addr, req JoinRequest, ca *pki.CA, key SealingKey, now time.Time,
) (_ JoinResponse, done bool, err error) {
	v, err := s.Store.readJoinView(ctx, req.TokenID)
	if err != nil {
		return JoinResponse{}, false, err
	}
	if err := s.authenticate(ctx, remote, v, req); err != nil {
		return JoinResponse{}, false, err
	}
	if !key.verify(s.Identity.ID, macKindToken, v.token.signedFields(), v.token.Proof) {
		return JoinResponse{}, false, newError(CodeTokenUnknown,
			"token %s was not created by a data node of cluster %s, or has been modified: revoke it (pgha token revoke %s), "+
				"create another on a data node, and investigate its origin",
			v.token.ID, s.Identity.Name, v.token.ID)
	}
	hash, err := req.validate()
	if err != nil {
		return JoinResponse{}, false, err
	}
	action, err := decideJoin(joinFacts{
		token: v.token, members: v.members, node: s.Node, version: s.Version, pgMajor: s.pgMajor(), now: now,
	}, req, hash)
	if err != nil {
		return JoinResponse{}, false, err
	}
	cert, err := s.Store.ServerCert(ctx, key)
	if err == nil {
		err = cert.checkJoin(req, s.Version)
	}
	if err != nil {
		return JoinResponse{}, false, err
	}
	self := req.member(hash, now)
	self.Site = v.token.Site
	if action == joinRetry {
		for _, m := range v.members {
			if m.Name == self.Name {
				self = memberForRetry(self, m)
			}
		}
	}
	// Sign first, so that a rejected CSR changes nothing.
	resp, err := s.prepareResponse(ca, key, v, self, req.CSRs, now)
	if err != nil {
		return JoinResponse{}, false, err
	}
	if action != joinRetry && s.CheckAdmission != nil {
		if err := s.CheckAdmission(ctx, self, v.token.Replaces); err != nil {
			return JoinResponse{}, false, err
		}
	}
	if s.APIAddr != "" && remote != req.Addr.Unmap() {
		return JoinResponse{}, false, natError(s.Node, remote, req)
	}
	if action == joinReplace {
		if s.Replace == nil {
			return JoinResponse{}, false, newError(CodeCannotSign, "%s cannot replace a member: use another data node", s.Node)
		}
		r := Replacement{Old: v.token.Replaces, By: v.token.CreatedBy, Token: v.token.ID, New: self, DryRun: req.DryRun}
		if err := s.Replace(ctx, r); err != nil {
			return JoinResponse{}, false, err
		}
	}
	if req.DryRun {
		return JoinResponse{}, true, nil
	}
	if action == joinReplace {
		return JoinResponse{}, false, nil // the member list has changed
	}
	written, err := s.Store.admit(ctx, v, self, now)
	if err != nil || !written {
		return JoinResponse{}, false, err
	}
	resp, err = s.finishJoin(ctx, self, resp)
	return resp, true, err
}

// memberForRetry returns the entry to write for a retried join. A finished join keeps its stored entry.
func memberForRetry(self, stored Member) Member {
	if stored.State == StateMember {
		return stored
	}
	self.Rev = stored.Rev
	return self
}

// authenticate checks the secret. An unknown token and a wrong secret look the
// same to the caller; the log tells them apart.
func (s *Server) authenticate(ctx context.Context, remote netip.Addr, v joinView, req JoinRequest) error {
	if v.found && v.token.matches(req.Secret) {
		return nil
	}
	s.authFailures.Record(remote, s.now())
	cause := errors.New("token id is not known")
	if v.found {
		cause = fmt.Errorf("wrong secret for token %s (%d earlier failures)", v.token.ID, v.token.Wrong)
		if err := s.Store.recordWrongSecret(ctx, v.token.ID); err != nil {
			cause = fmt.Errorf("%w; %w", cause, err)
		}
	}
	return newError(CodeTokenUnknown, "the cluster %s does not know this token: it was deleted, or created by another cluster; "+
		"create a new one (pgha token create)",
		s.Identity.Name).withCause(cause)
}

// prepareResponse fills in the fields that do not depend on etcd's membership.
func (s *Server) prepareResponse(
	ca *pki.CA, key SealingKey, v joinView, self Member, csrs map[pki.Role][]byte, now time.Time,
) (JoinResponse, error) {
	members := slices.DeleteFunc(append(slices.Clone(v.members), self), func(m Member) bool {
		return m.Name == v.token.Replaces && m.TokenID != self.TokenID
	})
	certs, err := signCSRs(ca, LeafSpecs(s.Identity, self, members, v.settings), csrs, now)
	if err != nil {
		return JoinResponse{}, err
	}
	trust, err := s.trustPEM(ca)
	if err != nil {
		return JoinResponse{}, err
	}
	resp := JoinResponse{Identity: s.Identity, CAPEM: trust, Certs: certs, Settings: v.settings}
	if self.Role == RoleData {
		secrets, err := DecryptSecrets(key, s.Identity.ID, v.encryptedSecrets)
		if err != nil {
			return JoinResponse{}, err
		}
		resp.Secrets, resp.SealedCAKey, resp.ClusterKey = &secrets, v.encryptedCAKey, key[:]
	}
	return resp, nil
}

// trustPEM returns the CA certificates for a joining node, starting with ca.
func (s *Server) trustPEM(ca *pki.CA) ([]byte, error) {
	if s.Trust == nil {
		return ca.CertPEM(), nil
	}
	trust, err := s.Trust()
	if err != nil {
		return nil, fmt.Errorf("load CA certificates: %w", err)
	}
	if first, err := pki.SigningCert(trust); err != nil || !bytes.Equal(first, ca.CertPEM()) {
		return nil, newError(CodeUnavailable, "%s is switching to a new CA: retry the join", s.Node)
	}
	return trust, nil
}

func signCSRs(ca *pki.CA, specs map[pki.Role]pki.LeafSpec, csrs map[pki.Role][]byte, now time.Time) (map[pki.Role][]byte, error) {
	certs := make(map[pki.Role][]byte, len(csrs))
	for role, csr := range csrs {
		spec, ok := specs[role]
		if !ok {
			return nil, newError(CodeBadRequest, "there is no certificate for %q on this node", string(role))
		}
		cert, err := ca.Sign(csr, spec, now)
		if err != nil {
			return nil, newError(CodeBadRequest, "%s", oneLine(err)).withCause(err)
		}
		certs[role] = cert
	}
	return certs, nil
}

// finishJoin runs the steps after the transaction. Each is idempotent.
func (s *Server) finishJoin(ctx context.Context, self Member, resp JoinResponse) (JoinResponse, error) {
	// Do not leave a half-added member if the client disconnects.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), finishTimeout)
	defer cancel()
	if s.OnMember != nil {
		s.OnMember(self)
	}
	initial, err := s.Membership.AddLearner(ctx, self.PeerURL())
	if err != nil {
		return JoinResponse{}, newError(CodeMembership, "%s is on the member list, but etcd cannot add it yet (%s): "+
			"repeat the same command",
			self.Name, oneLine(err)).withCause(err)
	}
	resp.Members, _, err = s.Store.Members(ctx)
	if err != nil {
		return JoinResponse{}, err
	}
	resp.InitialCluster = initialCluster(initial, resp.Members, self)
	return resp, nil
}

// initialCluster names every peer URL from the member list, because etcd does not know the names of unstarted members.
func initialCluster(etcd map[string]string, members []Member, self Member) map[string]string {
	byURL := map[string]string{self.PeerURL(): self.Name}
	for _, m := range members {
		byURL[m.PeerURL()] = m.Name
	}
	out := map[string]string{self.Name: self.PeerURL()}
	for name, url := range etcd {
		if n, ok := byURL[url]; ok {
			name = n
		}
		out[name] = url
	}
	return out
}

// Renew signs new certificates for peer, which has authenticated with its current node certificate. It returns [ErrNoMember] if
// peer is no longer a member, and [ErrOtherCluster] if peer belongs to another cluster.
func (s *Server) Renew(ctx context.Context, peer pki.Identity, req RenewRequest) (RenewResponse, error) {
	if peer.ClusterID != s.Identity.ID {
		return RenewResponse{}, newError(CodeOtherCluster, "%s belongs to cluster %s, but this is cluster %s (%s)",
			peer.Node, peer.ClusterID, s.Identity.ID, s.Identity.Name)
	}
	if !peer.Role.IsNode() {
		return RenewResponse{}, newError(CodeBadRequest,
			"certificates are renewed with the node's own certificate, not with the one for %q", string(peer.Role))
	}
	if !s.canSign() {
		return RenewResponse{}, newError(CodeCannotSign, "%s is a witness and cannot sign certificates: use a data node", s.Node)
	}
	members, _, err := s.Store.Members(ctx)
	if err != nil {
		return RenewResponse{}, err
	}
	i := slices.IndexFunc(members, func(m Member) bool { return m.Name == peer.Node })
	if i < 0 {
		return RenewResponse{}, noMemberError(peer.Node)
	}
	self := members[i]
	if self.Role.Own() != peer.Role {
		// Only a join, which needs a token, may assign a role.
		return RenewResponse{}, newError(CodeBadRequest, "%s has a %s certificate, but the member list shows it as a %s node: "+
			"remove the node and join it again",
			peer.Node, peer.Role, self.Role)
	}
	if err := checkRoles(req.CSRs, self.Role, false); err != nil {
		return RenewResponse{}, newError(CodeBadRequest, "%s", err)
	}
	set, _, err := s.Store.Settings(ctx)
	if err != nil {
		return RenewResponse{}, err
	}
	ca, err := s.CA()
	if err != nil {
		return RenewResponse{}, fmt.Errorf("load CA: %w", err)
	}
	certs, err := signCSRs(ca, LeafSpecs(s.Identity, self, members, set), req.CSRs, s.now())
	if err != nil {
		return RenewResponse{}, err
	}
	return RenewResponse{CAPEM: ca.CertPEM(), Certs: certs}, nil
}
