package daemon

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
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

// retryEtcd is the pause before etcd is started again after an error that an
// operator has to mend, such as a full disk.
const retryEtcd = 5 * time.Second

// lockedTries is how often etcd's files may be found locked, one time after the other.
const lockedTries = 3

// runEtcd starts the etcd member and keeps it. What an operator can mend is
// tried again without a restart of the daemon; a fatal error inside etcd ends
// the daemon, because etcd's own state is then undefined.
func (n *Daemon) runEtcd(ctx context.Context) error {
	fatal := make(chan error, 1)
	if !n.standing.MayStartEtcd(ctx) {
		n.jobsOnly(ctx)
		return nil
	}
	begun, locked := false, 0 // whether a start has failed, and how often its files were locked since
	for ctx.Err() == nil {
		if n.standing.Barred() != nil {
			n.jobsOnly(ctx)
			return nil
		}
		if n.standing.Removal() != nil {
			<-ctx.Done()
			return nil
		}
		trust, err := n.PKI.Trust()
		if err != nil {
			return err
		}
		n.etcdTrust.Store(&trust) // read before etcd does: in doubt it is started once too often
		var srv *embedded.Server
		if err = n.foundAnew(ctx); err == nil {
			srv, err = embedded.Start(ctx, n.etcdConfig(fatal))
		}
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			switch locked++; {
			case !errors.Is(err, embedded.ErrInUse):
				begun, locked = true, 0
			case begun && locked == lockedTries: // a member that has stopped may need a moment
				return fmt.Errorf("%w while it started, and keeps its files locked until this process ends: %w", errEtcdFatal, err)
			}
			n.SetEtcdState(err.Error())
			n.Problem(api.CodeEtcd, err)
			if errors.Is(err, embedded.ErrRemoved) {
				n.standing.EtcdRemoved(ctx)
			}
			if !n.etcdPause(ctx, retryEtcd) {
				return nil
			}
			continue
		}
		n.setEtcd(srv)
		err = n.superviseEtcd(ctx, srv, fatal)
		if ctx.Err() != nil {
			if job := (errEtcdJob{}); errors.As(err, &job) {
				job.done <- ctx.Err() // somebody waits for it
			}
			return nil // stop() ends the server, after the children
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
		if !n.standing.MayServe() {
			continue // it was stopped for that
		}
		n.SetEtcdState(err.Error())
		n.Problem(api.CodeEtcd, err)
		if errors.Is(err, embedded.ErrRemoved) {
			// Nothing that waiting could mend: stay up, say so, serve status.
			n.standing.EtcdRemoved(ctx)
			<-ctx.Done()
			return nil
		}
		if !n.etcdPause(ctx, retryEtcd) {
			return nil
		}
	}
	return nil
}

var errEtcdFatal = errors.New("etcd met a fatal error")

// setEtcd has everybody use the member that runs now; nil: none does.
func (n *Daemon) setEtcd(srv *embedded.Server) {
	if srv != nil { // first, so that whoever sees the member has its store
		n.UseEtcd(srv.Client(), cluster.NewStore(srv.Client(), n.State.ClusterID).WithKey(n.Sealing))
	}
	if n.etcd.Store(srv); srv == nil {
		n.UseEtcd(nil, nil)
	}
}

// superviseEtcd waits until the member is of use, then until it ends.
func (n *Daemon) superviseEtcd(ctx context.Context, srv *embedded.Server, fatal <-chan error) error {
	// A removal stops the member that is in use. One that was just starting was not, yet.
	if n.standing.Removal() != nil {
		return errors.New("this node was removed")
	}
	ready := make(chan error, 1)
	readyCtx, cancel := context.WithCancel(ctx)
	defer cancel()
	// It is not waited for: after a fatal error in etcd its calls may never return.
	go func() { ready <- n.etcdReady(readyCtx, srv) }()
	for {
		select {
		case <-ctx.Done():
			return nil
		case err := <-fatal:
			return fmt.Errorf("%w: %w", errEtcdFatal, err)
		case job := <-n.etcdJobs:
			return errEtcdJob{job}
		case <-n.standing.Bar():
			return errors.New("this node is out of service")
		case <-srv.Done():
			if err := srv.Err(); err != nil {
				return err
			}
			return errors.New("etcd has stopped by itself")
		case err := <-ready:
			if err != nil {
				return err
			}
			ready = nil
		}
	}
}

