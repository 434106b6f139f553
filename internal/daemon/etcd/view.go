package etcd

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/embedded"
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

// serveView answers with the member's status and keys.
func (l *Local) serveView(w http.ResponseWriter, r *http.Request) {
	v, err := l.etcdView(r.Context())
	api.Reply(w, v, err)
}

const etcdViewTimeout = 3 * time.Second

// etcdView reads the local member; it needs no quorum.
func (l *Local) etcdView(ctx context.Context) (v api.EtcdView, err error) {
	srv := l.Server()
	if srv == nil {
		return v, l.n.NotReadyError()
	}
	ctx, cancel := context.WithTimeout(ctx, etcdViewTimeout)
	defer cancel()
	st, err := srv.Status(ctx)
	if err != nil {
		return v, err
	}
	v.Status = toAPIEtcdStatus(st)
	c, err := l.n.Etcd()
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
			if isPublicEtcdKey(key, l.n.State.ClusterID, patroni.Prefix(l.n.Config.Cluster)) {
				k.Value = string(kv.Value)
			}
			v.Keys = append(v.Keys, k)
		}
		if !got.More {
			return v, nil
		}
	}
}

// ErrNotRunning means that the local member is stopped.
var ErrNotRunning = errors.New("etcd is not running")

// MemberStatus returns the local etcd member's view of its cluster.
func (l *Local) MemberStatus(ctx context.Context) (api.EtcdStatus, error) {
	srv := l.Server()
	if srv == nil {
		return api.EtcdStatus{}, ErrNotRunning
	}
	st, err := srv.Status(ctx)
	if err != nil {
		return api.EtcdStatus{}, err
	}
	return toAPIEtcdStatus(st), nil
}

func toAPIEtcdStatus(st embedded.Status) api.EtcdStatus {
	s := api.EtcdStatus{
		MemberID: st.MemberID, LeaderID: st.LeaderID, ClusterID: st.ClusterID, Learner: st.Learner,
		Term: st.Term, Applied: st.Applied, Committed: st.Committed, DBSize: st.DBSize, DBInUse: st.DBInUse,
		Alarms: st.Alarms, HasLeader: st.HasLeader, IsLeader: st.IsLeader, Refused: st.Refused,
		Version: st.Version, ClusterVersion: st.ClusterVersion,
	}
	for _, m := range st.Members {
		s.Members = append(s.Members, api.EtcdMember(m))
	}
	return s
}

// report adds the member's state and its alarms to r.
func (l *Local) report(ctx context.Context, r *api.Report) {
	r.OutOfService = l.outOfService()
	r.Etcd = api.EtcdReport{State: l.n.EtcdState()}
	if st, err := l.MemberStatus(ctx); err == nil {
		r.Etcd = api.EtcdReport{
			State: r.Etcd.State, MemberID: st.MemberID, HasLeader: st.HasLeader, IsLeader: st.IsLeader, Learner: st.Learner,
			Applied: st.Applied, Committed: st.Committed, DBSize: st.DBSize, Refused: st.Refused,
		}
		for _, a := range st.Alarms {
			message := "etcd alarm: " + a
			r.Conditions = append(r.Conditions, api.CodeEtcdAlarm.New(message, "pgha logs etcd").About(a).ShownAs(message))
		}
	}
	r.Etcd.Differs = l.DistrustReason() != ""
	r.Etcd.Unsure = !r.Etcd.Differs && l.PromotionBlocker() != ""
}
