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

// CredentialKind is the type of client that a credential authenticates.
type CredentialKind string

const (
	// CredentialAdmin is the password of AdminUser. It gives operators read-only access.
	CredentialAdmin CredentialKind = "admin"
	// CredentialScrape is the token of a monitoring system. It is valid only for metrics.
	CredentialScrape CredentialKind = "scrape"
)

// AdminUser is the user name for the [CredentialAdmin] password.
const AdminUser = "admin"

const (
	dirCredentials = "credentials/"
	// maxSecretLen is bcrypt's input limit, in bytes.
	maxSecretLen = 72
)

// Credential is the stored form of a password or token. Every node, including a witness, can verify the secret; only data nodes
// can decrypt it.
type Credential struct {
	Kind   CredentialKind `json:"kind"`
	Hash   string         `json:"hash"`   // bcrypt of a password, SHA-256 in hex of a token
	Sealed []byte         `json:"sealed"` // the secret, encrypted for data nodes
	MadeAt time.Time      `json:"made_at"`
	MadeOn string         `json:"made_on"` // node name
	// Proof is an HMAC that proves that a data node created the credential.
	Proof []byte `json:"proof"`
}

func (c Credential) signedFields() any {
	c.Proof = nil
	return c
}

// Matches reports whether secret is correct. Checking a password deliberately costs 0.1 s of CPU time.
func (c Credential) Matches(secret string) bool {
	if len(secret) > maxSecretLen || c.Hash == "" {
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

// newCredential generates a secret and its stored form.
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
	return "", c, newError(CodeBadRequest, "there is no credential %q: use %s or %s",
		string(kind), string(CredentialAdmin), string(CredentialScrape))
}

// randomPassword returns a 100-bit password that is easy to read and type: five groups of four unambiguous characters.
func randomPassword() (string, error) {
	const alphabet = "abcdefghijkmnpqrstuvwxyz23456789" // 32 characters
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

func credentialLabel(kind CredentialKind) string { return dirCredentials + string(kind) }

// DecryptCredential returns the secret of a credential, for display on a data node.
func DecryptCredential(k SealingKey, clusterID string, c Credential) (string, error) {
	secret, err := Decrypt(k, clusterID, credentialLabel(c.Kind), c.Sealed)
	return string(secret), err
}

// NewCredential generates a secret of the given kind and replaces the existing credential. It requires the sealing key.
func (s *Store) NewCredential(ctx context.Context, kind CredentialKind, node string, now time.Time) (string, Credential, error) {
	if s.sealingKey == nil {
		return "", Credential{}, newError(CodeCannotSign, "a witness cannot create passwords: run this on a data node")
	}
	secret, next, err := newCredential(kind)
	if err != nil {
		return "", Credential{}, fmt.Errorf("create credential: %w", err)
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
	next.MadeAt, next.MadeOn = normalizeTime(now), node
	next.Sealed, err = Encrypt(*s.sealingKey, s.id, credentialLabel(kind), []byte(secret))
	if err != nil {
		return "", Credential{}, err
	}
	next.Proof, err = s.sealingKey.sign(s.id, macKindCredential, next.signedFields())
	if err != nil {
		return "", Credential{}, fmt.Errorf("create credential: %w", err)
	}
	if err := s.put(ctx, key, next, rev); err != nil {
		return "", Credential{}, fmt.Errorf("write credential: %w", err)
	}
	return secret, next, nil
}

// Credentials returns the stored credentials by kind. A data node omits credentials that no data node has signed, and lists them
// in unverified.
func (r *Reader) Credentials(ctx context.Context) (creds map[CredentialKind]Credential, unverified []CredentialKind, err error) {
	dir := r.key(dirCredentials)
	resp, err := r.r.Get(ctx, dir, clientv3.WithPrefix())
	if err != nil {
		return nil, nil, fmt.Errorf("read credentials: %w", err)
	}
	creds = map[CredentialKind]Credential{}
	for _, kv := range resp.Kvs {
		kind := CredentialKind(kv.Key[len(dir):])
		var c Credential
		// A corrupt entry must not prevent a node from reading the rest of its state.
		ok := json.Unmarshal(kv.Value, &c) == nil && c.Kind == kind
		if !ok || r.sealingKey != nil && !r.sealingKey.verify(r.id, macKindCredential, c.signedFields(), c.Proof) {
			unverified = append(unverified, kind)
			continue
		}
		creds[kind] = c
	}
	return creds, unverified, nil
}
