package daemon

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
)

// reportCache holds the last report that was built for the other members.
type reportCache struct {
	mu   sync.Mutex // held while building, so that concurrent callers share one report
	last api.Recent
}

// nodeHandler answers with this node's report.
func (n *Daemon) nodeHandler(w http.ResponseWriter, r *http.Request) {
	if query := r.URL.Query(); query.Has("recent") {
		api.Reply(w, n.cachedReport(r.Context()).For(query), nil)
		return
	}
	api.Reply(w, n.report(r.Context()), nil)
}

func (n *Daemon) cachedReport(ctx context.Context) api.Recent {
	n.reportCache.mu.Lock()
	defer n.reportCache.mu.Unlock()
	if time.Since(n.reportCache.last.At) > reportCacheTTL {
		n.reportCache.last = api.NewRecent(n.report(context.WithoutCancel(ctx))) // shared with other callers
	}
	r := n.reportCache.last
	r.At = time.Now() // peers use it to compare clocks
	return r
}

// report collects this node's state. It needs no quorum and no peer, and returns within a second or two even if a component hangs.
func (n *Daemon) report(ctx context.Context) api.Report {
	r := api.Report{Name: n.Config.Name, Role: n.Config.Role, Version: api.Version, Installed: n.upgrades.InstalledVersion(),
		PID: os.Getpid(), At: time.Now(), Started: n.started, Upgrade: n.image.Report(),
		Waiting: n.WaitReason(), Etcd: api.EtcdReport{State: n.EtcdState()}}
	n.mu.Lock()
	r.Unconfirmed = n.secrets.WaitReason()
	mismatch := n.hashMismatch != ""
	n.mu.Unlock()
	r.Generation = n.Generations().Joined
	r.Trusted = n.secrets.TrustedCAs()
	r.HostEvent = n.hostEvents.Current()
	r.Conditions = slices.Concat(n.Conditions(), n.diskConditions(), n.firewall.Conditions())
	if srv := n.etcd.Load(); srv != nil {
		if st, err := srv.Status(ctx); err == nil {
			r.Etcd = etcdReport(r.Etcd.State, st)
			for _, a := range st.Alarms {
				r.Conditions = append(r.Conditions,
					api.CodeEtcdAlarm.New("etcd alarm: "+a, "pgha logs etcd").About(a).ShownAs("etcd alarm: "+a))
			}
		}
	}
	r.Etcd.Differs, r.Etcd.Unsure = mismatch, !mismatch && n.promotionBlocker() != ""
	for _, role := range n.Config.Role.Roles() {
		if b, err := n.PKI.Bundle(role); err == nil {
			r.Certs = append(r.Certs, api.NewCertReport(role, b))
		}
	}
	r.Certs = append(r.Certs, n.secrets.ServerCertReports()...)
	r.Conditions = append(r.Conditions, api.ExpiringCertificates(r.Name, r.Certs, r.Trusted, r.At)...)
	if n.Config.Role == cluster.RoleData {
		n.reportDataNode(ctx, &r)
	}
	for i := range r.Conditions {
		r.Conditions[i].Node = r.Name
	}
	r.Problems = r.Conditions.Lines()
	return r
}

