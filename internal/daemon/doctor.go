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
	// pathDoctor judges the whole cluster.
	pathDoctor = "/v1/doctor"

	// examineTimeout bounds the look at one node. Each source in it has less.
	examineTimeout = 8 * time.Second
	// examinedFresh is how long a look at this node is as good as a new one: it
	// writes to etcd's disk, and there may be many who ask.
	examinedFresh = 2 * time.Second
)

// examineTask looks at one node.
var examineTask = node.Task[node.None, json.RawMessage]{Name: "examine", Method: http.MethodGet, Path: pathDoctor + "/node", Limit: examineTimeout + time.Second, Witness: true}

// Doctor looks at nodes. What it returns goes out as JSON.
type Doctor interface {
	// Examine looks at this node alone.
	Examine(ctx context.Context, n *Daemon) (any, error)
	// Diagnose judges the whole cluster.
	Diagnose(ctx context.Context, n *Daemon) (any, error)
}

// errNoEtcd says that there is no member to ask.
var errNoEtcd = errors.New("etcd does not run")

// askEtcd is how this node's etcd member sees its cluster.
func (n *Daemon) askEtcd(ctx context.Context) (api.EtcdStatus, error) {
	srv := n.etcd.Load()
	if srv == nil {
		return api.EtcdStatus{}, errNoEtcd
	}
	st, err := srv.Status(ctx)
	if err != nil {
		return api.EtcdStatus{}, err
	}
	return etcdStatus(st), nil
}

func etcdStatus(st embedded.Status) api.EtcdStatus {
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

// examiner keeps the last look at this node.
type examiner struct {
	mu   sync.Mutex
	last json.RawMessage
	at   time.Time
}

var errNoDoctor = &cluster.Error{Code: cluster.CodeUnavailable, Message: "this pgha runs without its doctor"}

// Vitals returns what the daemon knows. It needs no quorum, and ends within a
// second or two whatever hangs.
func (n *Daemon) Vitals(ctx context.Context) api.Vitals {
	w := n.World()
	v := api.Vitals{Config: n.Config, Members: w.Members, Settings: w.Settings, JoinOpen: w.JoinOpen, Report: n.report(ctx)}
	for _, m := range w.View.Members {
		v.Patroni = append(v.Patroni, m.Name)
	}
	if srv := n.etcd.Load(); srv != nil {
		st, _ := srv.Status(ctx) // the report says why it has ended
		v.Etcd = etcdStatus(st)
	}
	return v
}

// FirewallState looks at this node's firewall.
func (n *Daemon) FirewallState(ctx context.Context) api.FirewallState { return n.firewall.State(ctx) }

// SettingsState says how far this data node has followed the settings.
func (n *Daemon) SettingsState(ctx context.Context) api.SettingsState {
	return n.programs.SettingsState(ctx)
}

// StoreLook looks at the store of the backups from this data node.
func (n *Daemon) StoreLook(ctx context.Context) api.StoreLook {
	return n.backups.InspectRepository(ctx)
}

// examine looks at this node. Those who ask at the same time get the same answer.
func (n *Daemon) examine(ctx context.Context, _ node.None) (json.RawMessage, error) {
	if n.opts.Doctor == nil {
		return nil, errNoDoctor
	}
	n.examined.mu.Lock()
	defer n.examined.mu.Unlock()
	if n.examined.last != nil && time.Since(n.examined.at) < examinedFresh {
		return n.examined.last, nil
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
	if ctx.Err() == nil { // nobody gets what another's impatience has cut short
		n.examined.last, n.examined.at = data, time.Now()
	}
	return data, nil
}

// Examinations has the nodes with these names, or all, look at themselves.
func (n *Daemon) Examinations(ctx context.Context, names ...string) (api.Examinations, error) {
	all := n.World().Members
	if !node.Includes(all, n.Config.Name) { // the roster is not known yet
		all = append(slices.Clone(all), cluster.Member{Name: n.Config.Name, Role: n.Config.Role, Addr: n.Config.Address, Ports: n.Config.Ports})
	}
	asked := all
	if len(names) > 0 {
		asked = nil
		for _, name := range names {
			i := slices.IndexFunc(all, func(m cluster.Member) bool { return m.Name == name })
			if i < 0 {
				return api.Examinations{}, cluster.Refusal(cluster.CodeNoMember, "the cluster has no member %q: it has %s", name, strings.Join(node.Names(all), ", "))
			}
			asked = append(asked, all[i])
		}
	}
	out := api.Examinations{Members: all, Nodes: map[string]api.Examination{}}
	var wg sync.WaitGroup
	wg.Go(func() { out.Status = n.Status(ctx) })
	answers := examineTask.OnThese(ctx, n.Node, asked, node.None{})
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
