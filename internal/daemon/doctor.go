package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const (
	// pathDoctor serves the diagnosis of the whole cluster.
	pathDoctor = "/v1/doctor"

	// examineTimeout bounds the examination of one node. Each check has a shorter timeout.
	examineTimeout = 8 * time.Second
	// examineCacheTTL is how long a result is reused. An examination writes to etcd's disk, and there may be many callers.
	examineCacheTTL = 2 * time.Second
)

// examineTask collects diagnostics from one node.
var examineTask = node.Task[node.None, json.RawMessage]{Name: "examine", Method: http.MethodGet,
	Path: pathDoctor + "/node", Timeout: examineTimeout + time.Second, RunsOnWitness: true}

// Doctor runs diagnostics. Its results are sent as JSON.
type Doctor interface {
	// Examine collects facts about this node.
	Examine(ctx context.Context, n *Daemon) (any, error)
	// Diagnose evaluates the whole cluster.
	Diagnose(ctx context.Context, n *Daemon) (any, error)
}

var errNoEtcd = errors.New("etcd is not running")

// localEtcdStatus returns the local etcd member's view of its cluster.
func (n *Daemon) localEtcdStatus(ctx context.Context) (api.EtcdStatus, error) {
	srv := n.etcd.Load()
	if srv == nil {
		return api.EtcdStatus{}, errNoEtcd
	}
	st, err := srv.Status(ctx)
	if err != nil {
		return api.EtcdStatus{}, err
	}
	return toAPIEtcdStatus(st), nil
}

func toAPIEtcdStatus(st embedded.Status) api.EtcdStatus {
	s := api.EtcdStatus{
		MemberID: st.MemberID, LeaderID: st.LeaderID, ClusterID: st.ClusterID, Learner: st.Learner,
		Term: st.Term, Applied: st.Applied, Committed: st.Committed, DBSize: st.DBSize, DBInUse: st.DBInUse,
		Alarms: st.Alarms, HasLeader: st.HasLeader, IsLeader: st.IsLeader, Refused: st.Refused,
		Version: st.Version, ClusterVersion: st.ClusterVersion,
	}
	for _, m := range st.Members {
		s.Members = append(s.Members, api.EtcdMember(m))
	}
	return s
}

// examineCache holds the last examination of this node.
type examineCache struct {
	mu   sync.Mutex
	last json.RawMessage
	at   time.Time
}

var errNoDoctor = &cluster.Error{Code: cluster.CodeUnavailable, Message: "doctor is not available in this daemon"}

// Vitals returns the daemon's current state. It needs no quorum, and returns within a second or two even if a component hangs.
func (n *Daemon) Vitals(ctx context.Context) api.Vitals {
	w := n.World()
	v := api.Vitals{Config: n.Config, Members: w.Members, Settings: w.Settings, JoinOpen: w.JoinOpen, Report: n.report(ctx)}
	v.HostEvents = n.hostEvents.Source()
	v.Notify = n.notifier.State()
	for _, m := range w.View.Members {
		v.Patroni = append(v.Patroni, m.Name)
	}
	if srv := n.etcd.Load(); srv != nil {
		st, _ := srv.Status(ctx) // the report says why etcd stopped
		v.Etcd = toAPIEtcdStatus(st)
	}
	return v
}

// FirewallState inspects this node's firewall.
func (n *Daemon) FirewallState(ctx context.Context) api.FirewallState { return n.firewall.State(ctx) }

// SettingsState reports how far this data node has applied the settings.
func (n *Daemon) SettingsState(ctx context.Context) api.SettingsState {
	return n.programs.SettingsState(ctx)
}

// InspectRepository checks the backup repository from this data node.
func (n *Daemon) InspectRepository(ctx context.Context) api.StoreLook {
	return n.backups.InspectRepository(ctx)
}

// examine collects facts about this node. Concurrent callers share one result.
func (n *Daemon) examine(ctx context.Context, _ node.None) (json.RawMessage, error) {
	if n.opts.Doctor == nil {
		return nil, errNoDoctor
	}
	n.examineCache.mu.Lock()
	defer n.examineCache.mu.Unlock()
	if n.examineCache.last != nil && time.Since(n.examineCache.at) < examineCacheTTL {
		return n.examineCache.last, nil
	}
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	facts, err := n.opts.Doctor.Examine(ctx, n)
	if err != nil {
		return nil, err
	}
	data, err := json.Marshal(facts)
	if err != nil {
		return nil, err
	}
	if ctx.Err() == nil { // do not cache a result that cancellation cut short
		n.examineCache.last, n.examineCache.at = data, time.Now()
	}
	return data, nil
}

// Examinations collects diagnostics from the named nodes, or from all if none is named.
func (n *Daemon) Examinations(ctx context.Context, names ...string) (api.Examinations, error) {
	all := n.World().Members
	if !node.HasMember(all, n.Config.Name) { // the member list is not known yet
		all = append(slices.Clone(all),
			cluster.Member{Name: n.Config.Name, Role: n.Config.Role, Addr: n.Config.Address, Ports: n.Config.Ports})
	}
	targets := all
	if len(names) > 0 {
		targets = nil
		for _, name := range names {
			i := slices.IndexFunc(all, func(m cluster.Member) bool { return m.Name == name })
			if i < 0 {
				return api.Examinations{}, cluster.Errorf(cluster.CodeNoMember, "the cluster has no member %q: it has %s",
					name, strings.Join(node.MemberNames(all), ", "))
			}
			targets = append(targets, all[i])
		}
	}
	out := api.Examinations{Members: all, Nodes: map[string]api.Examination{}}
	var wg sync.WaitGroup
	wg.Go(func() { out.Status = n.Status(ctx) })
	answers := examineTask.RunOnMembers(ctx, n.Node, targets, node.None{})
	wg.Wait()
	for name, a := range answers {
		e := api.Examination{Facts: a.Value}
		if a.Err != nil {
			e = api.Examination{Error: a.Err.Error()}
		}
		out.Nodes[name] = e
	}
	return out, nil
}

func (n *Daemon) examinationsHandler(w http.ResponseWriter, r *http.Request) {
	all, err := n.Examinations(r.Context(), r.URL.Query()["node"]...)
	api.Reply(w, all, err)
}

func (n *Daemon) doctorHandler(w http.ResponseWriter, r *http.Request) {
	if n.opts.Doctor == nil {
		api.Reply(w, nil, errNoDoctor)
		return
	}
	report, err := n.opts.Doctor.Diagnose(r.Context(), n)
	api.Reply(w, report, err)
}