// reportDataNode adds the state of PostgreSQL and the supervised programs to a report.
func (n *Daemon) reportDataNode(ctx context.Context, r *api.Report) {
	for _, p := range n.programs.Children() {
		st := p.Status()
		r.Children = append(r.Children, api.ChildReport{
			Name: st.Name, State: st.State.String(), Reason: st.Reason, PID: st.PID, Since: st.Since,
			Restarts: st.Restarts, Adopted: st.Adopted, Confinement: st.Confinement,
		})
		if st.State == supervisor.Failed || st.State == supervisor.BackingOff {
			taken := install.PortConflicts(n.Config, st.Name)
			if len(taken) == 0 {
				c := api.CodeProcessFailing.New(st.Name+" keeps exiting: "+st.Reason, "pgha logs "+st.Name).About(st.Name)
				r.Conditions = append(r.Conditions, c.ShownAs(c.Message))
			}
			r.TakenPorts = append(r.TakenPorts, taken...)
		}
	}
	n.databases.ReportDependencies(r)
	r.RestartPending = n.programs.PendingRestarts(ctx)
	r.Postgres = n.PostgresReport(ctx, n.Config.Address, n.Config.Ports.Patroni)
	r.Postgres.Failure = n.databases.NotRunningReason(r.Postgres)
	if n.keeper != nil {
		p := n.watcher.Latest()
		r.Postgres.NotStreaming = p.Kind == postgres.Recovery && !p.Streaming
		if r.Postgres.NotStreaming || p.Kind == postgres.Starting { // a rewound replica needs WAL before it accepts a connection
			log := postgres.NewestLogTail(n.Paths.LogFiles().Postgres)
			r.Postgres.Astray = postgres.StuckReplicaReason(log, time.Now())
			r.Postgres.StreamError = api.Printable(postgres.StreamError(log, time.Now()))
		}
	}
	if r.Postgres.State == patroni.StartFailed {
		r.TakenPorts = append(r.TakenPorts, install.PortConflicts(n.Config, "postgres")...)
	}
	for _, taken := range r.TakenPorts {
		r.Conditions = append(r.Conditions, api.CodePortTaken.New(taken, "stop that program"))
	}
	if n.keeper != nil { // nil until Run
		r.Postgres = withProbe(r.Postgres, n.watcher.Latest())
		r.Gate, r.Contact = n.keeper.Report(ctx), n.heartbeat.Report()
		r.Floating = n.floating.Report()
		r.Postgres.Archive = n.backups.ArchiveReport(r.Postgres.Role == api.Primary)
		r.Postgres.Usage = n.history.lastUsage()
		var faults api.Conditions
		r.Postgres.Evidence, faults = n.databases.Evidence()
		r.Conditions = append(r.Conditions, faults...)
		r.Postgres.Confinement = n.programs.PostgresConfinement(r.Postgres.Postmaster)
	}
	if !r.Conditions.Has(api.CodeReplayStalled) {
		r.Conditions = append(r.Conditions, r.Postgres.ReplayBacklog(r.Name)...)
	}
}

// withProbe adds the result of the daemon's own PostgreSQL probe to r.
func withProbe(r api.PostgresReport, p postgres.Probe) api.PostgresReport {
	r.DiskFree, r.DiskTotal = p.DiskFree, p.DiskTotal
	if p.Kind == postgres.Primary || p.Kind == postgres.Recovery {
		r.Postmaster = p.PID
	}
	if r.State != node.StatePatroniUnreachable {
		return r
	}
	switch p.Kind {
	case postgres.Primary:
		r.Role, r.Timeline, r.LSN = api.Primary, p.Timeline, p.WriteLSN
	case postgres.Recovery:
		r.Role, r.Timeline, r.LSN = api.Replica, p.Timeline, p.ReceivedLSN
	}
	return r
}

func etcdReport(state string, st embedded.Status) api.EtcdReport {
	return api.EtcdReport{
		State: state, MemberID: st.MemberID, HasLeader: st.HasLeader, IsLeader: st.IsLeader, Learner: st.Learner,
		Applied: st.Applied, Committed: st.Committed, DBSize: st.DBSize, Refused: st.Refused,
	}
}

func (n *Daemon) diskConditions() api.Conditions {
	dirs := []string{n.Paths.Lib}
	if n.Config.Role == cluster.RoleData {
		dirs = []string{n.Config.Postgres.DataDir, n.Paths.Lib} // only the first full one is reported
	}
	for _, d := range dirs {
		free, total, err := host.DiskFree(d)
		if err == nil && api.IsDiskLow(free, total) {
			what := "pgha doctor shows what uses the space"
			if old := oldDataDirs(n.Config.Postgres.DataDir); len(old) > 0 && d == n.Config.Postgres.DataDir {
				what = "old data directories remain; if you no longer need them: rm -r " + strings.Join(old, " ")
			}
			message := fmt.Sprintf("disk nearly full: %s has %s left of %s", d, config.FormatBytes(free), config.FormatBytes(total))
			return api.Conditions{api.CodeDiskLow.New(message, what)}
		}
	}
	return nil
}

// oldDataDirs returns the former data directories that Patroni or pgha moved aside. Neither ever deletes them.
func oldDataDirs(dir string) []string {
	var out []string
	for _, pattern := range []string{".aside-*", ".failed-*"} {
		found, err := filepath.Glob(dir + pattern)
		if dir == "" || err != nil {
			continue // dir may contain glob characters; the result is only advice
		}
		out = append(out, found...)
	}
	return out
}

const reportCacheTTL = 1500 * time.Millisecond
