package etcd

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/pg/patroni"
)

// etcdRetryDelay is the delay before etcd is restarted after an error that an operator must fix, such as a full disk.
const etcdRetryDelay = 5 * time.Second

// maxLockedAttempts limits the consecutive starts that find etcd's files locked.
const maxLockedAttempts = 3

// Run starts and supervises the etcd member. Errors that an operator can fix are retried without a daemon restart. A fatal
// error inside etcd stops the daemon, because etcd's state is then undefined.
func (l *Local) Run(ctx context.Context) error {
	fatal := make(chan error, 1)
	if !l.deps.SelfFence.CanStartEtcd(ctx) {
		l.serveEtcdJobs(ctx)
	}
	startFailed, lockedAttempts := false, 0 // attempts count from the last failed start
	for ctx.Err() == nil {
		if l.deps.SelfFence.Fenced() != nil {
			l.serveEtcdJobs(ctx)
			continue
		}
		if l.deps.SelfFence.Removal() != nil {
			<-ctx.Done()
			return nil
		}
		if g := l.deps.SelfFence.Following(); g != nil {
			l.followGeneration(ctx, *g)
			continue
		}
		trust, err := l.n.PKI.TrustPEM()
		if err != nil {
			return err
		}
		l.trust.Store(&trust) // read before etcd does: a race only costs an extra restart
		var srv *embedded.Server
		if err = l.bootstrapFromRestore(ctx); err == nil {
			srv, err = embedded.Start(ctx, l.ServerConfig(fatal))
		}
		l.dataLost.Store(l.isDataLoss(err))
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			switch lockedAttempts++; {
			case !errors.Is(err, embedded.ErrInUse):
				startFailed, lockedAttempts = true, 0
			case startFailed && lockedAttempts == maxLockedAttempts: // a stopped member may hold its locks briefly
				return fmt.Errorf("%w while it started, and keeps its files locked until this process ends: %w", errEtcdFatal, err)
			}
			l.n.SetEtcdState(err.Error())
			l.n.Problem(api.CodeEtcd, err)
			if errors.Is(err, embedded.ErrRemoved) {
				l.deps.SelfFence.OnEtcdRemoved(ctx)
			}
			if !l.waitBeforeEtcdRetry(ctx, etcdRetryDelay) {
				return nil
			}
			continue
		}
		l.Publish(srv)
		err = l.superviseEtcd(ctx, srv, fatal)
		if ctx.Err() != nil {
			if job := (errEtcdJob{}); errors.As(err, &job) {
				job.done <- ctx.Err() // the caller is waiting
			}
			return nil // stop() stops the server after the children
		}
		l.Publish(nil)
		if errors.Is(err, errEtcdFatal) {
			return err
		}
		srv.Stop()
		if job := (errEtcdJob{}); errors.As(err, &job) {
			job.done <- job.run(ctx)
			continue
		}
		if !l.deps.SelfFence.CanServe() || l.deps.SelfFence.Following() != nil {
			continue // stopped deliberately
		}
		l.n.SetEtcdState(err.Error())
		l.n.Problem(api.CodeEtcd, err)
		if errors.Is(err, embedded.ErrRemoved) {
			// Retrying cannot help: stay up and report the removal in status.
			l.deps.SelfFence.OnEtcdRemoved(ctx)
			<-ctx.Done()
			return nil
		}
		if !l.waitBeforeEtcdRetry(ctx, etcdRetryDelay) {
			return nil
		}
	}
	return nil
}

var errEtcdFatal = errors.New("etcd met a fatal error")

// Publish publishes the running member to all components; nil means none runs.
func (l *Local) Publish(srv *embedded.Server) {
	if srv != nil { // first, so that a visible member always has its store
		l.n.SetEtcd(srv.Client(), l.n.NewStore(srv.Client()))
	}
	l.server.Store(srv)
	if srv == nil {
		l.n.SetEtcd(nil, nil)
	}
}

// superviseEtcd waits until the member is ready, then until it stops or must be stopped.
func (l *Local) superviseEtcd(ctx context.Context, srv *embedded.Server, fatal <-chan error) error {
	// A removal stops only the published member, and misses one that was still starting.
	if l.deps.SelfFence.Removal() != nil {
		return errors.New("this node was removed")
	}
	ready := make(chan error, 1)
	readyCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Do not wait for this goroutine: after a fatal etcd error it may block forever.
	go func() { ready <- l.waitEtcdReady(readyCtx, srv) }()
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-fatal:
			return fmt.Errorf("%w: %w", errEtcdFatal, err)
		case job := <-l.jobs:
			return errEtcdJob{job}
		case <-l.deps.SelfFence.FencedNotify():
			return errors.New("this node is out of service")
		case <-l.deps.SelfFence.FollowingNotify():
			if l.deps.SelfFence.Following() != nil {
				return errors.New("the cluster has a new generation")
			}
		case <-srv.Done():
			if err := srv.Err(); err != nil {
				return err
			}
			return errors.New("etcd stopped unexpectedly")
		case err := <-ready:
			if err != nil {
				return err
			}
			ready = nil
		}
	}
}

