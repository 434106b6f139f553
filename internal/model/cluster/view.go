package cluster

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// kvGetter is the backend of a Reader: etcd or an in-memory view.
type kvGetter interface {
	Get(ctx context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error)
}

// View reads the state for a reconcile pass in one request, at one revision: members, former members, tokens, settings, CA state,
// rotation progress, credentials, extraKeys and, on a data node, the encrypted secrets. An extra key that starts with a slash is
// absolute. The returned Reader serves only these keys, from memory.
func (s *Store) View(ctx context.Context, extraKeys ...string) (*Reader, error) {
	keys := append([]string{keyConfig, keyConfigProof, keyCA}, extraKeys...)
	if s.sealingKey != nil {
		keys = append(keys, keySecrets, keyServerCert)
	}
	var ops []clientv3.Op
	for _, dir := range []string{dirMembers, dirFormer, dirTokens, dirRotationProgress, dirCredentials} {
		ops = append(ops, clientv3.OpGet(s.key(dir), clientv3.WithPrefix()))
	}
	for _, k := range keys {
		if !strings.HasPrefix(k, "/") {
			k = s.key(k)
		}
		ops = append(ops, clientv3.OpGet(k))
	}
	resp, err := s.c.Txn(ctx).Then(ops...).Commit()
	if err != nil {
		return nil, fmt.Errorf("read the cluster's state: %w", err)
	}
	v := &view{rev: resp.Header.Revision}
	for _, r := range resp.Responses {
		v.kvs = append(v.kvs, r.GetResponseRange().Kvs...)
	}
	reader := s.Reader
	reader.r = v
	return &reader, nil
}

// view is an in-memory snapshot of etcd keys.
type view struct {
	rev int64
	kvs []*mvccpb.KeyValue // each range of keys in etcd's order
}

// Get returns a key, or a range of keys in etcd's order.
func (v *view) Get(_ context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	op := clientv3.OpGet(key, opts...)
	from, end := op.KeyBytes(), op.RangeBytes()
	out := &clientv3.GetResponse{Header: &etcdserverpb.ResponseHeader{Revision: v.rev}}
	for _, kv := range v.kvs {
		match := bytes.Equal(kv.Key, from)
		if len(end) > 0 {
			match = bytes.Compare(kv.Key, from) >= 0 && bytes.Compare(kv.Key, end) < 0
		}
		if match {
			out.Kvs = append(out.Kvs, kv)
		}
	}
	out.Count = int64(len(out.Kvs))
	return out, nil
}

// Value decodes the JSON that another package stores under k, relative to [Store.Prefix], into v and returns its revision. ok is
// false if the key does not exist.
func (r *Reader) Value(ctx context.Context, k string, v any) (rev int64, ok bool, err error) {
	return r.get(ctx, r.key(k), v)
}

// Bytes returns the value of an absolute key, or nil if it does not exist.
func (r *Reader) Bytes(ctx context.Context, key string) ([]byte, error) {
	resp, err := r.r.Get(ctx, key)
	if err != nil || len(resp.Kvs) == 0 {
		return nil, err
	}
	return resp.Kvs[0].Value, nil
}

// NewSnapshotReader returns a Reader for the cluster's keys in a full copy of the keyspace, such as an etcd snapshot.
func NewSnapshotReader(keys map[string][]byte, clusterID string, sealingKey *SealingKey) *Reader {
	v := &view{}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		v.kvs = append(v.kvs, &mvccpb.KeyValue{Key: []byte(key), Value: keys[key]})
	}
	reader := NewStore(nil, clusterID).Reader
	reader.r, reader.sealingKey = v, sealingKey
	return &reader
}
