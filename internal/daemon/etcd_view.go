package daemon

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

// isPublicEtcdKey reports whether a key's value may be displayed. Patroni's keys, the gate record, the member list and the
// settings may; secrets, tokens and keys added by later versions may not.
func isPublicEtcdKey(key, clusterID, patroniPrefix string) bool {
	prefix := cluster.Root + clusterID + "/"
	return strings.HasPrefix(key, patroniPrefix) || strings.HasPrefix(key, node.GatePrefix) ||
		key == prefix+"identity" || key == prefix+"config" || strings.HasPrefix(key, prefix+"members/")
}

func (n *Daemon) etcdHandler(w http.ResponseWriter, r *http.Request) {
	v, err := n.etcdView(r.Context())
	api.Reply(w, v, err)
}

const etcdViewTimeout = 3 * time.Second

// etcdView reads the local member; it needs no quorum.
func (n *Daemon) etcdView(ctx context.Context) (v api.EtcdView, err error) {
	srv := n.etcd.Load()
	if srv == nil {
		return v, n.NotReadyError()
	}
	ctx, cancel := context.WithTimeout(ctx, etcdViewTimeout)
	defer cancel()
	st, err := srv.Status(ctx)
	if err != nil {
		return v, err
	}
	v.Status = toAPIEtcdStatus(st)
	c, err := n.Etcd()
	if err != nil {
		return v, err
	}
	for from := "\x00"; ; {
		got, err := c.Get(ctx, from, clientv3.WithFromKey(), clientv3.WithSerializable(), clientv3.WithLimit(1000))
		if err != nil {
			return v, fmt.Errorf("read etcd's keys: %w", err)
		}
		for _, kv := range got.Kvs {
			key := string(kv.Key)
			from = key + "\x00"
			if strings.HasPrefix(key, node.EventPrefix) {
				continue // shown by pgha events
			}
			k := api.EtcdKey{Key: key, Revision: kv.ModRevision, Size: len(kv.Value)}
			if kv.Lease != 0 {
				k.Lease = fmt.Sprintf("%x", kv.Lease)
			}
			if isPublicEtcdKey(key, n.State.ClusterID, patroni.Prefix(n.Config.Cluster)) {
				k.Value = string(kv.Value)
			}
			v.Keys = append(v.Keys, k)
		}
		if !got.More {
			return v, nil
		}
	}
}
