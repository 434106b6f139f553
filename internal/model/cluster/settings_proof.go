package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/base/fsx"
)

// Settings name commands, libraries and access rules, so they carry an HMAC too. It has a key of its own, because versions up to 0.4.0
// refuse or drop an unknown field. No other key may sort between keyConfig and keyConfigProof: one range reads both.
const (
	keyConfigProof  = "config-auth"
	macKindSettings = "settings"
)

// StoredSettings are the settings in effect, and what is known about their author.
type StoredSettings struct {
	Settings Settings
	Rev      int64
	// Signed means that a data node wrote the stored value.
	Signed bool
	// Rejected means that the stored value is not in effect, because it is unsigned.
	Rejected bool
}

// WithAccepted returns a copy of the store that replaces unsigned settings by the result of accepted: the settings that the node last
// applied. While accepted returns nil, unsigned settings count, because a data node of an earlier version may have written them.
func (s *Store) WithAccepted(accepted func() *Settings) *Store {
	clone := *s
	clone.accepted = accepted
	return &clone
}

// StoredSettings reads and authenticates the settings. It returns [CodeNoCluster] if there are none.
func (r *Reader) StoredSettings(ctx context.Context) (StoredSettings, error) {
	resp, err := r.r.Get(ctx, r.key(keyConfig), clientv3.WithRange(r.key(keyConfigProof)+"\x00"))
	if err != nil {
		return StoredSettings{}, fmt.Errorf("read settings: %w", err)
	}
	var out StoredSettings
	var value, proof []byte
	for _, kv := range resp.Kvs {
		switch string(kv.Key) {
		case r.key(keyConfig):
			value, out.Rev = kv.Value, kv.ModRevision
		case r.key(keyConfigProof):
			proof = kv.Value
		}
	}
	if value == nil {
		return StoredSettings{}, r.noClusterError()
	}
	if err := json.Unmarshal(value, &out.Settings); err != nil {
		return StoredSettings{}, fmt.Errorf("read settings: decode %s: %w", r.key(keyConfig), err)
	}
	out.Signed = r.sealingKey != nil && r.sealingKey.verify(r.id, macKindSettings, value, proof)
	if out.Signed || r.accepted == nil {
		return out, nil
	}
	if accepted := r.accepted(); accepted != nil {
		effective := decideUnsigned(*accepted, out.Settings)
		out.Rejected = !fsx.SameJSON(effective, out.Settings)
		out.Settings = effective
	}
	return out, nil
}

// decideUnsigned returns the accepted settings with those unsigned changes that a witness makes when it removes a member: it keeps the
// member's load balancer names, and deletes its overrides.
func decideUnsigned(accepted, unsigned Settings) Settings {
	accepted.Postgres = maps.Clone(accepted.Postgres)
	accepted.Nodes = maps.Clone(accepted.Nodes)
	if unsigned.Validate() != nil {
		return accepted
	}
	accepted.SANs = unsigned.SANs
	for name := range accepted.Nodes {
		if _, kept := unsigned.Nodes[name]; !kept {
			delete(accepted.Nodes, name)
		}
	}
	return accepted
}

// settingsWrites returns the writes that store the settings, with their HMAC if the store has the sealing key.
func (s *Store) settingsWrites(set Settings) ([]clientv3.Op, error) {
	value, err := json.Marshal(set)
	if err != nil {
		return nil, fmt.Errorf("encode settings: %w", err)
	}
	writes := []clientv3.Op{clientv3.OpPut(s.key(keyConfig), string(value))}
	if s.sealingKey == nil {
		return writes, nil
	}
	proof, err := s.sealingKey.sign(s.id, macKindSettings, value)
	return append(writes, clientv3.OpPut(s.key(keyConfigProof), string(proof))), err
}

// SignSettings adds the HMAC to the stored settings, which keep their revision. It returns [ErrConflict] unless that revision is rev.
func (s *Store) SignSettings(ctx context.Context, rev int64) error {
	value, err := s.Bytes(ctx, s.key(keyConfig))
	if err != nil {
		return fmt.Errorf("read settings: %w", err)
	}
	proof, err := s.sealingKey.sign(s.id, macKindSettings, value)
	if err != nil {
		return err
	}
	_, err = s.compareAndSwap(ctx, atRevision(s.key(keyConfig), rev), clientv3.OpPut(s.key(keyConfigProof), string(proof)))
	return err
}
