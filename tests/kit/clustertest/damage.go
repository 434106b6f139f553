package clustertest

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/model/cluster"
	"pgha/internal/ops/integrity"
)

// RelationFile returns this machine's path to a relation of the application's database on a host. The host has written all changes.
func (c *Cluster) RelationFile(t *testing.T, host, relation string) string {
	t.Helper()
	c.Query(t, host, "CHECKPOINT")
	position := c.Query(t, host, "SELECT checkpoint_lsn FROM pg_control_checkpoint()")
	AwaitTrue(t, "the replay of the checkpoint", func() bool {
		return c.Query(t, host, "SELECT NOT pg_is_in_recovery() OR pg_last_wal_replay_lsn() > '"+position+"'", "--node", host) == "t"
	})
	c.Query(t, host, "CHECKPOINT", "--node", host)
	return c.Host(host).Path(filepath.Join(DataDir, c.Query(t, host, "SELECT pg_relation_filepath('"+relation+"')")))
}

// DamagePage changes some bytes in the second page of a relation on a host.
func (c *Cluster) DamagePage(t *testing.T, host, relation string) {
	t.Helper()
	f, err := os.OpenFile(c.RelationFile(t, host, relation), os.O_WRONLY|os.O_SYNC, 0)
	Must(t, err)
	_, err = f.WriteAt([]byte("damaged"), 16000)
	Must(t, errors.Join(err, f.Close()))
}

// AgeVerification dates each node's last verification eight days back, which makes the scheduled one due. The channel receives the
// next change of the stored results.
func (c *Cluster) AgeVerification(t testing.TB) clientv3.WatchChan {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), Timeout)
	defer cancel()
	s, err := c.WaitHealthy(ctx, "n1")
	Must(t, err)
	etcd, key := c.EtcdClient(t, "n1"), cluster.NewStore(nil, s.ClusterID).Prefix()+integrity.Key
	stored, err := etcd.Get(ctx, key)
	Must(t, err)
	if len(stored.Kvs) == 0 {
		t.Fatal("no verification is stored")
	}
	var records map[string]map[string]any
	Must(t, json.Unmarshal(stored.Kvs[0].Value, &records))
	for _, record := range records {
		record["verified"] = time.Now().AddDate(0, 0, -8)
	}
	value, err := json.Marshal(records)
	Must(t, err)
	written, err := etcd.Put(ctx, key, string(value))
	Must(t, err)
	return etcd.Watch(t.Context(), key, clientv3.WithRev(written.Header.Revision+1))
}
