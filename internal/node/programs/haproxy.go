package programs

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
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

func (ps *Programs) haproxyMaster() string {
	return filepath.Join(ps.n.Paths.HAProxyRun(), "master.sock")
}

func (ps *Programs) haproxySpec() supervisor.Spec {
	return supervisor.Spec{
		Name: "haproxy", Path: haproxyBin,
		Args: []string{"-W", "-S", ps.haproxyMaster(), "-f", ps.n.Paths.HAProxyCfg()},
		Env:  supervisor.PlainEnv, Dir: "/", OOMScoreAdj: oomScore(haproxyOOM), Confine: ps.confineProxy(), User: ps.host.Owners.HAProxy, Marker: ps.n.State.ClusterID + "/haproxy",
		RunDir: ps.n.Paths.Run, LogFile: filepath.Join(ps.n.Paths.Log, "haproxy.log"), LogMax: logMax, LogKeep: logKeep,
		ParseLine:  haproxy.ParseLogLine,
		StopSignal: syscall.SIGTERM, Grace: 5 * time.Second, KillGroup: true,
		Limits:  supervisor.Limits{NoFile: fileLimit(haproxyFiles)},
		Restart: supervisor.RestartPolicy{MinBackoff: 10 * time.Millisecond, MaxBackoff: 5 * time.Second, Budget: supervisor.Budget{Failures: 10, HalfLife: 30 * time.Second}},
		Health: func(ctx context.Context) error {
			_, err := ps.Runtime.Info(ctx)
			return err
		},
		HealthEvery: 2 * time.Second, HealthTimeout: 2 * time.Second, HealthFailures: 3,
	}
}

// patientFor is for how long after a planned stop new sessions still wait for as long as one
// may take.
const patientFor = 20 * time.Second

// proxied are the data nodes, as HAProxy knows them.
func proxied(w node.World) (servers []haproxy.Server) {
	for _, m := range w.Members {
		if m.Role == cluster.RoleData {
			servers = append(servers, haproxy.Server{Name: m.Name, Addr: m.Addr, Postgres: m.Ports.Postgres, Patroni: m.Ports.Patroni})
		}
	}
	return servers
}

// usualClients is how many clients may come at a time where PostgreSQL takes no more.
const usualClients = 2000

// clients is how many may come at a time: whoever PostgreSQL has a connection for gets that far.
func (ps *Programs) clients(w node.World) int {
	cfg := ps.PatroniConfig(w)
	shared, _ := patroni.SharedParameters(patroni.Patched(w.View.Config, cfg), cfg)
	n, _ := strconv.Atoi(shared["max_connections"]) // "" before there is a database
	return max(usualClients, n)
}

// ReconcileHAProxy renders HAProxy's configuration and starts or reloads it.
func (ps *Programs) ReconcileHAProxy(ctx context.Context, w node.World) error {
	if w.Secrets == nil {
		// HAProxy needs no etcd: what was rendered last is right until a roster
		// says otherwise.
		if _, err := os.Stat(ps.n.Paths.HAProxyCfg()); err == nil && ps.HAProxy.Status().State == supervisor.Stopped {
			return ps.start(ctx, ps.HAProxy)
		}
		return nil
	}
	c := haproxy.Config{
		Self:   ps.n.Config.Name,
		Ports:  haproxy.Ports{ReadWrite: ps.n.Config.Ports.ReadWrite, ReadOnly: ps.n.Config.Ports.ReadOnly, Stats: ps.n.Config.Ports.Stats, Health: ps.n.Config.Ports.Health, API: ps.n.Config.Ports.API},
		Bundle: ps.n.PKI.BundlePath(pki.RoleHAProxy), CAFile: ps.n.PKI.CAPath(), SocketPath: ps.n.Paths.ProxySocket(),
		StatsUser: cluster.StatsPageUser, StatsPassword: w.Secrets.StatsPage, Profile: w.Settings.Profile,
		Pooled: ps.pooler.ready, Servers: proxied(w), IPv6: host.HasIPv6(), MaxConn: ps.clients(w), Direct: ps.directPort(ctx, w),
	}
	if w.Settings.Pooler != "" {
		c.Pooler, c.CancelSocket = poolerPort, ps.cancelSocket()
	}
	if w.Major != nil && !w.Major.Done || ps.patient.After(time.Now()) && w.View.Leader == "" {
		ps.patient = time.Now().Add(patientFor)
	}
	// A reload leaves those who wait to a process that looks for no primary any more.
	c.Patient = ps.patient.After(time.Now())
	text, err := haproxy.Render(c)
	if err != nil {
		return err
	}
	changed, err := ps.replaceFile(ctx, ps.n.Paths.HAProxyCfg(), text, ps.host.Owners.HAProxy, func(ctx context.Context, path string) error {
		return haproxy.Validate(ctx, haproxyBin, path)
	})
	if err != nil {
		return err
	}
	ps.haproxyStale = ps.haproxyStale || changed // until a reload has come through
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

// ReloadHAProxy has HAProxy execute its program again with the configuration on
// disk. Sessions stay with the old worker; the new one takes the listeners over
// and knows which servers were up.
func (ps *Programs) ReloadHAProxy(ctx context.Context) error {
	ps.packages.reloading.Lock()
	defer ps.packages.reloading.Unlock()
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if err := ps.Runtime.SaveState(ctx, ps.n.Paths.ProxySocket()+".state", proxied(ps.n.World())); err != nil {
		return err
	}
	return haproxy.Master{Socket: ps.haproxyMaster()}.Reload(ctx)
}
