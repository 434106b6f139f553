package node

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/reasons"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
)

// Task is an idempotent call that runs on a peer or on this node. The caller monitors the target meanwhile: a host that loses
// power closes no connections, and the operation would keep holding the cluster lock.
//
// A peer rejects unknown tasks, and unknown fields at any depth of In. A new field therefore needs omitzero, and the sender may set it
// only after a version check such as [RequireOneVersion]. Out may gain fields: the caller ignores those that it does not know.
type Task[In, Out any] struct {
	Name string
	// Method and Path override the API route, for compatibility with version 34696d4. The defaults are POST and [PathTask]
	// followed by Name.
	Method, Path string
	Timeout      time.Duration // 0 leaves only the caller's deadline
	// StallLimit replaces Timeout for work that grows with the data. The progress that any handler reports through package stall
	// reaches the caller's context, except from version 0.5.0.
	StallLimit    time.Duration
	RunsOnWitness bool
	// Urgent abandons an unresponsive node sooner, because clients, a failover or an operator's next step are waiting.
	Urgent bool
}

// How long a node may be unresponsive during a task. A node that copies a database is slow, and abandoning the task loses its progress.
const (
	unresponsiveTimeout       = 30 * time.Second
	urgentUnresponsiveTimeout = 10 * time.Second
	// workUnresponsiveTimeout applies once a task has run for longTask, so that a pause of a minute does not cost hours of work.
	workUnresponsiveTimeout = 90 * time.Second
	longTask                = 5 * time.Minute
)

// None is an empty request or response.
type None = struct{}

// PathTask is the API path prefix of tasks. The task name follows.
const PathTask = "/v1/tasks/"

type taskHandler struct {
	run           any // a func(context.Context, In) (Out, error)
	runJSON       func(ctx context.Context, req json.RawMessage) (any, error)
	runsOnWitness bool
}

// Register sets this node's handler for the task. All tasks are registered before the API is served.
func (t Task[In, Out]) Register(n *Node, run func(context.Context, In) (Out, error)) {
	n.tasks[t.Name] = taskHandler{run: run, runsOnWitness: t.RunsOnWitness,
		runJSON: func(ctx context.Context, req json.RawMessage) (any, error) {
			var in In
			if err := Decode(req, &in); err != nil {
				return nil, err
			}
			return run(ctx, in)
		}}
}

// Action adapts a function to a task that has neither input nor output.
func Action(run func(context.Context) error) func(context.Context, None) (None, error) {
	return func(ctx context.Context, _ None) (None, error) { return None{}, run(ctx) }
}

// RunOn runs the task on m, which may be this node. If m has no handler for it, the error is [reasons.UnknownTask].
func (t Task[In, Out]) RunOn(ctx context.Context, n *Node, m cluster.Member, in In) (out Out, err error) {
	if t.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, n.TimeoutFor(m.Name, t.Timeout))
		defer cancel()
	}
	if t.StallLimit > 0 {
		var cancel context.CancelFunc
		ctx, cancel = stall.WithLimit(ctx, t.StallLimit)
		defer cancel()
		defer func() { err = stall.Explain(ctx, err) }()
	}
	if m.Name == n.Config.Name {
		n.Pacer.MarkActive()
		if run, ok := n.tasks[t.Name].run.(func(context.Context, In) (Out, error)); ok {
			return run(ctx, in)
		}
		return out, n.unknownTaskError(t.Name)
	}
	var req any
	if t.method() != http.MethodGet {
		req = in
	}
	callCtx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() { cancel(n.waitUnresponsive(callCtx, m, t.Urgent)) }()
	err = n.Peers.callWithRetry(receiveProgress(callCtx), m, t.method(), cmp.Or(t.Path, PathTask+t.Name), req, &out)
	if cause := context.Cause(callCtx); err != nil && errors.Is(cause, ErrUnresponsive) {
		err = cause
	} else if errors.As(err, new(*url.Error)) && ctx.Err() == nil {
		err = connectionError{err}
	}
	return out, n.explainByClock(err, m.Name)
}

// ErrUnresponsive is returned, wrapped with the node's name, when a node stops responding during a task.
var ErrUnresponsive = errors.New("does not answer any more")

// connectionError marks a task whose connection failed, as it does when the peer's daemon dies.
type connectionError struct{ error }

func (e connectionError) Unwrap() error { return e.error }

// ErrDaemonStopping ends a task on a daemon that stops. A caller on another node receives only its message and its reason.
var ErrDaemonStopping = reasons.DaemonStopping.Attach(errors.New("the daemon on this node is stopping"))

// IsPeerLost reports whether a task failed because its node was lost or has stopped.
func IsPeerLost(err error) bool {
	return errors.Is(err, ErrUnresponsive) || errors.As(err, new(connectionError)) || errors.Is(err, reasons.DaemonStopping)
}

// decideSilenceLimit returns how long the node of a task that has run for some time may be unresponsive.
func decideSilenceLimit(isUrgent bool, ranFor time.Duration) time.Duration {
	switch {
	case isUrgent:
		return urgentUnresponsiveTimeout
	case ranFor >= longTask:
		return workUnresponsiveTimeout
	}
	return unresponsiveTimeout
}

