package daemon

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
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
	// FindCause returns why this node's programs cannot start, or nil. symptoms is the output of what has failed, if anything.
	FindCause(ctx context.Context, n *Daemon, symptoms string) error
}

func (d *Daemon) doctorFeature() ops.Feature {
	return ops.Feature{
		Tasks: func() { examineTask.Register(d.Node, d.examine) },
		Jobs:  []schedule.Job{causeJob(d.Node, d.isFailing, d.startFailure, d.findCause)},
		Endpoints: []node.Endpoint{
			examineTask.Endpoint(d.Node, node.Members),
			node.Readers.Allow("GET "+pathDoctor, d.doctorHandler),
			node.Operator.Allow("GET "+pathDoctor, d.doctorHandler),
			node.Operator.Allow("GET "+api.PathExaminations, d.examinationsHandler),
		},
	}
}

// examineCache holds the last examination of this node.
type examineCache struct {
	mu   sync.Mutex
	last json.RawMessage
	at   time.Time
}

var errNoDoctor = &cluster.Error{Code: cluster.CodeUnavailable, Message: "doctor is not available in this daemon"}

// Vitals returns the daemon's current state. It needs no quorum, and returns within a second or two even if a component hangs.
func (d *Daemon) Vitals(ctx context.Context) api.Vitals {
	w := d.World()
	v := api.Vitals{Config: d.Config, Members: w.Members, Settings: w.Settings, JoinOpen: w.JoinOpen, Report: d.Report(ctx)}
	v.HostEvents = d.hostEvents.Source()
	v.Notify = d.notifier.State()
	for _, m := range w.View.Members {
		v.Patroni = append(v.Patroni, m.Name)
	}
	v.Etcd, _ = d.etcd.MemberStatus(ctx) // the report says why etcd stopped
	return v
}

// FirewallState inspects this node's firewall.
func (d *Daemon) FirewallState(ctx context.Context) api.FirewallState { return d.firewall.State(ctx) }

// SettingsState reports how far this data node has applied the settings.
func (d *Daemon) SettingsState(ctx context.Context) api.SettingsState {
	return d.programs.SettingsState(ctx)
}

// InspectRepository checks the backup repository from this data node.
func (d *Daemon) InspectRepository(ctx context.Context) api.StoreLook {
	return d.backups.InspectRepository(ctx)
}

// examine collects facts about this node. Concurrent callers share one result.
func (d *Daemon) examine(ctx context.Context, _ node.None) (json.RawMessage, error) {
	if d.opts.Doctor == nil {
		return nil, errNoDoctor
	}
	d.examineCache.mu.Lock()
	defer d.examineCache.mu.Unlock()
	if d.examineCache.last != nil && time.Since(d.examineCache.at) < examineCacheTTL {
		return d.examineCache.last, nil
	}
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	facts, err := d.opts.Doctor.Examine(ctx, d)
	if err != nil {
		return nil, err
	}
	data, err := json.Marshal(facts)
	if err != nil {
		return nil, err
	}
	if ctx.Err() == nil { // do not cache a result that cancellation cut short
		d.examineCache.last, d.examineCache.at = data, time.Now()
	}
	return data, nil
}

// Examinations collects diagnostics from the named nodes, or from all if none is named.
func (d *Daemon) Examinations(ctx context.Context, names ...string) (api.Examinations, error) {
	all := d.World().Members
	if !node.HasMember(all, d.Config.Name) { // the member list is not known yet
		all = append(slices.Clone(all),
			cluster.Member{Name: d.Config.Name, Role: d.Config.Role, Addr: d.Config.Address, Ports: d.Config.Ports})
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
	d.RefreshObstacles(ctx, node.MemberNames(targets)...)
	out := api.Examinations{Members: all, Nodes: map[string]api.Examination{}}
	var wg sync.WaitGroup
	wg.Go(func() { out.Status = d.Status(ctx).WithFindings() })
	answers := examineTask.RunOnMembers(ctx, d.Node, targets, node.None{})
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

func (d *Daemon) examinationsHandler(w http.ResponseWriter, r *http.Request) {
	all, err := d.Examinations(r.Context(), r.URL.Query()["node"]...)
	api.Reply(w, all, err)
}

func (d *Daemon) doctorHandler(w http.ResponseWriter, r *http.Request) {
	if d.opts.Doctor == nil {
		api.Reply(w, nil, errNoDoctor)
		return
	}
	report, err := d.opts.Doctor.Diagnose(r.Context(), d)
	api.Reply(w, report, err)
}
