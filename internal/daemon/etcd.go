package daemon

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
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

// etcdRetryDelay is the delay before etcd is restarted after an error that an operator must fix, such as a full disk.
const etcdRetryDelay = 5 * time.Second

// maxLockedAttempts limits the consecutive starts that find etcd's files locked.
const maxLockedAttempts = 3

// runEtcd starts and supervises the etcd member. Errors that an operator can fix are retried without a daemon restart. A fatal
// error inside etcd stops the daemon, because etcd's state is then undefined.
func (n *Daemon) runEtcd(ctx context.Context) error {
	fatal := make(chan error, 1)
	if !n.selfFence.CanStartEtcd(ctx) {
		n.serveEtcdJobs(ctx)
		return nil
	}
	startFailed, lockedAttempts := false, 0 // attempts count from the last failed start
	for ctx.Err() == nil {
		if n.selfFence.Fenced() != nil {
			n.serveEtcdJobs(ctx)
			return nil
		}
		if n.selfFence.Removal() != nil {
			<-ctx.Done()
			return nil
		}
		if g := n.selfFence.Following(); g != nil {
			n.followGeneration(ctx, *g)
			continue
		}
		trust, err := n.PKI.TrustPEM()
		if err != nil {
			return err
		}
		n.etcdTrust.Store(&trust) // read before etcd does: a race only costs an extra restart
		var srv *embedded.Server
		if err = n.bootstrapFromRestore(ctx); err == nil {
			srv, err = embedded.Start(ctx, n.etcdConfig(fatal))
		}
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
			n.SetEtcdState(err.Error())
			n.Problem(api.CodeEtcd, err)
			if errors.Is(err, embedded.ErrRemoved) {
				n.selfFence.OnEtcdRemoved(ctx)
			}
			if !n.waitBeforeEtcdRetry(ctx, etcdRetryDelay) {
				return nil
			}
			continue
		}
		n.setEtcd(srv)
		err = n.superviseEtcd(ctx, srv, fatal)
		if ctx.Err() != nil {
			if job := (errEtcdJob{}); errors.As(err, &job) {
				job.done <- ctx.Err() // the caller is waiting
			}
			return nil // stop() stops the server after the children
		}
		n.setEtcd(nil)
		if errors.Is(err, errEtcdFatal) {
			return err
		}
		srv.Stop()
		if job := (errEtcdJob{}); errors.As(err, &job) {
			job.done <- job.run(ctx)
			continue
		}
		if !n.selfFence.CanServe() || n.selfFence.Following() != nil {
			continue // stopped deliberately
		}
		n.SetEtcdState(err.Error())
		n.Problem(api.CodeEtcd, err)
		if errors.Is(err, embedded.ErrRemoved) {
			// Retrying cannot help: stay up and report the removal in status.
			n.selfFence.OnEtcdRemoved(ctx)
			<-ctx.Done()
			return nil
		}
		if !n.waitBeforeEtcdRetry(ctx, etcdRetryDelay) {
			return nil
		}
	}
	return nil
}

var errEtcdFatal = errors.New("etcd met a fatal error")

// setEtcd publishes the running member to all components; nil means none runs.
func (n *Daemon) setEtcd(srv *embedded.Server) {
	if srv != nil { // first, so that a visible member always has its store
		n.SetEtcd(srv.Client(), cluster.NewStore(srv.Client(), n.State.ClusterID).WithKey(n.EncryptionKey))
	}
	if n.etcd.Store(srv); srv == nil {
		n.SetEtcd(nil, nil)
	}
}

