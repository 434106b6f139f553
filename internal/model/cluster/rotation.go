package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/model/pki"
)

const (
	keyCA               = "ca"
	dirRotationProgress = "taken/"
)

// CAPhase is the phase of a CA rotation.
type CAPhase string

// Phases of a CA rotation (see docs/design/architecture.md).
const (
	CATrust CAPhase = "trust" // both CAs are trusted, the old CA signs
	CASign  CAPhase = "sign"  // both CAs are trusted, the new CA signs
	CADone  CAPhase = "done"  // a single CA, no rotation in progress
)

// CAState lists the CAs that every member must trust, and selects the signing CA. It exists in etcd from the first CA rotation
// on, and each node applies it independently.
//
// A witness has access to all etcd keys and must not be able to make other nodes trust its own CA. Data nodes therefore use an
// encrypted copy of the state; a witness reads a plaintext copy.
type CAState struct {
	// Step increases by one with every change. A node never goes back to a lower step, because old ciphertexts stay valid forever
	// and could be replayed.
	Step  int64   `json:"step"`
	Phase CAPhase `json:"phase"`
	// Signed is set once the new CA has been the signer, even if it no longer is: nodes may hold its certificates.
	Signed bool      `json:"signed,omitempty"`
	Certs  [][]byte  `json:"certs"` // PEM; the first signs
	Keys   [][]byte  `json:"keys"`  // encrypted, in the order of Certs
	By     string    `json:"by"`    // such as root@n1
	At     time.Time `json:"at"`    // when this phase began
}

// TrustPEM returns the contents of ca.crt for this state.
func (s CAState) TrustPEM() []byte { return pki.TrustFile(s.Certs...) }

// StartRotation adds a trusted CA, given its certificate and encrypted key. The current CA keeps signing.
func (s CAState) StartRotation(next, nextKey []byte) (CAState, error) {
	if s.Phase != CADone || len(s.Certs) != 1 || len(s.Keys) != 1 {
		return s, fmt.Errorf("start CA rotation in phase %s: another rotation is already in progress", s.Phase)
	}
	s.Step, s.Phase, s.Signed = s.Step+1, CATrust, false
	s.Certs, s.Keys = [][]byte{s.Certs[0], next}, [][]byte{s.Keys[0], nextKey}
	return s, nil
}

// SignWithNew makes the new CA the signer. The old CA stays trusted.
func (s CAState) SignWithNew() (CAState, error) { return s.swapSigner(CATrust, CASign) }

// SignWithOld makes the old CA the signer again.
func (s CAState) SignWithOld() (CAState, error) { return s.swapSigner(CASign, CATrust) }

func (s CAState) swapSigner(from, to CAPhase) (CAState, error) {
	if s.Phase != from || len(s.Certs) != 2 || len(s.Keys) != 2 {
		return s, fmt.Errorf("the CA rotation cannot go to phase %s from phase %s", to, s.Phase)
	}
	s.Step, s.Phase, s.Signed = s.Step+1, to, true
	s.Certs, s.Keys = [][]byte{s.Certs[1], s.Certs[0]}, [][]byte{s.Keys[1], s.Keys[0]}
	return s, nil
}

// DropInactive keeps only the signing CA, to finish or abort a rotation.
func (s CAState) DropInactive() (CAState, error) {
	if s.Phase == CADone || len(s.Certs) != 2 || len(s.Keys) != 2 {
		return s, errors.New("drop a CA: there is only one")
	}
	s.Step, s.Phase, s.Signed = s.Step+1, CADone, false
	s.Certs, s.Keys = s.Certs[:1:1], s.Keys[:1:1]
	return s, nil
}

// validate rejects a state that a node could not apply.
func (s CAState) validate(clusterID string) error {
	want := map[CAPhase]int{CATrust: 2, CASign: 2, CADone: 1}[s.Phase]
	if want == 0 || len(s.Certs) != want || len(s.Keys) != want {
		return fmt.Errorf("phase %q with %d certificates and %d keys", s.Phase, len(s.Certs), len(s.Keys))
	}
	if _, err := pki.SplitTrustFile(s.TrustPEM()); err != nil {
		return err
	}
	if id, err := pki.ClusterIDOf(s.TrustPEM()); err != nil || id != clusterID {
		return fmt.Errorf("%w: CA of cluster %s, want %s", pki.ErrOtherCluster, id, clusterID)
	}
	return nil
}

// storedCA is the representation of a CAState in etcd.
type storedCA struct {
	State  json.RawMessage `json:"state"`
	Sealed []byte          `json:"sealed"` // State, encrypted for data nodes
}

// CAState returns the CA state and its revision for [Store.PutCAState], or nil if the CA was never rotated. With a key (on a data
// node) it reads only the encrypted copy; without a key (on a witness) it reads the plaintext copy.
func (r *Reader) CAState(ctx context.Context, key *SealingKey) (*CAState, int64, error) {
	var stored storedCA
	rev, ok, err := r.get(ctx, r.key(keyCA), &stored)
	if err != nil {
		return nil, 0, fmt.Errorf("read state of the CA: %w", err)
	}
	if !ok {
		return nil, 0, nil
	}
	data := []byte(stored.State)
	if key != nil {
		if data, err = Decrypt(*key, r.id, keyCA, stored.Sealed); err != nil {
			return nil, 0, fmt.Errorf("read state of the CA: %w", err)
		}
	}
	var state CAState
	if err := json.Unmarshal(data, &state); err != nil {
		return nil, 0, fmt.Errorf("decode state of the CA: %w", err)
	}
	if err := state.validate(r.id); err != nil {
		return nil, 0, fmt.Errorf("read state of the CA: %w", err)
	}
	return &state, rev, nil
}

