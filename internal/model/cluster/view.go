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

// source is what a Reader reads from: etcd, or what was read from it at once.
type source interface {
	Get(ctx context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error)
}

// View reads at one revision, in one request, all that a node follows in its
// rounds: roster, former members, tokens, settings, the CA's state, who has taken
// what, the credentials of people and scrapers, and the values under also, of which those
// that begin with a slash are whole keys; a data node the sealed secrets besides. The
// Reader that it returns answers from memory, and finds nothing else.
func (s *Store) View(ctx context.Context, also ...string) (*Reader, error) {
	keys := append([]string{keyConfig, keyCA}, also...)
	if s.sealing != nil {
		keys = append(keys, keySecrets)
	}
	var ops []clientv3.Op
	for _, dir := range []string{dirMembers, dirFormer, dirTokens, dirTaken, dirCredentials} {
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
	of := s.Reader
	of.r = v
	return &of, nil
}

// view is what View has read.
type view struct {
	rev int64
	kvs []*mvccpb.KeyValue // each range of keys in etcd's order
}

// Get finds a key, or the keys of a range in the order in which etcd gave them.
func (v *view) Get(_ context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	op := clientv3.OpGet(key, opts...)
	from, end := op.KeyBytes(), op.RangeBytes()
	out := &clientv3.GetResponse{Header: &etcdserverpb.ResponseHeader{Revision: v.rev}}
	for _, kv := range v.kvs {
		in := bytes.Equal(kv.Key, from)
		if len(end) > 0 {
			in = bytes.Compare(kv.Key, from) >= 0 && bytes.Compare(kv.Key, end) < 0
		}
		if in {
			out.Kvs = append(out.Kvs, kv)
		}
	}
	out.Count = int64(len(out.Kvs))
	return out, nil
}

// Value reads one key below [Store.Prefix] that another package keeps there, as
// JSON into v, with its revision; ok is false when it does not exist.
func (s *Reader) Value(ctx context.Context, k string, v any) (rev int64, ok bool, err error) {
	return s.get(ctx, s.key(k), v)
}

// Bytes reads what stands under a whole key; nil when it does not exist.
func (s *Reader) Bytes(ctx context.Context, key string) ([]byte, error) {
	resp, err := s.r.Get(ctx, key)
	if err != nil || len(resp.Kvs) == 0 {
		return nil, err
	}
	return resp.Kvs[0].Value, nil
}

// ReaderOf reads the cluster's part of a keyspace that was read as a whole, as that of a
// snapshot. sealing is the data nodes' key.
func ReaderOf(keys map[string][]byte, clusterID string, sealing *SealingKey) *Reader {
	v := &view{}
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		v.kvs = append(v.kvs, &mvccpb.KeyValue{Key: []byte(key), Value: keys[key]})
	}
	of := NewStore(nil, clusterID).Reader
	of.r, of.sealing = v, sealing
	return &of
}