// superviseEtcd waits until the member is ready, then until it stops or must be stopped.
func (n *Daemon) superviseEtcd(ctx context.Context, srv *embedded.Server, fatal <-chan error) error {
	// A removal stops only the published member, and misses one that was still starting.
	if n.selfFence.Removal() != nil {
		return errors.New("this node was removed")
	}
	ready := make(chan error, 1)
	readyCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	// Do not wait for this goroutine: after a fatal etcd error it may block forever.
	go func() { ready <- n.waitEtcdReady(readyCtx, srv) }()
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-fatal:
			return fmt.Errorf("%w: %w", errEtcdFatal, err)
		case job := <-n.etcdJobs:
			return errEtcdJob{job}
		case <-n.selfFence.FencedNotify():
			return errors.New("this node is out of service")
		case <-n.selfFence.FollowingNotify():
			if n.selfFence.Following() != nil {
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
func (n *Daemon) waitEtcdReady(ctx context.Context, srv *embedded.Server) error {
	n.SetEtcdState("waiting for a majority")
	n.SetWaitReason("waiting for etcd: " + n.describeQuorumWait())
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
		n.Problem(api.CodeEtcd, err)
		n.ReportQuorumWait()
	}
	n.Problem(api.CodeQuorumWait, nil)
	for n.State.IsBootstrapNode {
		err := n.bootstrapCluster(ctx)
		if ctx.Err() != nil {
			return nil
		}
		if err == nil {
			break
		}
		if errors.Is(err, cluster.ErrOtherCluster) {
			return err
		}
		n.Problem(api.CodeEtcd, err)
		if !node.Sleep(ctx, time.Second) {
			return nil
		}
	}
	n.Problem(api.CodeEtcd, nil)
	n.SetEtcdState(node.EtcdRunning)
	n.SetWaitReason("reading the cluster's state")
	n.Wake()
	n.keeper.WatchEtcd(ctx, srv.Client())
	return n.watchKeys(ctx, srv)
}

func (n *Daemon) etcdConfig(fatal chan<- error) embedded.Config {
	bundle := n.PKI.BundlePath(n.Config.Role.Own())
	c := embedded.Config{
		Name: n.Config.Name, DataDir: n.Paths.Etcd(),
		PeerURL:  peerURL(n.Config.Address, n.Config.Ports),
		CertFile: bundle, KeyFile: bundle, CAFile: n.PKI.CAPath(),
		Token: n.State.ClusterID, InitialCluster: maps.Clone(n.State.InitialCluster),
		Bootstrap: n.State.IsBootstrapNode && !n.bootstrapped.Load(),
		Profile:   embedded.Profile{Heartbeat: config.EtcdHeartbeatInterval, Election: config.EtcdElectionTimeout},
		FatalFile: n.Paths.EtcdFatal(),
		OnFatal: func(err error) {
			select {
			case fatal <- err:
			default:
			}
		},
		Due: func(last time.Time) bool { return n.Pacer.IsDue(node.SocketScanInterval, last) },
		Log: n.opts.Log,
	}
	c.PatroniPrefix = patroni.Prefix(n.Config.Cluster)
	configureEtcdAuth(&c, pki.Identity{ClusterID: n.State.ClusterID, Node: n.Config.Name, Role: n.Config.Role.Own()})
	if n.bootstrapped.Load() { // peers to contact if this member's data is lost
		for _, m := range n.World().Members {
			c.InitialCluster[m.Name] = m.PeerURL()
		}
	}
	if peer := n.selfFence.JoinPeer(); peer != "" {
		c.InitialCluster = map[string]string{n.Config.Name: c.PeerURL, "new-generation": peer}
	}
	if n.Config.Role == cluster.RoleData {
		c.ClientURL = "https://" + n.etcdClientAddr()
	}
	return c
}

// watchKeys wakes the reconciler whenever the member list, the settings or Patroni's keys change, until ctx ends.
func (n *Daemon) watchKeys(ctx context.Context, srv *embedded.Server) error {
	go func() {
		for ctx.Err() == nil {
			watchCtx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
			c := srv.Client()
			clusterEvents := c.Watch(watchCtx, cluster.NewStore(c, n.State.ClusterID).Prefix(), clientv3.WithPrefix())
			patroniEvents := c.Watch(watchCtx, patroni.Prefix(n.Config.Cluster), clientv3.WithPrefix())
			for open := true; open; {
				var r clientv3.WatchResponse
				select {
				case r, open = <-clusterEvents:
				case r, open = <-patroniEvents:
				}
				open = open && r.Err() == nil
				n.Wake()
			}
			cancel()
			node.Sleep(ctx, 500*time.Millisecond) // a lost watch costs one poll, no more
		}
	}()
	return nil
}

// describeQuorumWait names the members that etcd may be waiting for.
func (n *Daemon) describeQuorumWait() string {
	w := n.World()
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

// etcdClientAddr returns etcd's only client address. It is on loopback because only the local Patroni needs it (docs/architecture.md).
func (n *Daemon) etcdClientAddr() string {
	return hostPort(netip.AddrFrom4([4]byte{127, 0, 0, 1}), n.Config.Ports.EtcdClient)
}

func peerURL(a netip.Addr, p cluster.Ports) string { return "https://" + hostPort(a, p.EtcdPeer) }

func hostPort(a netip.Addr, port uint16) string { return netip.AddrPortFrom(a, port).String() }
