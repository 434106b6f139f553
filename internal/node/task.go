package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// Task is something that a node does or tells because another one asks, or the same. It can
// be repeated. Whoever asks watches the node meanwhile: a host that has lost its power closes
// no connection, and the operation would keep the cluster's lock.
type Task[In, Out any] struct {
	Name string
	// Method and Path are of the API, for what version 34696d4 knows by others; "": POST, and
	// [PathTask] with the name.
	Method, Path string
	Limit        time.Duration // how long it may take; 0: as long as who asks has
	Witness      bool          // a witness does it too
	// Pressing: clients, a failover or an operator's next step wait for it, and so a silent
	// node is given up sooner.
	Pressing bool
}

// For how long a node may answer nothing during a task. One that copies a database is slow, and
// giving it up costs what it has done.
const (
	silentFor         = 30 * time.Second
	silentForPressing = 10 * time.Second
)

// None is a request or an answer that says nothing.
type None = struct{}

// PathTask is where a data node asks another for a task; its name follows.
const PathTask = "/v1/tasks/"

// served is a task that this node does.
type served struct {
	do      any // a func(context.Context, In) (Out, error)
	read    func(ctx context.Context, req json.RawMessage) (any, error)
	witness bool
}

// Serve has this node do the task. All are served before anybody can ask.
func (t Task[In, Out]) Serve(n *Node, do func(context.Context, In) (Out, error)) {
	n.tasks[t.Name] = served{do: do, witness: t.Witness, read: func(ctx context.Context, req json.RawMessage) (any, error) {
		var in In
		if err := Decode(req, &in); err != nil {
			return nil, err
		}
		return do(ctx, in)
	}}
}

// On has a node, which may be this one, do the task.
func (t Task[In, Out]) On(ctx context.Context, n *Node, m cluster.Member, in In) (out Out, err error) {
	if t.Limit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, t.Limit)
		defer cancel()
	}
	if m.Name == n.Config.Name {
		n.Pace.Hurry()
		if do, ok := n.tasks[t.Name].do.(func(context.Context, In) (Out, error)); ok {
			return do(ctx, in)
		}
		return out, n.unknownTask(t.Name)
	}
	var req any
	if t.method() != http.MethodGet {
		req = in
	}
	silence := silentFor
	if t.Pressing {
		silence = silentForPressing
	}
	watched, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() { cancel(n.awaitSilence(watched, m, silence)) }()
	err = n.Peers.reach(watched, m, t.method(), cmp.Or(t.Path, PathTask+t.Name), req, &out)
	if cause := context.Cause(watched); err != nil && errors.Is(cause, ErrSilent) {
		err = cause
	}
	return out, err
}

// ErrSilent is in an error that names the node which has gone silent during a task.
var ErrSilent = errors.New("does not answer any more")

// awaitSilence returns when a node has not answered for that long, or with the context.
func (n *Node) awaitSilence(ctx context.Context, m cluster.Member, limit time.Duration) error {
	for heard := time.Now(); Sleep(ctx, limit/10); {
		if _, err := n.ReportOf(ctx, m); err == nil {
			heard = time.Now()
		} else if time.Since(heard) > limit {
			return fmt.Errorf("%s %w", m.Name, ErrSilent)
		}
	}
	return context.Cause(ctx)
}

// OnAll has all nodes that can do the task do it at once. There is an answer of each, by
// name.
func (t Task[In, Out]) OnAll(ctx context.Context, n *Node, in In) map[string]Answer[Out] {
	able := slices.DeleteFunc(slices.Clone(n.World().Members), func(m cluster.Member) bool { return m.Role != cluster.RoleData && !t.Witness })
	return t.OnThese(ctx, n, able, in)
}

// OnThese is [Task.OnAll] for some of them.
func (t Task[In, Out]) OnThese(ctx context.Context, n *Node, nodes []cluster.Member, in In) map[string]Answer[Out] {
	return each(nodes, func(m cluster.Member) (Out, error) { return t.On(ctx, n, m, in) })
}

func (t Task[In, Out]) method() string { return cmp.Or(t.Method, http.MethodPost) }

// Endpoint is where those who have this access ask for a task that has a path of its own.
func (t Task[In, Out]) Endpoint(n *Node, who Access) Endpoint {
	_, nothing := any(*new(In)).(None)
	return who.May(t.method()+" "+t.Path, func(w http.ResponseWriter, r *http.Request) { n.answer(w, r, t.Name, !nothing) })
}

// TaskEndpoint is where data nodes ask for all the others.
func (n *Node) TaskEndpoint() Endpoint {
	return DataMembers.May("POST "+PathTask+"{task}", func(w http.ResponseWriter, r *http.Request) { n.answer(w, r, r.PathValue("task"), true) })
}

// answer does a task for another node. Most need nothing of the request, and are yet not to
// be had by one that is no object; where it is not read, whatever it holds will do.
func (n *Node) answer(w http.ResponseWriter, r *http.Request, task string, reads bool) {
	var req json.RawMessage
	if reads {
		err := api.Read(w, r, &req)
		if err == nil && json.Unmarshal(req, &map[string]json.RawMessage{}) != nil {
			err = cluster.Refusal(cluster.CodeBadRequest, "the request cannot be read: it is no object")
		}
		if err != nil {
			api.Reply(w, nil, err)
			return
		}
	}
	// It may take longer than a request may to arrive.
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	result, err := n.do(r.Context(), task, req)
	api.Reply(w, result, err)
}

// do does a task that another node asks this one for.
func (n *Node) do(ctx context.Context, task string, req json.RawMessage) (any, error) {
	n.Pace.Hurry()
	t, known := n.tasks[task]
	switch {
	case !known:
		return nil, n.unknownTask(task)
	case n.Config.Role != cluster.RoleData && !t.witness:
		return nil, cluster.Refusal(cluster.CodeBadRequest, "%s is a witness and has no PostgreSQL", n.Config.Name)
	}
	return t.read(ctx, req)
}

func (n *Node) unknownTask(name string) error {
	return cluster.Refusal(cluster.CodeBadRequest, "%s does not know the task %q: it may run an older pgha", n.Config.Name, name)
}

// Answer is what a node answered.
type Answer[T any] struct {
	Value T
	Err   error
}

// each asks these nodes at once.
func each[T any](nodes []cluster.Member, ask func(cluster.Member) (T, error)) map[string]Answer[T] {
	type named struct {
		name string
		Answer[T]
	}
	answers := make(chan named)
	for _, m := range nodes {
		go func() {
			a := named{name: m.Name}
			a.Value, a.Err = ask(m)
			answers <- a
		}()
	}
	out := map[string]Answer[T]{}
	for range nodes {
		a := <-answers
		out[a.name] = a.Answer
	}
	return out
}

// Decode reads a request strictly: no wish is ignored.
func Decode(req json.RawMessage, v any) error {
	if len(req) == 0 {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(req))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return cluster.Refusal(cluster.CodeBadRequest, "the request cannot be read: %s", err)
	}
	return nil
}
