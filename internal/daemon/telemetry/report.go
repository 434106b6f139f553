package telemetry

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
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
func (t *Telemetry) nodeHandler(w http.ResponseWriter, r *http.Request) {
	if query := r.URL.Query(); query.Has("recent") {
		api.Reply(w, t.cachedReport(r.Context()).For(query), nil)
		return
	}
	api.Reply(w, t.BuildReport(r.Context()), nil)
}

func (t *Telemetry) cachedReport(ctx context.Context) api.Recent {
	t.reportCache.mu.Lock()
	defer t.reportCache.mu.Unlock()
	if time.Since(t.reportCache.last.At) > reportCacheTTL {
		t.reportCache.last = api.NewRecent(t.BuildReport(context.WithoutCancel(ctx))) // shared with other callers
	}
	r := t.reportCache.last
	r.At = time.Now() // peers use it to compare clocks
	return r
}

// BuildReport collects this node's state. It needs no quorum and no peer, and returns within a second or two even if a component hangs.
func (t *Telemetry) BuildReport(ctx context.Context) api.Report {
	r := api.Report{Name: t.n.Config.Name, Role: t.n.Config.Role, Version: api.Version, PID: os.Getpid(), At: time.Now(),
		StatedAddr: t.n.Config.Address, Reaches: t.n.Peers.SteadilyReached(), SeenRepositories: t.n.LastKnown().Repositories,
		Started: t.parts.Started, Waiting: t.n.WaitReason(), Generation: t.n.Generations().Joined,
		Conditions: slices.Concat(t.n.Conditions(), t.diskConditions(), t.jobs.conditions(), t.n.Findings())}
	if t.n.Config.Role == cluster.RoleData {
		t.reportDataNode(ctx, &r)
	}
	for _, add := range t.parts.Reports {
		add(ctx, &r)
	}
	if r.Conditions.Has(api.CodeEtcd) && t.parts.Etcd.Server() == nil {
		t.reportTakenPorts(&r, "etcd", os.Getpid())
	}
	return separateFindings(r)
}

// separateFindings moves the findings out of the fields by which any version of pgha judges a node.
func separateFindings(r api.Report) api.Report {
	all := r.Conditions
	r.Conditions = nil
	for _, c := range all {
		if c.IsFinding() {
			r.Findings = append(r.Findings, c.On(r.Name))
		} else {
			r.Conditions = append(r.Conditions, c.On(r.Name))
		}
	}
	r.Problems = r.Conditions.Lines()
	return r
}

// reportDataNode adds the state of PostgreSQL and the supervised programs to a report.
func (t *Telemetry) reportDataNode(ctx context.Context, r *api.Report) {
	for _, p := range t.parts.Programs.Children() {
		st := p.Status()
		r.Children = append(r.Children, api.ChildReport{
			Name: st.Name, State: st.State.String(), Reason: st.Reason, PID: st.PID, Since: st.Since,
			Restarts: st.Restarts, Adopted: st.Adopted, Confinement: st.Confinement,
		})
		if reason := describeFailure(st, time.Now()); reason != "" && !t.reportTakenPorts(r, st.Name, st.PID) {
			c := api.CodeProcessFailing.New(st.Name+" keeps exiting: "+reason, "pgha logs "+st.Name).About(st.Name)
			r.Conditions = append(r.Conditions, c.ShownAs(c.Message))
		}
	}
	t.parts.Databases.ReportDependencies(r)
	r.Damage = t.n.World().Data[r.Name].DamageText()
	r.RestartPending = t.parts.Programs.PendingRestarts(ctx)
	r.Postgres = t.n.PostgresReport(ctx, t.n.Config.Address, t.n.Config.Ports.Patroni)
	r.Postgres.Work = t.n.Work(r.Name)
	r.DataDir = t.parts.Programs.DataDir(ctx)
	if !r.DataDir.IsAbsent() { // PostgreSQL's message would hide the cause
		r.Postgres.Failure = t.parts.Databases.NotRunningReason(r.Postgres)
		if r.Postgres.Role == "" && r.Postgres.Failure == "" { // Patroni waits for ever for a server that refuses every login
			r.Postgres.Failure = api.Printable(t.parts.Watcher.Latest().LostFiles)
		}
	}
	if t.parts.Keeper.IsInstalled() {
		p := t.parts.Watcher.Latest()
		r.Postgres.NotStreaming = p.Kind == postgres.Recovery && !p.Streaming
		if r.Postgres.NotStreaming || p.Kind == postgres.Starting { // a rewound replica needs WAL before it accepts a connection
			log := postgres.NewestLogTail(t.n.Paths.LogFiles().Postgres)
			r.Postgres.Astray = t.parts.Databases.ExplainStuckReplica(postgres.StuckReplicaReason(log, time.Now()))
			r.Postgres.StreamError = api.Printable(postgres.StreamError(log, time.Now()))
		}
	}
	if r.Postgres.State == patroni.StartFailed {
		t.reportTakenPorts(r, "postgres", 0)
	}
	if t.parts.Keeper.IsInstalled() {
		r.Postgres = withProbe(r.Postgres, t.parts.Watcher.Latest())
		r.Postgres.ReplaySeconds = int(t.parts.Keeper.ReplayLag() / time.Second)
		r.Gate = t.parts.Keeper.Report(ctx)
		r.Postgres.Usage = t.history.lastUsage()
		var faults api.Conditions
		r.Postgres.Evidence, faults = t.parts.Databases.Evidence()
		r.Conditions = append(r.Conditions, faults...)
		r.Postgres.Confinement = t.parts.Programs.PostgresConfinement(r.Postgres.Postmaster)
	}
	if !r.Conditions.Has(api.CodeReplayStalled) {
		r.Conditions = append(r.Conditions, r.Postgres.ReplayBacklog(r.Name)...)
	}
}

