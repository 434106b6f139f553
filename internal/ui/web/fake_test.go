package web

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"math"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
)

var testTime = time.Date(2026, 3, 14, 2, 41, 7, 0, time.UTC)

// healthy returns a cluster of primary n1, replica n2 and a witness, as n1 sees it.
func healthy() api.Status {
	data := func(name, addr, role string) api.MemberStatus {
		return api.MemberStatus{
			Name: name, Role: cluster.RoleData, Addr: netip.MustParseAddr(addr),
			API: addr + ":8432", Reachable: true, Postgres: role, State: "streaming",
			Timeline: 4, Etcd: "voter", Version: "0.6.0", CertExpires: testTime.Add(80 * 24 * time.Hour),
		}
	}
	n1, n2, w := data("n1", "10.0.0.11", "primary"), data("n2", "10.0.0.12", "replica"), data("witness", "10.0.0.13", "")
	for _, m := range []*api.MemberStatus{&n1, &n2, &w} {
		for _, role := range []pki.Role{pki.RoleNode, pki.RolePostgres, pki.RolePatroni} {
			m.Certificates = append(m.Certificates,
				api.CertReport{Role: role, NotAfter: time.Now().Add(81 * 24 * time.Hour), RenewAt: time.Now().Add(50 * 24 * time.Hour)})
		}
	}
	for _, m := range []*api.MemberStatus{&n1, &n2} {
		m.Children = []api.ChildReport{{Name: "patroni", State: "running"}, {Name: "haproxy", State: "running", Restarts: 1}}
	}
	n1.State, n2.Sync = "running", true
	w.Role, w.EtcdLeader, w.State, w.Timeline = cluster.RoleWitness, true, "", 0
	return api.Status{
		Cluster: "orders", ClusterID: "3f1d", SeenBy: "n1", At: testTime, Health: api.Healthy, Leader: "n1", Survives: true,
		Promise: api.Promise{Mode: "sync", Holds: true, Text: "synchronous: every acknowledged commit is on n1 and n2"},
		Verdict: "the loss of any one node is survivable now", Members: []api.MemberStatus{n1, n2, w},
		ReadWrite: []string{"10.0.0.11:5432", "10.0.0.12:5432"}, ReadOnly: []string{"10.0.0.11:5433", "10.0.0.12:5433"},
		Gate: &api.GateStatus{
			Owner: "n1", Epoch: 4, Open: true, Remaining: 2310 * time.Millisecond,
			Promise: 2500 * time.Millisecond, Beat: 3 * time.Millisecond,
			Failovers: []gate.Failover{
				{At: testTime.Add(-3 * time.Hour), From: "n2", To: "n1", Epoch: 4, Kind: gate.Takeover, Detect: 500 * time.Millisecond,
					Fence: 2280 * time.Millisecond, Admit: 12 * time.Millisecond,
					Promote: 410 * time.Millisecond, Route: 180 * time.Millisecond},
				{At: testTime.Add(-50 * time.Hour), From: "n1", To: "n2", Epoch: 3, Kind: gate.Claim,
					Admit: 9 * time.Millisecond, Promote: 390 * time.Millisecond, Route: 150 * time.Millisecond},
			},
		},
	}
}

// primaryDown returns the cluster just after n1 lost power, as n2 sees it.
func primaryDown() api.Status {
	s := healthy()
	s.SeenBy, s.Health, s.Leader, s.Survives = "n2", api.NoLeader, "", false
	s.Members[0].Reachable, s.Members[0].State, s.Members[0].Postgres = false, "", ""
	s.Verdict = "the primary n1 does not answer: nobody can write through this node"
	s.Promise = api.Promise{Mode: "sync", Text: "synchronous; there is no primary now"}
	s.ToDo = []string{"if n1 is down, wait: a replica takes over by itself within seconds",
		"bring back n1; if another node's pgha status still shows it, fix the link between it and this node"}
	s.Conditions = api.Conditions{api.CodePrimaryUnreachable.New(s.Verdict, strings.Join(s.ToDo, "; "))}
	s.Gate.Open, s.Gate.Unknown = false, true
	return s
}

// degraded returns the cluster after the failover to n2.
func degraded() api.Status {
	s := healthy()
	s.SeenBy, s.Health, s.Leader, s.Survives = "n2", api.Degraded, "n2", false
	s.Members[0].Reachable, s.Members[0].State, s.Members[0].Postgres, s.Members[0].LagBytes = false, "", "", -1
	s.Members[1].Postgres, s.Members[1].Sync, s.Members[1].State = "primary", false, "running"
	s.Members[1].Problems = []string{"disk: 9% of /var/lib/pgha is free"}
	s.Verdict = "the loss of n2 is not covered: etcd would lose its majority; the loss of witness is not covered: etcd would lose its majority"
	s.Promise = api.Promise{Mode: "sync", AtRisk: true, Text: "synchronous, but no replica is in sync now: commits are on n2 alone"}
	s.ToDo = []string{"bring back n1 (its pgha does not answer: is the host up? systemctl status pgha)",
		"n2: disk: 9% of /var/lib/pgha is free", "automatic failover is off: add a witness (pgha token create --witness)"}
	s.Gate.Owner, s.Gate.Epoch = "n2", 5
	return s
}

