package cluster

import (
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
)

// Raft trusts every voter, so root on a witness can write any etcd key. The records that make a node a data node (its member
// entry and join token) therefore carry an HMAC. Only data nodes can compute it, because its key is derived from the sealing key.

// sign returns the HMAC of v for the given kind of record. v must identify its subject.
func (k SealingKey) sign(clusterID, kind string, v any) ([]byte, error) {
	key, err := k.derive("pgha proof " + clusterID + " " + kind)
	if err != nil {
		return nil, err
	}
	data, err := json.Marshal(v)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", kind, err)
	}
	mac := hmac.New(sha256.New, key)
	mac.Write(data)
	return mac.Sum(nil), nil
}

// derive returns a subkey for one purpose.
func (k SealingKey) derive(purpose string) ([]byte, error) {
	key, err := hkdf.Key(sha256.New, k[:], nil, purpose, sha256.Size)
	if err != nil {
		return nil, fmt.Errorf("derive key: %w", err)
	}
	return key, nil
}

// SessionKey returns the key that signs login sessions. All data nodes know it; witnesses do not.
func (k SealingKey) SessionKey(clusterID string) ([]byte, error) {
	return k.derive("pgha session " + clusterID)
}

// ProbePassword returns the password with which the data nodes test clients' logins.
func (k SealingKey) ProbePassword() (string, error) {
	key, err := k.derive("pgha probe")
	return hex.EncodeToString(key), err
}

// verify reports whether proof is the HMAC of v.
func (k SealingKey) verify(clusterID, kind string, v any, proof []byte) bool {
	want, err := k.sign(clusterID, kind, v)
	return err == nil && hmac.Equal(want, proof)
}

const (
	macKindMember     = "member"
	macKindToken      = "token"
	macKindCredential = "credential"
)

// signedFields returns the fields that a member's HMAC covers.
func (m Member) signedFields() any {
	return struct {
		Name string
		Role NodeRole
		Site string `json:",omitempty"`
	}{m.Name, m.Role, m.Site}
}

// signedFields returns the fields that a token's HMAC covers: all that do not change with use.
func (r tokenRecord) signedFields() any {
	r.UsedBy, r.Wrong, r.RevokedAt = nil, 0, nil
	r.Proof = nil
	return r
}

// Confirm sets the member's role regardless of the stored value and clears Unproven. It is for a node that knows its own role or
// recreates the other members. The entry is trusted only if it is written with the sealing key.
func (m *Member) Confirm(role NodeRole) { m.Role, m.Unproven = role, false }

func (s *Store) signMember(m Member) (Member, error) { return SignMember(s.sealingKey, s.id, m) }

// SignMember returns m with its HMAC. Without a key, m keeps its existing HMAC.
func SignMember(key *SealingKey, clusterID string, m Member) (Member, error) {
	if m.Role != RoleData {
		m.Proof = nil
		return m, nil
	}
	if key == nil {
		return m, nil
	}
	var err error
	m.Proof, err = key.sign(clusterID, macKindMember, m.signedFields())
	return m, err
}

func (r *Reader) verifyMember(m Member) Member { return VerifyMember(r.sealingKey, r.id, m) }

// VerifyMember returns m, downgraded to a witness if it claims the data role without a valid HMAC. Without a key, nothing is checked.
func VerifyMember(key *SealingKey, clusterID string, m Member) Member {
	if key == nil || m.Role != RoleData || key.verify(clusterID, macKindMember, m.signedFields(), m.Proof) {
		return m
	}
	m.Role, m.Unproven = RoleWitness, true
	return m
}