// describeFailure returns why a program keeps exiting, or "". The failure lasts through the next attempt, so that the status does not
// flicker. Patroni needs seconds to fail, so it counts until it answers.
func describeFailure(st supervisor.Status, now time.Time) string {
	if st.State == supervisor.Failed || st.State == supervisor.BackingOff {
		return st.Reason
	}
	exit := st.LastExit
	if st.State != supervisor.Running && st.State != supervisor.Starting || exit == nil || st.Restarts < 2 {
		return ""
	}
	hasRecovered := now.Sub(st.Since) > time.Second
	if st.Name == "patroni" {
		hasRecovered = !st.Health.Checked.IsZero() && st.Health.Err == ""
	}
	if hasRecovered || exit.Code <= 0 || exit.Ran > programs.StartTimeout || now.Sub(exit.At) > programs.StartTimeout {
		return ""
	}
	return exit.String()
}

// reportTakenPorts adds the ports that keep a program from starting, and reports whether there are any.
func (t *Telemetry) reportTakenPorts(r *api.Report, program string, pid int) bool {
	all := t.n.Config.Ports
	ports := all.Of(program)
	if program == "etcd" {
		ports = []uint16{all.EtcdPeer}
		if t.n.Config.Role == cluster.RoleData {
			ports = append(ports, all.EtcdClient)
		}
	}
	if isPoolerProgram(program) && t.n.World().Settings.Pooler != "" && hasForeignPoolerListener() {
		ports = append(ports, programs.PoolerListener.Port())
	}
	taken := install.PortConflicts(ports, program, pid)
	for _, c := range taken {
		r.TakenPorts = append(r.TakenPorts, c.Message)
	}
	r.Conditions = append(r.Conditions, taken...)
	return len(taken) > 0
}

// isPoolerProgram reports whether a program listens on the pooler's port. Each of the two has its own address.
func isPoolerProgram(name string) bool { return name == "haproxy" || name == "pgbouncer" }

func hasForeignPoolerListener() bool {
	l, _ := host.FindListener(programs.PoolerListener.Port())
	return (l.PID != 0 || l.Unit != "") && !isPoolerProgram(l.Process)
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
	case postgres.Starting: // Patroni answers too late, because it tries twice to log in
		if !p.Stopping {
			r.State = "starting"
		}
	}
	return r
}

func (t *Telemetry) diskConditions() api.Conditions {
	dirs := []string{t.n.Paths.Lib}
	if t.n.Config.Role == cluster.RoleData {
		dirs = []string{t.n.Config.Postgres.DataDir, t.n.Paths.Lib} // only the first full one is reported
	}
	for _, d := range dirs {
		free, total, err := host.DiskFree(d)
		if err == nil && api.IsDiskLow(free, total) {
			what := "pgha doctor shows what uses the space"
			if d == t.n.Config.Postgres.DataDir {
				if old := deletableOldData(d); len(old) > 0 {
					what = "old data directories remain; if you no longer need them: rm -r " + strings.Join(old, " ")
				}
			}
			message := fmt.Sprintf("disk nearly full: %s has %s left of %s", d, config.FormatBytes(free), config.FormatBytes(total))
			return api.Conditions{api.CodeDiskLow.New(message, what).Involving(d)}
		}
	}
	return nil
}

// deletableOldData returns the former data directories that a remedy may offer for deletion.
func deletableOldData(dir string) (paths []string) {
	for _, old := range patroni.ListOldData(dir) {
		if !old.MayBeOnlyCopy() {
			paths = append(paths, string(old))
		}
	}
	return paths
}

const reportCacheTTL = 1500 * time.Millisecond
