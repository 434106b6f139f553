package notify

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

var (
	// testTask carries the target, which the other node may not have read from etcd yet.
	testTask  = node.Task[api.NotifyTarget, api.NotifyDelivery]{Name: "notify-test", Timeout: mailTimeout + sendTimeout, Urgent: true}
	stateTask = node.Task[node.None, api.NotifyState]{Name: "notify-state", Timeout: 5 * time.Second}

	errNoSuchTarget = cluster.Errorf(cluster.CodeBadRequest, "there is no notification target of that name: see pgha notify list")
)

// registerTasks registers the requests that data nodes send each other.
func (m *Manager) registerTasks() {
	exchangeTask.Register(m.n, func(_ context.Context, h history) (history, error) { return m.mergeHistory(h), nil })
	stateTask.Register(m.n, func(context.Context, node.None) (api.NotifyState, error) { return *m.State(), nil })
	testTask.Register(m.n, func(ctx context.Context, t api.NotifyTarget) (api.NotifyDelivery, error) {
		if err := Validate(t); err != nil {
			return api.NotifyDelivery{}, cluster.Errorf(cluster.CodeBadRequest, "%s", err)
		}
		return m.sendTest(ctx, t), nil
	})
}

// State returns this node's deliveries, or nil on a witness.
func (m *Manager) State() *api.NotifyState {
	if m.n.EncryptionKey == nil {
		return nil
	}
	m.loaded.Do(m.readFile)
	m.mu.Lock()
	defer m.mu.Unlock()
	s := &api.NotifyState{}
	if err := cmp.Or(m.readErr, m.saveErr); err != nil {
		s.Error = err.Error()
	}
	for _, t := range m.config.Targets {
		q := m.state.Queues[t.Name]
		s.Targets = append(s.Targets, api.NotifyDelivery{
			Name: t.Name, Kind: t.Kind, Node: m.n.Config.Name, Delivered: q.Delivered, Queued: len(q.Messages), Error: q.Error,
		})
	}
	return s
}

// serveList answers with the state of each target on each data node.
func (m *Manager) serveList(w http.ResponseWriter, r *http.Request) {
	if err := m.n.RequireDataNode("cannot read the notification targets"); err != nil {
		api.Reply(w, nil, err)
		return
	}
	out, states := []api.NotifyDelivery{}, stateTask.RunOnAll(r.Context(), m.n, node.None{})
	for _, t := range m.targets().Targets {
		for name, state := range states {
			result := node.Result[api.NotifyDelivery]{Err: state.Err}
			if i := slices.IndexFunc(state.Value.Targets, func(d api.NotifyDelivery) bool { return d.Name == t.Name }); i >= 0 {
				result.Value = state.Value.Targets[i]
			}
			out = append(out, toDelivery(t, name, result))
		}
	}
	api.Reply(w, sortDeliveries(out), nil)
}

func toDelivery(t api.NotifyTarget, from string, r node.Result[api.NotifyDelivery]) api.NotifyDelivery {
	d := r.Value
	d.Name, d.Kind, d.Node = t.Name, t.Kind, from
	if r.Err != nil {
		d.Error = "cannot ask " + from + ": " + r.Err.Error()
	}
	return d
}

func sortDeliveries(all []api.NotifyDelivery) []api.NotifyDelivery {
	slices.SortFunc(all, func(a, b api.NotifyDelivery) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Node, b.Node))
	})
	return all
}

func checkAddition(list targetList, t api.NotifyTarget) error {
	switch err := Validate(t); {
	case err != nil:
		return cluster.Errorf(cluster.CodeBadRequest, "%s", err)
	case list.index(t.Name) >= 0:
		return cluster.Errorf(cluster.CodeConflict, "the target %s exists: choose another --name, or run pgha notify remove %[1]s", t.Name)
	case len(list.Targets) >= maxTargets:
		return cluster.Errorf(cluster.CodeConflict, "a cluster can have %d targets: delete one with pgha notify remove NAME", maxTargets)
	}
	return nil
}

func (m *Manager) planAdd(_ context.Context, _ *node.Node, req api.NotifyAddRequest) (api.Plan, error) {
	steps := []string{"This node sends a test message.", "The target is stored encrypted for all data nodes."}
	if req.NoTest {
		steps = steps[1:]
	}
	return api.Plan{Title: "Add the notification target " + req.Target.Name, Steps: steps}, checkAddition(m.targets(), req.Target)
}