// etcdReady waits for a leader, founds the cluster's record if this is the
// founder's first start, and lets the rest of the node begin.
func (n *Daemon) etcdReady(ctx context.Context, srv *embedded.Server) error {
	n.SetEtcdState("waiting for a majority")
	n.SetWaiting("waiting for etcd: " + n.votersNeeded())
	for {
		wait, cancel := context.WithTimeout(ctx, 10*time.Second)
		err := srv.WaitReady(wait)
		cancel()
		if err == nil {
			break
		}
		if ctx.Err() != nil {
			return nil
		}
		n.Problem(api.CodeEtcd, err)
		n.TellWaiting()
	}
	n.Problem(api.CodeQuorumWait, nil)
	for n.State.Founder {
		err := n.found(ctx)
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
	n.SetWaiting("reading the cluster's state")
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
		Bootstrap: n.State.Founder && !n.founded.Load(), Profile: embedded.Profile{Heartbeat: config.EtcdHeartbeat, Election: config.EtcdElection},
		FatalFile: n.Paths.EtcdFatal(),
		OnFatal: func(err error) {
			select {
			case fatal <- err:
			default:
			}
		},
		Due: func(last time.Time) bool { return n.Pace.Due(node.Sockets, last) },
		Log: n.opts.Log,
	}
	c.PatroniPrefix = patroni.Prefix(n.Config.Cluster)
	guardEtcd(&c, pki.Identity{ClusterID: n.State.ClusterID, Node: n.Config.Name, Role: n.Config.Role.Own()})
	if n.founded.Load() { // whom to ask if this member's data is lost
		for _, m := range n.World().Members {
			c.InitialCluster[m.Name] = m.PeerURL()
		}
	}
	if n.Config.Role == cluster.RoleData {
		c.ClientURL = "https://" + n.etcdAddr()
	}
	return c
}

// watchKeys wakes the reconciler whenever the roster, the settings or one of
// Patroni's keys change. It ends with ctx.
func (n *Daemon) watchKeys(ctx context.Context, srv *embedded.Server) error {
	go func() {
		for ctx.Err() == nil {
			watched, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
			c := srv.Client()
			own := c.Watch(watched, cluster.NewStore(c, n.State.ClusterID).Prefix(), clientv3.WithPrefix())
			theirs := c.Watch(watched, patroni.Prefix(n.Config.Cluster), clientv3.WithPrefix())
			for open := true; open; {
				var r clientv3.WatchResponse
				select {
				case r, open = <-own:
				case r, open = <-theirs:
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

// votersNeeded names the members that etcd may be waiting for.
func (n *Daemon) votersNeeded() string {
	w := n.World()
	if len(w.Members) <= 1 {
		return "starting this member"
	}
	s := "a majority of its voters must be up ("
	for i, m := range w.Members {
		if i > 0 {
			s += ", "
		}
		s += m.Name
	}
	return s + ")"
}

// etcdAddr is where Patroni finds etcd on this host, and the only address at
// which etcd serves clients: nobody else needs it (docs/design.md).
func (n *Daemon) etcdAddr() string {
	return hostPort(netip.AddrFrom4([4]byte{127, 0, 0, 1}), n.Config.Ports.EtcdClient)
}

func peerURL(a netip.Addr, p cluster.Ports) string { return "https://" + hostPort(a, p.EtcdPeer) }

func hostPort(a netip.Addr, port uint16) string { return netip.AddrPortFrom(a, port).String() }
