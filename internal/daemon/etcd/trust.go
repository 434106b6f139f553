package etcd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
)

const (
	// etcdRestartLockTTL is how many seconds a node that restarts its etcd member may block the restarts of the others.
	etcdRestartLockTTL = 60
	keyEtcdRestartLock = "etcd-turn"
	// commandGrace lets a command that has just begun finish its calls to etcd. The restart cannot wait for all commands to end,
	// because pgha rotate ca waits for the restart.
	commandGrace = 250 * time.Millisecond
)

// TrustMismatch returns why etcd does not yet trust the CAs in ca.crt, or "". etcd reads them only at startup.
func (l *Local) TrustMismatch() string {
	loaded := l.trust.Load()
	if file, err := os.ReadFile(l.n.PKI.CAPath()); err == nil && loaded != nil && bytes.Equal(file, *loaded) {
		return "" // the usual case needs no parsing
	}
	trust, err := l.n.PKI.TrustPEM()
	switch {
	case loaded == nil || err != nil:
		return "its etcd is starting"
	case pki.SameTrust(*loaded, trust):
		return ""
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.restartBlocker != "" {
		return "its etcd has not loaded the CA certificates: " + l.restartBlocker
	}
	return "its etcd is loading the CA certificates"
}

// checkTrust restarts the local etcd member if its trusted CAs differ from the cluster's: one node at a time, and only if a
// quorum remains.
func (l *Local) checkTrust(ctx context.Context) error {
	srv := l.Server()
	if srv == nil {
		return nil
	}
	var reason string
	var err error
	if l.TrustMismatch() != "" && l.n.World().CA != nil {
		reason, err = l.tryRestartEtcd(ctx, srv)
	}
	l.mu.Lock()
	l.restartBlocker = reason
	l.mu.Unlock()
	l.n.ProblemContext(ctx, api.CodeEtcdRestart, err)
	return nil
}

// etcdRestartFacts is the input of decideEtcdRestart.
type etcdRestartFacts struct {
	isVoter     bool
	unreachable []string // other voters that did not answer, or have no leader
	lockHolder  string   // the node that is restarting, or ""
}

// decideEtcdRestart reports whether this node may restart its etcd member now, and if not, why.
func decideEtcdRestart(f etcdRestartFacts) (bool, string) {
	switch {
	case f.lockHolder != "":
		return false, "the restart lock is held by " + f.lockHolder
	case f.isVoter && len(f.unreachable) > 0:
		return false, "a restart now would lose the quorum, because " + strings.Join(f.unreachable, " and ") + " does not answer"
	}
	return true, ""
}

// tryRestartEtcd restarts the member if that is safe, or returns why it must wait.
func (l *Local) tryRestartEtcd(ctx context.Context, srv *embedded.Server) (string, error) {
	callCtx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	st, err := srv.Status(callCtx)
	if err != nil || !st.HasLeader {
		return "etcd has no leader", nil
	}
	c := srv.Client()
	key := cluster.NewStore(c, l.n.State.ClusterID).Prefix() + keyEtcdRestartLock
	f := etcdRestartFacts{isVoter: !st.Learner}
	lock, err := c.Get(callCtx, key)
	if err != nil { // for example during an election
		return "etcd does not answer: " + err.Error(), nil
	}
	if len(lock.Kvs) > 0 && string(lock.Kvs[0].Value) != l.n.Config.Name {
		f.lockHolder = string(lock.Kvs[0].Value)
	}
	healthy := map[uint64]bool{st.MemberID: true}
	// Query the peers now: a cached answer may be from a node that has since gone down.
	for _, r := range l.n.Peers.FetchReports(callCtx, l.n.World().Members) {
		healthy[r.Etcd.MemberID] = r.Etcd.HasLeader
	}
	for _, m := range st.Members {
		if !m.Learner && !healthy[m.ID] {
			f.unreachable = append(f.unreachable, m.Name)
		}
	}
	if ok, reason := decideEtcdRestart(f); !ok {
		return reason, nil
	}
	lease, err := c.Grant(callCtx, etcdRestartLockTTL)
	if err != nil {
		return "etcd does not answer: " + err.Error(), nil
	}
	r, err := c.Txn(callCtx).If(clientv3.Compare(clientv3.CreateRevision(key), "=", 0)).
		Then(clientv3.OpPut(key, l.n.Config.Name, clientv3.WithLease(lease.ID))).Commit()
	if err != nil || !r.Succeeded {
		revokeCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_, _ = c.Revoke(revokeCtx, lease.ID) // otherwise it expires
		return "another node holds the restart lock", nil
	}
	return "", l.restartEtcd(ctx, srv, lease.ID)
}

// restartEtcd restarts the member in this process and releases the restart lock once it is ready.
func (l *Local) restartEtcd(ctx context.Context, srv *embedded.Server, lease clientv3.LeaseID) error {
	ctx, cancel := context.WithTimeout(ctx, etcdRestartLockTTL*time.Second)
	defer cancel()
	l.n.SetEtcdRestarting(true)
	defer l.n.SetEtcdRestarting(false)
	if !poll.Sleep(ctx, commandGrace) {
		return ctx.Err()
	}
	start := time.Now()
	if err := l.deps.Keeper.ExtendLeaseForRestart(); err != nil { // clients must not notice
		return err
	}
	if l.deps.Keeper.IsInstalled() {
		defer l.deps.Keeper.Gate.CancelExtend()
	}
	if err := l.WhileStopped(ctx, func(context.Context) error { return nil }); err != nil {
		return err
	}
	for poll.Sleep(ctx, 20*time.Millisecond) {
		next := l.Server()
		if next == nil || next == srv {
			continue
		}
		if err := next.WaitReady(ctx); err != nil {
			return fmt.Errorf("start etcd again: %w", err)
		}
		l.n.Log.Info("etcd has started again with the new CA certificates", "took", time.Since(start).Round(time.Millisecond))
		l.n.Wake()
		releaseRestartLock(ctx, next, lease)
		return nil
	}
	return fmt.Errorf("start etcd again: %w", ctx.Err())
}

// releaseRestartLock revokes the lock's lease. etcd may briefly have no leader, so it retries until ctx ends, when the lease
// expires anyway.
func releaseRestartLock(ctx context.Context, srv *embedded.Server, lease clientv3.LeaseID) {
	for ctx.Err() == nil {
		callCtx, cancel := context.WithTimeout(ctx, 2*time.Second)
		_, err := srv.Client().Revoke(callCtx, lease)
		cancel()
		if err == nil || errors.Is(err, rpctypes.ErrLeaseNotFound) {
			return
		}
		poll.Sleep(ctx, 100*time.Millisecond)
	}
}
