package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// Sealed is a T, encoded as JSON and encrypted with the data nodes' key. A witness can neither read nor forge it.
type Sealed[T any] []byte

// Seal encrypts a value for one name in one cluster.
func Seal[T any](key cluster.SealingKey, clusterID, name string, value T) (Sealed[T], error) {
	plain, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	return cluster.Encrypt(key, clusterID, name, plain)
}

// Open reverses [Seal].
func (s Sealed[T]) Open(key cluster.SealingKey, clusterID, name string) (T, error) {
	var value, none T
	plain, err := cluster.Decrypt(key, clusterID, name, s)
	if err != nil {
		return none, err
	}
	if json.Unmarshal(plain, &value) != nil { // its error could quote a secret
		return none, errors.New("another version of pgha wrote the value")
	}
	return value, nil
}

// SealedState is a [StoredState] with secrets. Only data nodes may call Open and Put.
type SealedState[T any] struct{ *StoredState[Sealed[T]] }

// NewSealedState is [NewStoredState] for an encrypted value.
func NewSealedState[T any](n *node.Node, key, subject string) SealedState[T] {
	return SealedState[T]{NewStoredState[Sealed[T]](n, key, subject)}
}

// Open decrypts a value of this state. One that was never stored is zero.
func (s SealedState[T]) Open(sealed Sealed[T]) (value T, err error) {
	if len(sealed) == 0 {
		return value, nil
	}
	return sealed.Open(*s.n.EncryptionKey, s.n.State.ClusterID, s.key)
}

// Put encrypts and stores value, if the key is still at rev.
func (s SealedState[T]) Put(ctx context.Context, value T, rev int64) error {
	sealed, err := Seal(*s.n.EncryptionKey, s.n.State.ClusterID, s.key, value)
	if err != nil {
		return fmt.Errorf("encrypt the state of %s: %w", s.subject, err)
	}
	return s.StoredState.Put(ctx, sealed, rev, nil)
}