// waitEtcdReady waits for a leader, writes the cluster record on the bootstrap node's first start, and unblocks the rest of the node.
func (l *Local) waitEtcdReady(ctx context.Context, srv *embedded.Server) error {
	l.n.SetEtcdState("waiting for a majority")
	l.n.SetWaitReason("waiting for etcd: " + l.DescribeQuorumWait())
	for {
		waitCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := srv.WaitReady(waitCtx)
		cancel()
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return nil
		}
		l.n.Problem(api.CodeEtcd, err)
		l.n.Problem(api.CodeQuorumWait, errors.New(l.DescribeQuorumWait()))
	}
	l.n.Problem(api.CodeQuorumWait, nil)
	for l.n.State.IsBootstrapNode {
		err := l.Bootstrap(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			break
		}
		if errors.Is(err, cluster.ErrOtherCluster) {
			return err
		}
		l.n.Problem(api.CodeEtcd, err)
		if !poll.Sleep(ctx, time.Second) {
			return nil
		}
	}
	l.n.Problem(api.CodeEtcd, nil)
	l.n.SetEtcdState(node.EtcdRunning)
	l.n.SetWaitReason("reading the cluster's state")
	l.n.Wake()
	l.deps.Keeper.WatchEtcd(ctx, srv.Client())
	return l.watchKeys(ctx, srv)
}

// ServerConfig returns the member's configuration. The member sends its first fatal error to fatal.
func (l *Local) ServerConfig(fatal chan<- error) embedded.Config {
	bundle := l.n.PKI.BundlePath(l.n.Config.Role.Own())
	c := embedded.Config{
		Name: l.n.Config.Name, DataDir: l.n.Paths.Etcd(),
		PeerURL:  peerURL(l.n.Config.Address, l.n.Config.Ports),
		CertFile: bundle, KeyFile: bundle, CAFile: l.n.PKI.CAPath(),
		Token: l.n.State.ClusterID, InitialCluster: maps.Clone(l.n.State.InitialCluster),
		Bootstrap: l.n.State.IsBootstrapNode && !l.bootstrapped.Load(),
		Profile:   embedded.Profile{Heartbeat: config.EtcdHeartbeatInterval, Election: config.EtcdElectionTimeout},
		FatalFile: l.n.Paths.EtcdFatal(),
		OnFatal: func(err error) {
			select {
			case fatal <- err:
			default:
			}
		},
		Due: func(last time.Time) bool { return l.n.Pacer.IsDue(node.SocketScanInterval, last) },
		Log: l.deps.Log,
	}
	c.PatroniPrefix = patroni.Prefix(l.n.Config.Cluster)
	configureEtcdAuth(&c, pki.Identity{ClusterID: l.n.State.ClusterID, Node: l.n.Config.Name, Role: l.n.Config.Role.Own()})
	if l.bootstrapped.Load() { // peers to contact if this member's data is lost
		for _, m := range l.n.World().Members {
			c.InitialCluster[m.Name] = m.PeerURL()
		}
	}
	if peer := l.deps.SelfFence.JoinPeer(); peer != "" {
		c.InitialCluster = map[string]string{l.n.Config.Name: c.PeerURL, "new-generation": peer}
	}
	if l.n.Config.Role == cluster.RoleData {
		c.ClientURL = "https://" + l.ClientAddr()
	}
	return c
}

// watchKeys wakes the reconciler whenever the member list, the settings or Patroni's keys change, until ctx ends.
func (l *Local) watchKeys(ctx context.Context, srv *embedded.Server) error {
	go func() {
		for ctx.Err() == nil {
			watchCtx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
			c := srv.Client()
			clusterEvents := c.Watch(watchCtx, cluster.NewStore(c, l.n.State.ClusterID).Prefix(), clientv3.WithPrefix())
			patroniEvents := c.Watch(watchCtx, patroni.Prefix(l.n.Config.Cluster), clientv3.WithPrefix())
			for open := true; open; {
				var r clientv3.WatchResponse
				select {
				case r, open = <-clusterEvents:
				case r, open = <-patroniEvents:
				}
				open = open && r.Err() == nil
				l.n.Wake()
			}
			cancel()
			poll.Sleep(ctx, 500*time.Millisecond) // a lost watch costs one poll, no more
		}
	}()
	return nil
}

// DescribeQuorumWait names the members that etcd may be waiting for.
func (l *Local) DescribeQuorumWait() string {
	w := l.n.World()
	if len(w.Members) <= 1 {
		return "starting this member"
	}
	s := "a quorum of its voters must be up ("
	for i, m := range slices.DeleteFunc(slices.Clone(w.Members), w.Settings.IsRemote) {
		if i > 0 {
			s += ", "
		}
		s += m.Name
	}
	return s + ")"
}

// ClientAddr returns etcd's only client address. It is on loopback because only the local Patroni needs it (docs/design/architecture.md).
func (l *Local) ClientAddr() string {
	return hostPort(netip.AddrFrom4([4]byte{127, 0, 0, 1}), l.n.Config.Ports.EtcdClient)
}

func peerURL(a netip.Addr, p cluster.Ports) string { return "https://" + hostPort(a, p.EtcdPeer) }

func hostPort(a netip.Addr, port uint16) string { return netip.AddrPortFrom(a, port).String() }

// followGeneration makes one attempt to join g, while the local etcd member is stopped.
func (l *Local) followGeneration(ctx context.Context, g selffence.Generation) {
	l.n.SetEtcdState("joining a new generation")
	if err := l.deps.Recovery.Follow(ctx, g); err != nil {
		l.n.SetEtcdState(err.Error())
		l.waitBeforeEtcdRetry(ctx, time.Second)
	}
}
