package cluster

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"golang.org/x/crypto/bcrypt"
)

// CredentialKind says whom a credential lets in.
type CredentialKind string

const (
	// CredentialAdmin is the password of AdminUser, for people: it lets them see
	// what pgha shows, and change nothing.
	CredentialAdmin CredentialKind = "admin"
	// CredentialScrape is the token of a monitoring system, for metrics alone.
	CredentialScrape CredentialKind = "scrape"
)

// AdminUser is who logs in with the password of [CredentialAdmin].
const AdminUser = "admin"

const (
	dirCredentials = "credentials/"
	// maxSecret is the longest secret that is looked at, in bytes: bcrypt takes no
	// more.
	maxSecret = 72
)

// Credential is what etcd holds of a secret that lets somebody in. Every node, the
// witness too, can check the secret; data nodes alone can show it.
type Credential struct {
	Kind   CredentialKind `json:"kind"`
	Hash   string         `json:"hash"`   // bcrypt of a password, SHA-256 in hex of a token
	Sealed []byte         `json:"sealed"` // the secret, for data nodes
	MadeAt time.Time      `json:"made_at"`
	MadeOn string         `json:"made_on"` // the node
	// Proof shows that a data node has made it.
	Proof []byte `json:"proof"`
}

func (c Credential) proven() any {
	c.Proof = nil
	return c
}

// Matches reports whether the secret is the right one. For a password that takes a
// tenth of a second of a processor on purpose.
func (c Credential) Matches(secret string) bool {
	if len(secret) > maxSecret || c.Hash == "" {
		return false
	}
	if c.Kind == CredentialAdmin {
		return bcrypt.CompareHashAndPassword([]byte(c.Hash), []byte(secret)) == nil
	}
	return subtle.ConstantTimeCompare([]byte(tokenHash(secret)), []byte(c.Hash)) == 1
}

func tokenHash(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// newCredential makes a secret and what is stored of it.
func newCredential(kind CredentialKind) (secret string, c Credential, err error) {
	c.Kind = kind
	switch kind {
	case CredentialAdmin:
		if secret, err = randomPassword(); err != nil {
			return "", c, err
		}
		hash, err := bcrypt.GenerateFromPassword([]byte(secret), bcrypt.DefaultCost)
		c.Hash = string(hash)
		return secret, c, err
	case CredentialScrape:
		if secret, err = randomBase62(43); err != nil {
			return "", c, err
		}
		c.Hash = tokenHash(secret)
		return secret, c, nil
	}
	return "", c, refuse(CodeBadRequest, "there is no credential %q: use %s or %s", string(kind), string(CredentialAdmin), string(CredentialScrape))
}

// randomPassword is made to be read and typed: five groups of four characters, of
// which none looks like another; 100 bits.
func randomPassword() (string, error) {
	const alphabet = "abcdefghijkmnpqrstuvwxyz23456789" // 32
	var raw [20]byte
	if _, err := rand.Read(raw[:]); err != nil {
		return "", err
	}
	var b strings.Builder
	for i, r := range raw {
		if i > 0 && i%4 == 0 {
			b.WriteByte('-')
		}
		b.WriteByte(alphabet[r%32])
	}
	return b.String(), nil
}

func sealedCredential(kind CredentialKind) string { return dirCredentials + string(kind) }

// OpenCredential returns the secret of a credential, for a data node to show.
func OpenCredential(k SealingKey, clusterID string, c Credential) (string, error) {
	secret, err := Open(k, clusterID, sealedCredential(c.Kind), c.Sealed)
	return string(secret), err
}

// NewCredential makes a new secret of the kind, which replaces the one that there
// is. It takes a data node's key.
func (s *Store) NewCredential(ctx context.Context, kind CredentialKind, node string, now time.Time) (string, Credential, error) {
	if s.sealing == nil {
		return "", Credential{}, refuse(CodeCannotSign, "a witness makes no passwords: run this on a data node")
	}
	secret, next, err := newCredential(kind)
	if err != nil {
		return "", Credential{}, fmt.Errorf("make credential: %w", err)
	}
	key := s.key(dirCredentials) + string(kind)
	resp, err := s.r.Get(ctx, key)
	if err != nil {
		return "", Credential{}, fmt.Errorf("read credential: %w", err)
	}
	rev := int64(0)
	for _, kv := range resp.Kvs {
		rev = kv.ModRevision
	}
	next.MadeAt, next.MadeOn = stamp(now), node
	if next.Sealed, err = Seal(*s.sealing, s.id, sealedCredential(kind), []byte(secret)); err != nil {
		return "", Credential{}, err
	}
	if next.Proof, err = s.sealing.vouch(s.id, proofOfCredential, next.proven()); err != nil {
		return "", Credential{}, fmt.Errorf("make credential: %w", err)
	}
	if err := s.put(ctx, key, next, rev); err != nil {
		return "", Credential{}, fmt.Errorf("write credential: %w", err)
	}
	return secret, next, nil
}

// Credentials returns those that there are, by kind. A data node leaves out those
// that no data node has made, and names them in unproven.
func (s *Reader) Credentials(ctx context.Context) (have map[CredentialKind]Credential, unproven []CredentialKind, err error) {
	dir := s.key(dirCredentials)
	resp, err := s.r.Get(ctx, dir, clientv3.WithPrefix())
	if err != nil {
		return nil, nil, fmt.Errorf("read credentials: %w", err)
	}
	have = map[CredentialKind]Credential{}
	for _, kv := range resp.Kvs {
		kind := CredentialKind(kv.Key[len(dir):])
		var c Credential
		// What others have spoilt must not keep a node from all else that it reads.
		ok := json.Unmarshal(kv.Value, &c) == nil && c.Kind == kind
		if !ok || s.sealing != nil && !s.sealing.vouches(s.id, proofOfCredential, c.proven(), c.Proof) {
			unproven = append(unproven, kind)
			continue
		}
		have[kind] = c
	}
	return have, unproven, nil
}