func (m *Manager) add(ctx context.Context, _ *node.Node, run *ops.Run, req api.NotifyAddRequest) (out api.NotifyName, err error) {
	t := req.Target
	list, rev, err := m.fetch(ctx)
	if err = cmp.Or(err, checkAddition(list, t)); err != nil {
		return out, err
	}
	if t.Header != "" { // an earlier version would send without it
		if err := node.RequireOneVersion(m.n.World().Members); err != nil {
			return out, err
		}
	}
	if !req.NoTest {
		run.Report("sending a test message to %s", t.Name)
		d := m.sendTest(ctx, t)
		if d.Error != "" {
			return out, cluster.Errorf(cluster.CodeUnavailable, "the target %s was not added, because %s", t.Name, d.Error)
		}
		if d.Doubt != "" {
			run.Report("note: %s", d.Doubt)
		}
	}
	if len(list.Targets) == 0 {
		list.Enabled = time.Now().UTC()
	}
	list.Targets = append(list.Targets, t)
	return api.NotifyName{Name: t.Name}, m.put(ctx, list, rev)
}

func (m *Manager) planRemove(_ context.Context, _ *node.Node, req api.NotifyName) (api.Plan, error) {
	if m.targets().index(req.Name) < 0 {
		return api.Plan{}, errNoSuchTarget
	}
	return api.Plan{
		Title: "Remove the notification target " + req.Name,
		Steps: []string{"Its address, its password and its undelivered messages are deleted."},
	}, nil
}

func (m *Manager) remove(ctx context.Context, _ *node.Node, _ *ops.Run, req api.NotifyName) (api.NotifyName, error) {
	list, rev, err := m.fetch(ctx)
	if err != nil {
		return req, err
	}
	i := list.index(req.Name)
	if i < 0 {
		return req, errNoSuchTarget
	}
	list.Targets = slices.Delete(list.Targets, i, i+1)
	return req, m.put(ctx, list, rev)
}

func (m *Manager) selectTargets(name string) ([]api.NotifyTarget, error) {
	list := m.targets()
	switch i := list.index(name); {
	case len(list.Targets) == 0:
		return nil, cluster.Errorf(cluster.CodeConflict, "no notification target is set: see pgha notify add --help")
	case name == "":
		return list.Targets, nil
	case i >= 0:
		return list.Targets[i : i+1], nil
	}
	return nil, errNoSuchTarget
}

func (m *Manager) planTest(_ context.Context, _ *node.Node, req api.NotifyName) (api.Plan, error) {
	p := api.Plan{Title: "Test the notification targets"}
	targets, err := m.selectTargets(req.Name)
	for _, t := range targets {
		p.Steps = append(p.Steps, "Each data node sends a test message to "+t.Name+".")
	}
	return p, err
}

func (m *Manager) test(ctx context.Context, n *node.Node, _ *ops.Run, req api.NotifyName) ([]api.NotifyDelivery, error) {
	targets, err := m.selectTargets(req.Name)
	results := make([][]api.NotifyDelivery, len(targets))
	var wg sync.WaitGroup
	for i, t := range targets {
		wg.Go(func() {
			for name, r := range testTask.RunOnAll(ctx, n, t) {
				results[i] = append(results[i], toDelivery(t, name, r))
			}
		})
	}
	wg.Wait()
	return sortDeliveries(slices.Concat(results...)), err
}

// sendTest bypasses the queue. Its result replaces the target's last error.
func (m *Manager) sendTest(ctx context.Context, t api.NotifyTarget) (d api.NotifyDelivery) {
	s := api.Status{Cluster: m.n.State.ClusterName, SeenBy: m.n.Config.Name, At: time.Now()}
	result := send(ctx, t, newMessage(s, kindTest, api.SeverityNote, "TEST from "+s.SeenBy, "The target "+t.Name+" works."))
	d.Error = result.failure
	d.Doubt = result.doubt
	if d.Error == "" {
		d.Delivered = time.Now().UTC()
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if q := m.state.Queues[t.Name]; q != nil {
		q.Error, q.Delivered = d.Error, cmp.Or(d.Delivered, q.Delivered)
		if d.Error == "" {
			q.retryAt = time.Time{}
		}
		m.requestSave()
	}
	return d
}
