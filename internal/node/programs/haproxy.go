package programs

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"
	"time"

	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/pg/haproxy"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

func (ps *Manager) haproxyMasterSocket() string {
	return filepath.Join(ps.n.Paths.HAProxyRun(), "master.sock")
}

// HAProxyMaster returns a client for HAProxy's master process.
func (ps *Manager) HAProxyMaster() haproxy.Master {
	return haproxy.Master{Socket: ps.haproxyMasterSocket()}
}

func (ps *Manager) haproxySpec() supervisor.Spec {
	return supervisor.Spec{
		Name: "haproxy", Path: haproxyBin,
		Args: []string{"-W", "-S", ps.haproxyMasterSocket(), "-f", ps.n.Paths.HAProxyCfg()},
		Env:  supervisor.PlainEnv, Dir: "/", OOMScoreAdj: oomScore(haproxyOOM), Confine: ps.proxyPolicy(),
		User: ps.host.Owners.HAProxy, Marker: ps.n.State.ClusterID + "/haproxy",
		RunDir: ps.n.Paths.Run, LogFile: filepath.Join(ps.n.Paths.Log, "haproxy.log"), LogMax: logMax, LogKeep: logKeep,
		ParseLine:  haproxy.ParseLogLine,
		StopSignal: syscall.SIGTERM, Grace: 5 * time.Second, KillGroup: true,
		Limits: supervisor.Limits{NoFile: fileLimit(haproxyFileLimit)},
		Restart: supervisor.RestartPolicy{MinBackoff: 10 * time.Millisecond, MaxBackoff: 5 * time.Second,
			Budget: supervisor.Budget{Failures: 10, HalfLife: 30 * time.Second}},
		Health: func(ctx context.Context) error {
			_, err := ps.Runtime.Info(ctx)
			return err
		},
		HealthEvery: 2 * time.Second, HealthTimeout: 2 * time.Second, HealthFailures: 3,
	}
}

// longWaitGracePeriod is how long after planned downtime new sessions still use the extended wait timeout.
const longWaitGracePeriod = 20 * time.Second

// backendServers returns the data nodes as HAProxy servers.
func (ps *Manager) backendServers(w node.World) (servers []haproxy.Server) {
	for _, m := range w.Members {
		if m.Role == cluster.RoleData {
			servers = append(servers, haproxy.Server{Name: m.Name, Addr: m.Addr, Postgres: m.Ports.Postgres, Patroni: m.Ports.Patroni,
				Health: m.Ports.Health, OtherSite: w.InDifferentSites(ps.n.Config.Name, m.Name)})
		}
	}
	return servers
}

// primaryDistance tracks whether the primary is, or is about to be, in another site.
type primaryDistance struct {
	distant atomic.Bool
	until   time.Time // reconciler only
}

// observe stays true for a while after the primary has moved here, because a reload would strand the sessions that wait for it.
func (d *primaryDistance) observe(w node.World, self string, now time.Time) bool {
	if w.IsRemote(self) || w.InDifferentSites(self, w.MovingTo) || w.InDifferentSites(self, w.View.Leader) ||
		d.distant.Load() && w.View.Leader == "" {
		d.until = now.Add(longWaitGracePeriod)
	}
	d.distant.Store(d.until.After(now))
	return d.distant.Load()
}

// AttemptTimeout returns the duration of one attempt of HAProxy to connect to the primary.
func (ps *Manager) AttemptTimeout() time.Duration {
	return haproxy.Config{Profile: ps.n.World().Settings.Profile, DistantPrimary: ps.distance.distant.Load()}.AttemptTimeout()
}

const minClientLimit = 2000

// clientLimit returns the maximum number of concurrent clients. It is at least max_connections, so every client that PostgreSQL
// can accept reaches it.
func (ps *Manager) clientLimit(w node.World) int {
	cfg := ps.PatroniConfig(w)
	shared, _ := patroni.SharedParameters(patroni.PatchedDynamic(w.View.Config, cfg), cfg)
	n, _ := strconv.Atoi(shared["max_connections"]) // "" before there is a database
	return max(minClientLimit, n)
}

// ReconcileHAProxy renders HAProxy's configuration and starts or reloads it.
func (ps *Manager) ReconcileHAProxy(ctx context.Context, w node.World) error {
	if w.Secrets == nil {
		// HAProxy needs no etcd: the last configuration is valid until a new member list is read.
		if _, err := os.Stat(ps.n.Paths.HAProxyCfg()); err == nil && ps.HAProxy.Status().State == supervisor.Stopped {
			return ps.start(ctx, ps.HAProxy)
		}
		return nil
	}
	c := haproxy.Config{
		Self: ps.n.Config.Name,
		Ports: haproxy.Ports{ReadWrite: ps.n.Config.Ports.ReadWrite, ReadOnly: ps.n.Config.Ports.ReadOnly,
			Stats: ps.n.Config.Ports.Stats, Health: ps.n.Config.Ports.Health, API: ps.n.Config.Ports.API},
		Bundle: ps.n.PKI.BundlePath(pki.RoleHAProxy), CAFile: ps.n.PKI.CAPath(), SocketPath: ps.n.Paths.ProxySocket(),
		StatsUser: cluster.StatsPageUser, StatsPassword: w.Secrets.StatsPage, Profile: w.Settings.Profile,
		Pooled: ps.pooler.ready, Servers: ps.backendServers(w), IPv6: host.HasIPv6(),
		MaxConn: ps.clientLimit(w), Direct: ps.directPort(ctx, w), HostEvents: w.Settings.HostEvents != "",
	}
	if w.Settings.Pooler != "" {
		c.Pooler, c.CancelSocket = poolerPort, ps.cancelSocket()
	}
	if w.Major != nil && !w.Major.Done || ps.longWaitUntil.After(time.Now()) && w.View.Leader == "" {
		ps.longWaitUntil = time.Now().Add(longWaitGracePeriod)
	}
	// A reload strands waiting sessions in a worker that no longer checks for a primary.
	c.Patient = ps.longWaitUntil.After(time.Now())
	c.DistantPrimary = ps.distance.observe(w, ps.n.Config.Name, time.Now())
	text, err := haproxy.Render(c)
	if err != nil {
		return err
	}
	changed, err := ps.replaceFile(ctx, ps.n.Paths.HAProxyCfg(), text,
		ps.host.Owners.HAProxy, func(ctx context.Context, path string) error {
			return haproxy.Validate(ctx, haproxyBin, path)
		})
	if err != nil {
		return err
	}
	ps.haproxyStale = ps.haproxyStale || changed // until a reload succeeds
	switch st := ps.HAProxy.Status().State; {
	case st == supervisor.Stopped:
		ps.haproxyStale = false
		return ps.start(ctx, ps.HAProxy)
	case ps.haproxyStale && st == supervisor.Running:
		if err := ps.ReloadHAProxy(ctx); err != nil {
			return err
		}
		ps.haproxyStale = false
	}
	return nil
}

// ReloadHAProxy makes HAProxy re-execute with the configuration on disk. Sessions stay with the old worker; the new worker
// inherits the listeners and server states.
func (ps *Manager) ReloadHAProxy(ctx context.Context) error {
	ps.packages.reloadMu.Lock()
	defer ps.packages.reloadMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := ps.Runtime.SaveState(ctx, ps.n.Paths.ProxySocket()+".state", ps.backendServers(ps.n.World())); err != nil {
		return err
	}
	return ps.HAProxyMaster().Reload(ctx)
}
