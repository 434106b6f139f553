package telemetry

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/daemon/etcd"
	"pgha/internal/host/metrics"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/health"
	"pgha/internal/pg/patroni"
)

// metricsHandler serves scrapes. The first one creates the registry.
func (t *Telemetry) metricsHandler(w http.ResponseWriter, r *http.Request) {
	t.metricsOnce.Do(func() { t.metrics, t.metricsErr = t.newMetrics() })
	if t.metricsErr != nil {
		api.Reply(w, nil, t.metricsErr)
		return
	}
	t.metrics.Handler().ServeHTTP(w, r)
}

// newMetrics builds the registry, with a separate collector for each source that can hang.
func (t *Telemetry) newMetrics() (*metrics.Registry, error) {
	collectors := []metrics.Component{
		{Name: "node", Read: t.collectNodeMetrics}, {Name: "cluster", Read: t.collectClusterMetrics},
		{Name: "etcd", Read: t.collectEtcdMetrics},
		{Name: "failovers", Read: t.collectFailoverMetrics}, {Name: "disks", Read: t.collectDiskMetrics},
		{Name: "firewall", Read: t.parts.Firewall.CollectMetrics}, {Name: "jobs", Read: t.collectJobMetrics},
	}
	var renewals *metrics.Renewals
	if t.parts.Keeper.IsInstalled() {
		collectors = append(collectors, metrics.Component{Name: "gate", Read: t.parts.Keeper.CollectMetrics},
			metrics.Component{Name: "postgres", Read: t.collectPostgresMetrics},
			metrics.Component{Name: "proxy", Read: t.parts.Programs.CollectProxyMetrics},
			metrics.Component{Name: "children", Read: t.parts.Programs.CollectProcessMetrics})
		renewals = t.parts.Keeper.Renewals
	}
	if t.parts.Heartbeat != nil && t.parts.Keeper.IsInstalled() {
		collectors = append(collectors, metrics.Component{Name: "contact", Read: t.parts.Heartbeat.CollectMetrics})
	}
	return metrics.New(t.parts.Log, collectors, renewals)
}

// collectNodeMetrics sets the metrics that need no I/O.
func (t *Telemetry) collectNodeMetrics(_ context.Context, a *metrics.Recorder) error {
	a.Set("pgha_build_info", 1, api.Version, runtime.Version())
	a.Set("pgha_start_time_seconds", unixSeconds(t.parts.Started))
	a.Set("pgha_node_info", 1, string(t.n.Config.Role))
	a.Set("pgha_join_tokens_active", float64(t.n.World().Tokens))
	if t.parts.Warmer != nil {
		a.Set("pgha_cache_warm_ratio", t.parts.Warmer.Ratio())
	}
	if e := t.parts.HostEvents.Current(); e != nil && !e.OtherVM {
		a.Set("pgha_host_event_seconds", max(0, time.Until(e.NotBefore).Seconds()), e.Type)
	}
	for reason, count := range t.parts.Server.RefusalCounts() {
		a.Set("pgha_api_refused_total", float64(count), reason)
	}
	return nil
}

// collectClusterMetrics evaluates the peers' cached reports: a scrape must not wait for unreachable hosts.
func (t *Telemetry) collectClusterMetrics(ctx context.Context, a *metrics.Recorder) error {
	self := t.BuildReport(ctx)
	a.Set("pgha_problems", float64(len(self.Problems)))
	a.Set("pgha_restart_pending", float64(len(self.RestartPending)))
	for _, c := range self.Certs {
		a.Set("pgha_certificate_expiry_timestamp_seconds", unixSeconds(c.NotAfter), string(c.Role))
	}
	if len(self.Trusted) > 0 {
		a.Set("pgha_certificate_expiry_timestamp_seconds", unixSeconds(self.Trusted[0].NotAfter), "ca")
	}
	if t.n.Config.Role == cluster.RoleData && self.Postgres.State != node.StatePatroniUnreachable {
		a.SetBool("pgha_postgres_pending_restart", self.Postgres.PendingRestart)
	}
	if t.n.Config.Role == cluster.RoleData {
		rule := t.n.World().LockoutRule()
		a.SetBool("pgha_postgres_clients_refused", rule != "", rule)
		_, blocked := self.Conditions.WriteBlocker()
		a.SetBool("pgha_postgres_writes_blocked", blocked)
		a.Set("pgha_postgres_replay_stalled_seconds", float64(self.Postgres.Evidence.ReplayStalled()))
	}
	w, reports := t.n.World(), t.n.Peers.RecentReports()
	s := api.Status{Health: api.Unknown, Conditions: self.Conditions}
	if t.parts.SelfFence.CanServe() {
		reports[t.n.Config.Name] = self
		s = health.Evaluate(ctx, t.n, w, reports).WithFindings()
	}
	a.SetEnum("pgha_cluster_health", strings.ReplaceAll(s.Health.String(), " ", "_"), "healthy", "degraded", "no_leader", "unknown")
	active := map[[3]string]float64{} // subjects are unbounded, so they are counted and not made a label
	for _, c := range s.Conditions {
		active[[3]string{string(c.Code), string(c.Severity), c.Node}]++
	}
	for labels, count := range active {
		a.Set("pgha_conditions", count, labels[:]...)
	}
	a.SetBool("pgha_cluster_survives_node_loss", s.Survives)
	a.SetBool("pgha_cluster_paused", s.Paused)
	a.SetBool("pgha_cluster_synchronous", !w.Settings.Async)
	a.SetBool("pgha_cluster_promise_holds", s.Promise.Holds)
	weakened := map[string]float64{}
	for _, d := range s.Promise.Weakened {
		weakened[commitScope(d)]++
	}
	for _, commits := range []string{allCommits, someCommits} {
		a.Set("pgha_cluster_promise_weakened", weakened[commits], commits)
	}
	for _, m := range s.Members {
		if m.Role == cluster.RoleData {
			a.SetBool("pgha_cluster_leader", m.Name == s.Leader, m.Name)
		}
		if !m.RecoveryPoint.IsZero() {
			a.Set("pgha_site_lag_seconds", max(0, s.At.Sub(m.RecoveryPoint).Seconds()), m.Name)
		}
		a.SetBool("pgha_member_up", m.Reachable, m.Name)
		a.SetBool("pgha_member_maintenance", m.Maintenance != nil, m.Name)
		if m.Reachable {
			a.Set("pgha_member_clock_offset_seconds", reports[m.Name].ClockOffset.Seconds(), m.Name)
		}
	}
	return nil
}