// PutCAState writes the state and updates the signing key that joins read. It returns [ErrConflict] unless the stored state is
// still at rev (0 if there is none).
func (s *Store) PutCAState(ctx context.Context, key SealingKey, state CAState, rev int64) error {
	state.At = normalizeTime(state.At)
	if err := state.validate(s.id); err != nil {
		return fmt.Errorf("write state of the CA: %w", err)
	}
	data, err := json.Marshal(state)
	if err != nil {
		return fmt.Errorf("encode state of the CA: %w", err)
	}
	encrypted, err := Encrypt(key, s.id, keyCA, data)
	if err != nil {
		return err
	}
	value, err := json.Marshal(storedCA{State: data, Sealed: encrypted})
	if err != nil {
		return fmt.Errorf("encode state of the CA: %w", err)
	}
	if _, err := s.compareAndSwap(ctx, atRevision(s.key(keyCA), rev), clientv3.OpPut(s.key(keyCA), string(value)),
		clientv3.OpPut(s.key(keyCAKey), string(state.Keys[0]))); err != nil {
		return fmt.Errorf("write state of the CA: %w", err)
	}
	return nil
}

// RotationProgress records which CA and secret rotations a node has applied. Each node writes its own record, once all its
// components use the new values.
type RotationProgress struct {
	CA      int64 `json:"ca"`      // CAState.Step
	Secrets int64 `json:"secrets"` // Secrets.Generation
}

// PutRotationProgress records a node's rotation progress.
func (s *Store) PutRotationProgress(ctx context.Context, node string, t RotationProgress) error {
	data, err := json.Marshal(t)
	if err != nil {
		return fmt.Errorf("encode rotation progress of %s: %w", node, err)
	}
	if _, err := s.c.Put(ctx, s.key(dirRotationProgress+node), string(data)); err != nil {
		return fmt.Errorf("write rotation progress of %s: %w", node, err)
	}
	return nil
}

// RotationProgressByNode returns the rotation progress by node name. The result may include former members.
func (r *Reader) RotationProgressByNode(ctx context.Context) (map[string]RotationProgress, error) {
	dir := r.key(dirRotationProgress)
	resp, err := r.r.Get(ctx, dir, clientv3.WithPrefix())
	if err != nil {
		return nil, fmt.Errorf("read rotation progress: %w", err)
	}
	out := map[string]RotationProgress{}
	for _, kv := range resp.Kvs {
		var t RotationProgress
		if err := json.Unmarshal(kv.Value, &t); err != nil {
			return nil, fmt.Errorf("decode %s: %w", kv.Key, err)
		}
		out[string(kv.Key[len(dir):])] = t
	}
	return out, nil
}

// Rotate returns secrets with new passwords. Former passwords are retained, newest first, until [Secrets.WithoutFormer], because
// a node may still require them.
func (s Secrets) Rotate() (Secrets, error) {
	next, err := NewSecrets()
	if err != nil {
		return s, err
	}
	next.Generation = s.Generation + 1
	next.Former[0] = s.PatroniREST
	copy(next.Former[1:], s.Former[:])
	return next, nil
}

// WithoutFormer returns the secrets without former passwords.
func (s Secrets) WithoutFormer() Secrets {
	s.Former = [maxFormerPasswords]string{}
	return s
}

// FormerPasswords returns the former passwords of Patroni's API, the newest
// first.
func (s Secrets) FormerPasswords() []string {
	return slices.DeleteFunc(slices.Clone(s.Former[:]), func(p string) bool { return p == "" })
}

// ReplaceSecrets replaces the encrypted secrets. It returns [ErrConflict] if the stored value no longer equals old.
func (s *Store) ReplaceSecrets(ctx context.Context, old, encrypted []byte) error {
	if bytes.Equal(old, encrypted) {
		return nil
	}
	key := s.key(keySecrets)
	if _, err := s.compareAndSwap(ctx, []clientv3.Cmp{clientv3.Compare(clientv3.Value(key), "=", string(old))},
		clientv3.OpPut(key, string(encrypted))); err != nil {
		return fmt.Errorf("write secrets: %w", err)
	}
	return nil
}

// RevokeTokens revokes all tokens that can still be used and returns their ids.
func (s *Store) RevokeTokens(ctx context.Context) ([]string, error) {
	tokens, err := s.Tokens(ctx)
	if err != nil {
		return nil, err
	}
	var ids []string
	for _, t := range tokens {
		if t.State != TokenValid {
			continue
		}
		if err := s.RevokeToken(ctx, t.ID); err != nil {
			return ids, err
		}
		ids = append(ids, t.ID)
	}
	return ids, nil
}