// fakeDaemon implements Source and Access in memory.
type fakeDaemon struct {
	mu          sync.Mutex
	status      api.Status
	err         error
	statusCalls int
	operations  []string
	actor       string
	hold        chan struct{} // if set, blocks operations until closed
	opErr       error
	planErr     error
}

func (f *fakeDaemon) Status(context.Context) (api.Status, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.statusCalls++
	return f.status, f.err
}

func (f *fakeDaemon) Events(_ context.Context, _ time.Time, _ int, _ bool, each func(api.Event)) error {
	for _, e := range []api.Event{
		{At: testTime.Add(-50 * time.Hour), Node: "n2", Kind: api.EventOperation, Actor: "root@n1", Text: "switchover is done"},
		{At: testTime.Add(-3 * time.Hour), Node: "n1", Kind: api.EventRole, Subject: "n1", Actor: "pgha",
			Text: "has taken over from n2 and takes writes (epoch 4)"},
		{At: testTime.Add(-179 * time.Minute), Node: "n2", Kind: api.EventRestart,
			Subject: "n2", Actor: "pgha", Text: "pgha 0.6.0 has started"},
		{At: testTime.Add(-30 * time.Minute), Node: "n1", Kind: api.EventConfig, Actor: "anna@n1", Text: "work_mem: 4MB -> 16MB <b>"},
		{At: testTime.Add(-12 * time.Minute), Node: "n1", Kind: api.EventFault,
			Subject: "n1", Actor: "pgha", Text: "snapshots: all right again"},
	} {
		each(e)
	}
	return nil
}

func (f *fakeDaemon) Operate(_ context.Context, kind string, req api.OperationRequest, result any, step func(string)) error {
	if plan, ok := result.(*api.Plan); ok && req.DryRun {
		var r api.SwitchoverRequest
		err := json.Unmarshal(req.Request, &r)
		*plan = api.SwitchoverPlan("n1", r.Target)
		plan.Steps = append(plan.Steps, "This ends the dump on "+r.Target+".")
		plan.Warning = "Sessions are disconnected: pgha help floating-ip"
		return errors.Join(err, f.planErr)
	}
	f.mu.Lock()
	f.operations, f.actor = append(f.operations, kind+" "+string(req.Request)), req.Actor
	hold, opErr := f.hold, f.opErr
	f.mu.Unlock()
	step("switching over from n1 to n2 (lag 0 B)")
	if hold != nil {
		<-hold
	}
	return opErr
}

const password = "kq2m-7hvd-x4np-w9rt-3bcs"

func (f *fakeDaemon) Authenticate(r *http.Request) (api.Caller, error) {
	if r.Header.Get("X-Certificate") != "" {
		return api.Caller{Name: r.Header.Get("X-Certificate"), Operator: true}, nil
	}
	return api.Caller{}, errors.New("nobody")
}

func (f *fakeDaemon) CheckPassword(_ context.Context, _ netip.Addr, user, given string) (api.Caller, error) {
	if user != cluster.AdminUser || given != password {
		return api.Caller{}, &cluster.Error{Code: cluster.CodeUnauthenticated, Message: "the user or the password is wrong"}
	}
	return api.Caller{Name: user}, nil
}

func (f *fakeDaemon) RedeemPageLink(key string) (api.Caller, error) {
	if key != "good" {
		return api.Caller{}, errors.New("unknown")
	}
	return api.Caller{Name: "anna@n1", Admin: true, Operator: true}, nil
}

func (f *fakeDaemon) History(context.Context) ([]api.Sample, error) {
	var out []api.Sample
	for i := range 720 {
		x := float64(i)
		wave, noise := math.Sin(x/90), math.Sin(x*1.7)*math.Cos(x*.61)
		s := api.Sample{
			At: time.Now().Add(time.Duration(i-720) * 5 * time.Second), Role: "primary", Commits: 420 + 90*wave + 30*noise,
			Active: int(12 + 5*wave + 3*noise), LagBytes: int64(9000 + 8000*noise), BeatMS: 2.6 + .8*noise*noise,
		}
		if i > 500 && i < 506 {
			s = api.Sample{At: s.At, Commits: -1, Active: -1, LagBytes: -1, BeatMS: -1}
		}
		out = append(out, s)
	}
	return out, nil
}

func (f *fakeDaemon) SignSession(c api.Caller, _ time.Duration) (string, error) {
	data, err := json.Marshal(c)
	return strings.ReplaceAll(string(data), `"`, "'"), err
}

func (f *fakeDaemon) VerifySession(token string) (c api.Caller, err error) {
	return c, json.Unmarshal([]byte(strings.ReplaceAll(token, "'", `"`)), &c)
}

func listTestDatabases(context.Context) ([]Database, error) {
	return []Database{
		{Name: "<i>old", Owner: "postgres", Size: "7 MB", Problem: "It has no user:", Command: "pgha db url --user USER '<i>old'"},
		{Name: "shop", Owner: "shop", Size: "1 GB", URL: "postgresql://shop@10.0.0.11:5432,10.0.0.12:5432/shop?sslmode=verify-full"},
	}, nil
}

func newTestServer(t *testing.T, f *fakeDaemon) *Server {
	t.Helper()
	s, err := New(Options{Source: f, Access: f, Commands: testCommands, Databases: listTestDatabases, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	return s
}