func (t *Telemetry) collectEtcdMetrics(ctx context.Context, a *metrics.Recorder) error {
	srv := t.parts.Etcd.Server()
	if srv == nil {
		a.SetBool("pgha_etcd_has_leader", false)
		a.SetBool("pgha_etcd_is_leader", false)
		return etcd.ErrNotRunning
	}
	st, err := srv.Status(ctx)
	a.SetBool("pgha_etcd_has_leader", err == nil && st.HasLeader)
	a.SetBool("pgha_etcd_is_leader", err == nil && st.IsLeader)
	if err != nil {
		return fmt.Errorf("ask etcd: %w", err)
	}
	up := map[uint64]bool{st.MemberID: true}
	for _, r := range t.n.Peers.RecentReports() {
		up[r.Etcd.MemberID] = true
	}
	voters, learners, votersUp := 0, 0, 0
	for _, m := range st.Members {
		switch {
		case m.Learner:
			learners++
		case up[m.ID]:
			votersUp++
			fallthrough
		default:
			voters++
		}
	}
	a.Set("pgha_etcd_voters", float64(voters))
	a.Set("pgha_etcd_learners", float64(learners))
	a.Set("pgha_etcd_voters_up", float64(votersUp))
	a.Set("pgha_etcd_quorum_margin", float64(votersUp-(voters/2+1)))
	return nil
}

func (t *Telemetry) collectFailoverMetrics(ctx context.Context, a *metrics.Recorder) error {
	if t.parts.Keeper.IsInstalled() {
		a.SetBool("pgha_floating_held", t.parts.Floating.Report().Held)
		for kind, count := range t.parts.Keeper.FailoverCounts() {
			a.Set("pgha_failovers_total", float64(count), kind)
		}
	}
	for _, f := range t.n.Failovers(ctx, 1) {
		a.Set("pgha_failover_last_timestamp_seconds", unixSeconds(f.At))
		for phase, took := range map[string]time.Duration{"detect": f.Detect, "fence": f.Fence,
			"admit": f.Admit, "promote": f.Promote, "route": f.Route} {
			a.Set("pgha_failover_phase_seconds", took.Seconds(), phase)
		}
	}
	return nil
}

func (t *Telemetry) collectDiskMetrics(_ context.Context, a *metrics.Recorder) error {
	disks := map[string][]string{"state": {t.n.Paths.Lib}}
	if t.n.Config.Role == cluster.RoleData {
		disks["data"] = []string{t.n.Config.Postgres.DataDir, filepath.Join(t.n.Config.Postgres.DataDir, "pg_wal")}
	}
	for disk, dirs := range disks {
		free, size, err := fullestDisk(dirs)
		if err != nil {
			return err
		}
		a.Set("pgha_disk_free_bytes", float64(free), disk)
		a.Set("pgha_disk_size_bytes", float64(size), disk)
	}
	for _, old := range patroni.ListOldData(t.n.Config.Postgres.DataDir) {
		a.Set("pgha_old_data", 1, string(old))
		if old.MayBeOnlyCopy() {
			a.Set("pgha_kept_data", 1, string(old))
		}
	}
	return nil
}

// fullestDisk measures the file system of dirs that has the smallest share of free space.
func fullestDisk(dirs []string) (free, size uint64, err error) {
	minFreeRatio := 2.0
	for _, d := range dirs {
		f, s, err := host.DiskFree(d)
		if err != nil {
			return 0, 0, err
		}
		if p := float64(f) / max(float64(s), 1); p < minFreeRatio {
			minFreeRatio, free, size = p, f, s
		}
	}
	return free, size, nil
}

func unixSeconds(t time.Time) float64 { return float64(t.UnixMilli()) / 1000 }

// Label values for the commits that an unsafe setting affects.
const allCommits, someCommits = "all", "some"

func commitScope(d api.Danger) string {
	if d.Whose != "" {
		return someCommits
	}
	return allCommits
}
