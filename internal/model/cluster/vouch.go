package cluster

import (
	"crypto/hkdf"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"fmt"
)

// The witness is a voter, and raft believes each voter: whoever is root there
// can bring any key into etcd. What makes a node a data node (its entry in the
// roster, the token that it joins with) therefore carries a proof that only data
// nodes can make, with a key derived from the sealing key.

// vouch makes the proof that a data node has written v, which names what it is
// about, under the kind that is given.
func (k SealingKey) vouch(clusterID, kind string, v any) ([]byte, error) {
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

// derive makes another key, for one purpose.
func (k SealingKey) derive(purpose string) ([]byte, error) {
	key, err := hkdf.Key(sha256.New, k[:], nil, purpose, sha256.Size)
	if err != nil {
		return nil, fmt.Errorf("derive key: %w", err)
	}
	return key, nil
}

// SessionKey is the key by which the data nodes sign the sessions of people who
// have logged in: each of them knows it, and no witness.
func (k SealingKey) SessionKey(clusterID string) ([]byte, error) {
	return k.derive("pgha session " + clusterID)
}

// vouches reports whether proof is what vouch makes of v.
func (k SealingKey) vouches(clusterID, kind string, v any, proof []byte) bool {
	want, err := k.vouch(clusterID, kind, v)
	return err == nil && hmac.Equal(want, proof)
}

const (
	proofOfMember     = "member"
	proofOfToken      = "token"
	proofOfCredential = "credential"
)

// proven is what the proof of a member is about.
func (m Member) proven() any {
	return struct {
		Name string
		Role NodeRole
	}{m.Name, m.Role}
}

// proven is what the proof of a token is about: all that does not change when it
// is used.
func (r tokenRecord) proven() any {
	r.UsedBy, r.Wrong, r.RevokedAt, r.Proof = nil, 0, nil, nil
	return r
}

// Confirm says that the member has the role, whatever was stored of it: for a node
// that knows its own, or that makes the others anew. It takes the key to be
// believed.
func (m *Member) Confirm(role NodeRole) { m.Role, m.Unproven = role, false }

// vouched is m as it is to be stored. Without a key it keeps the proof it has.
func (s *Store) vouched(m Member) (Member, error) {
	if m.Role != RoleData {
		m.Proof = nil
		return m, nil
	}
	if s.sealing == nil {
		return m, nil
	}
	var err error
	m.Proof, err = s.sealing.vouch(s.id, proofOfMember, m.proven())
	return m, err
}

// believed is m as it is to be taken: a data node without proof counts as a
// voter alone. Without a key nothing can be checked.
func (s *Reader) believed(m Member) Member {
	if s.sealing == nil || m.Role != RoleData || s.sealing.vouches(s.id, proofOfMember, m.proven(), m.Proof) {
		return m
	}
	m.Role, m.Unproven = RoleWitness, true
	return m
}
