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
	"pgha/internal/base/procstat"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/pg/haproxy"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

func (m *Manager) haproxyMasterSocket() string {
	return filepath.Join(m.n.Paths.HAProxyRun(), "master.sock")
}

// HAProxyMaster returns a client for HAProxy's master process.
func (m *Manager) HAProxyMaster() haproxy.Master {
	return haproxy.Master{Socket: m.haproxyMasterSocket()}
}

// HAProxyWorkers returns the workers' PIDs, or nil if they are unknown. They change with each start and reload, even by a signal.
func (m *Manager) HAProxyWorkers() []int {
	pids, _ := procstat.Children(m.HAProxy.Status().PID)
	return pids
}

// newestHAProxyWorker returns the PID of the worker that accepts new sessions.
func (m *Manager) newestHAProxyWorker(ctx context.Context) (int, error) {
	if pids := m.HAProxyWorkers(); len(pids) == 1 {
		return pids[0], nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	info, err := m.Runtime.Info(ctx)
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(info["Pid"])
}

func (m *Manager) haproxySpec() supervisor.Spec {
	return supervisor.Spec{
		Name: "haproxy", Path: haproxyBin,
		Args: []string{"-W", "-S", m.haproxyMasterSocket(), "-f", m.n.Paths.HAProxyCfg()},
		Env:  supervisor.PlainEnv, Dir: "/", OOMScoreAdj: oomScore(haproxyOOM), Confine: m.proxyPolicy(),
		User: m.deps.Owners.HAProxy, Marker: m.n.State.ClusterID + "/haproxy",
		RunDir: m.n.Paths.Run, LogFile: m.n.Paths.LogFiles().HAProxy, LogMax: logMax, LogKeep: logKeep,
		ParseLine:  haproxy.ParseLogLine,
		StopSignal: syscall.SIGTERM, Grace: 5 * time.Second, KillGroup: true,
		Limits: supervisor.Limits{NoFile: fileLimit(haproxyFileLimit)},
		Restart: supervisor.RestartPolicy{MinBackoff: 10 * time.Millisecond, MaxBackoff: 5 * time.Second,
			Budget: supervisor.Budget{Failures: 10, HalfLife: 30 * time.Second}},
		Health: func(ctx context.Context) error {
			_, err := m.Runtime.Info(ctx)
			return err
		},
		HealthEvery: 2 * time.Second, HealthTimeout: 2 * time.Second, HealthFailures: 3,
	}
}

// longWaitGracePeriod is how long after planned downtime new sessions still use the extended wait timeout.
const longWaitGracePeriod = 20 * time.Second

// backendServers returns the data nodes as HAProxy servers.
func (m *Manager) backendServers(w node.World) (servers []haproxy.Server) {
	for _, member := range w.Members {
		if member.Role == cluster.RoleData {
			servers = append(servers, haproxy.Server{Name: member.Name, Addr: member.Addr,
				Postgres: member.Ports.Postgres, Patroni: member.Ports.Patroni, Health: member.Ports.Health,
				OtherSite: w.InDifferentSites(m.n.Config.Name, member.Name)})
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
func (m *Manager) AttemptTimeout() time.Duration {
	return haproxy.Config{Profile: m.n.World().Settings.Profile, DistantPrimary: m.distance.distant.Load()}.AttemptTimeout()
}

const minClientLimit = 2000

// clientLimit returns the maximum number of concurrent clients. It is at least max_connections, so every client that PostgreSQL
// can accept reaches it.
func (m *Manager) clientLimit(w node.World) int {
	cfg := m.PatroniConfig(w)
	shared, _ := patroni.SharedParameters(patroni.PatchedDynamic(w.View.Config, cfg), cfg)
	n, _ := strconv.Atoi(shared["max_connections"]) // "" before there is a database
	return max(minClientLimit, n)
}

// ReconcileHAProxy renders HAProxy's configuration and starts or reloads it.
func (m *Manager) ReconcileHAProxy(ctx context.Context, w node.World) error {
	if w.Secrets == nil {
		// HAProxy needs no etcd: the last configuration is valid until a new member list is read.
		if _, err := os.Stat(m.n.Paths.HAProxyCfg()); err == nil && m.HAProxy.Status().State == supervisor.Stopped {
			return m.start(ctx, m.HAProxy)
		}
		return nil
	}
	c := haproxy.Config{
		Self: m.n.Config.Name,
		Ports: haproxy.Ports{ReadWrite: m.n.Config.Ports.ReadWrite, ReadOnly: m.n.Config.Ports.ReadOnly,
			Stats: m.n.Config.Ports.Stats, Health: m.n.Config.Ports.Health, API: m.n.Config.Ports.API},
		Bundle: m.n.PKI.BundlePath(pki.RoleHAProxy), CAFile: m.n.PKI.CAPath(), SocketPath: m.n.Paths.ProxySocket(),
		StatsUser: cluster.StatsPageUser, StatsPassword: w.Secrets.StatsPage, Profile: w.Settings.Profile,
		Pooled: m.pooler.ready, Servers: m.backendServers(w), IPv6: host.HasIPv6(),
		MaxConn: m.clientLimit(w), Direct: m.directPort(ctx, w), HostEvents: w.Settings.HostEvents != "",
	}
	m.servedDirectPort.Store(uint32(c.Direct))
	if w.Settings.Pooler != "" {
		c.Pooler, c.CancelSocket = poolerPort, m.cancelSocket()
	}
	stillAwaitsPrimary := m.longWaitUntil.After(time.Now()) && w.View.Leader == ""
	if w.MajorUpgradeUnderway() || stillAwaitsPrimary {
		m.longWaitUntil = time.Now().Add(longWaitGracePeriod)
	}
	// A reload strands waiting sessions in a worker that no longer checks for a primary.
	c.Patient = m.longWaitUntil.After(time.Now())
	c.DistantPrimary = m.distance.observe(w, m.n.Config.Name, time.Now())
	text, err := m.haproxyText.Get(c, haproxy.Render)
	if err != nil {
		return err
	}
	changed, err := m.replaceFile(ctx, m.n.Paths.HAProxyCfg(), text,
		m.deps.Owners.HAProxy, func(ctx context.Context, path string) error {
			return haproxy.Validate(ctx, haproxyBin, path)
		})
	if err != nil {
		return err
	}
	m.haproxyStale = m.haproxyStale || changed // until a reload succeeds
	switch st := m.HAProxy.Status().State; {
	case st == supervisor.Stopped:
		m.haproxyStale = false
		return m.start(ctx, m.HAProxy)
	case m.haproxyStale && st == supervisor.Running:
		if err := m.ReloadHAProxy(ctx); err != nil {
			return err
		}
		m.haproxyStale = false
	}
	return nil
}

// DirectPort returns the direct port, or 0 if HAProxy does not serve it on this host.
func (m *Manager) DirectPort() uint16 { return uint16(m.servedDirectPort.Load()) }

// ReloadHAProxy makes HAProxy re-execute with the configuration on disk. Sessions stay with the old worker; the new worker
// inherits the listeners and server states.
func (m *Manager) ReloadHAProxy(ctx context.Context) error {
	m.packages.reloadMu.Lock()
	defer m.packages.reloadMu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := m.Runtime.SaveState(ctx, m.n.Paths.ProxySocket()+".state", m.backendServers(m.n.World())); err != nil {
		return err
	}
	return m.HAProxyMaster().Reload(ctx)
}