// waitUnresponsive returns when m has not responded for too long, or when ctx is done.
func (n *Node) waitUnresponsive(ctx context.Context, m cluster.Member, isUrgent bool) error {
	start := time.Now()
	for lastSeen := start; poll.Sleep(ctx, decideSilenceLimit(isUrgent, 0)/10); {
		if _, err := n.FetchReport(ctx, m); err == nil {
			lastSeen = time.Now()
		} else if time.Since(lastSeen) > decideSilenceLimit(isUrgent, lastSeen.Sub(start)) {
			return fmt.Errorf("%s %w", m.Name, ErrUnresponsive)
		}
	}
	return context.Cause(ctx)
}

// RunOnAll runs the task concurrently on all eligible nodes and returns each node's result by name.
func (t Task[In, Out]) RunOnAll(ctx context.Context, n *Node, in In) map[string]Result[Out] {
	eligible := slices.DeleteFunc(slices.Clone(n.World().Members),
		func(m cluster.Member) bool { return m.Role != cluster.RoleData && !t.RunsOnWitness })
	return t.RunOnMembers(ctx, n, eligible, in)
}

// RunOnMembers is like [Task.RunOnAll] for the given nodes.
func (t Task[In, Out]) RunOnMembers(ctx context.Context, n *Node, nodes []cluster.Member, in In) map[string]Result[Out] {
	return fanOut(nodes, func(m cluster.Member) (Out, error) { return t.RunOn(ctx, n, m, in) })
}

func (t Task[In, Out]) method() string { return cmp.Or(t.Method, http.MethodPost) }

// Endpoint returns the endpoint of a task that has its own Path.
func (t Task[In, Out]) Endpoint(n *Node, access Access) Endpoint {
	_, noInput := any(*new(In)).(None)
	return access.Allow(t.method()+" "+t.Path, func(w http.ResponseWriter, r *http.Request) { n.handleTask(w, r, t.Name, !noInput) })
}

// TaskEndpoint returns the shared endpoint through which data nodes request all other tasks.
func (n *Node) TaskEndpoint() Endpoint {
	return DataMembers.Allow("POST "+PathTask+"{task}",
		func(w http.ResponseWriter, r *http.Request) { n.handleTask(w, r, r.PathValue("task"), true) })
}

// handleTask serves a task request from another node. If readBody is set, the body must be a JSON object, even for a task without
// arguments. Otherwise the body is ignored.
func (n *Node) handleTask(w http.ResponseWriter, r *http.Request, task string, readBody bool) {
	var req json.RawMessage
	if readBody {
		err := api.Read(w, r, &req)
		if err == nil && json.Unmarshal(req, &map[string]json.RawMessage{}) != nil {
			err = cluster.Errorf(cluster.CodeBadRequest, "the request cannot be read: it is not a JSON object")
		}
		if err != nil {
			api.Reply(w, nil, err)
			return
		}
	}
	// The task may outlast the server's read timeout.
	_ = http.NewResponseController(w).SetReadDeadline(time.Time{})
	ctx, stopProgress := sendProgress(w, r)
	defer stopProgress() // after a panic
	result, err := n.dispatchTask(ctx, task, req)
	stopProgress()
	api.Reply(w, result, err)
}

func (n *Node) dispatchTask(ctx context.Context, task string, req json.RawMessage) (any, error) {
	n.Pacer.MarkActive()
	t, known := n.tasks[task]
	switch {
	case !known:
		return nil, n.unknownTaskError(task)
	case n.Config.Role != cluster.RoleData && !t.runsOnWitness:
		return nil, cluster.Errorf(cluster.CodeBadRequest, "%s is a witness and has no PostgreSQL", n.Config.Name)
	}
	return t.runJSON(ctx, req)
}

func (n *Node) unknownTaskError(name string) error {
	message := fmt.Sprintf("%s does not know the task %q: it may run an older pgha", n.Config.Name, name)
	return &cluster.Error{Code: cluster.CodeBadRequest, Message: message, Reason: reasons.UnknownTask}
}

// Result is the outcome of a task on one node.
type Result[T any] struct {
	Value T
	Err   error
}

// fanOut runs call concurrently for each node.
func fanOut[T any](nodes []cluster.Member, call func(cluster.Member) (T, error)) map[string]Result[T] {
	type named struct {
		name string
		Result[T]
	}
	results := make(chan named)
	for _, m := range nodes {
		go func() {
			a := named{name: m.Name}
			a.Value, a.Err = call(m)
			results <- a
		}()
	}
	out := map[string]Result[T]{}
	for range nodes {
		a := <-results
		out[a.name] = a.Result
	}
	return out
}

// Decode decodes a request and rejects unknown fields, so that no option is silently ignored.
func Decode(req json.RawMessage, v any) error {
	if len(req) == 0 {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(req))
	d.DisallowUnknownFields()
	if err := d.Decode(v); err != nil {
		return cluster.Errorf(cluster.CodeBadRequest, "the request cannot be read: %s", err)
	}
	return nil
}
