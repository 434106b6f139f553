// Package sessions serves pgha top. It needs no quorum. Query texts go only to the local socket and to other data nodes.
// Each data node also records its active sessions, without literals, in files that only root can read.
package sessions

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/activity"
)

const (
	timeout = 20 * time.Second
	// maxListBytes keeps a response below the limit of the API client.
	maxListBytes = 3 << 20
	noAccess     = "has no access to sessions and queries"
)

var (
	topTask    = node.Task[api.TopRequest, api.Top]{Name: "top", Timeout: timeout, Urgent: true}
	signalTask = node.Task[api.SignalRequest, string]{Name: "signal-session", Timeout: timeout, Urgent: true}
)

func planSignal(ctx context.Context, n *node.Node, in api.SignalRequest) (api.Plan, error) {
	t, err := runOn(ctx, n, in.Node, topTask, api.TopRequest{PID: in.PID, All: true})
	if err != nil {
		return api.Plan{}, err
	}
	s, err := activity.Find(t.Sessions, in.PID, in.Started)
	if err != nil {
		return api.Plan{}, err
	}
	in.Node = t.Node
	return in.Plan(s)
}

func signalSession(ctx context.Context, n *node.Node, r *ops.Run, in api.SignalRequest) (api.SignalRequest, error) {
	session, err := runOn(ctx, n, in.Node, signalTask, in)
	if err != nil {
		return in, err
	}
	action := "cancelled the query of"
	if in.Terminate {
		action = "terminated"
	}
	r.Report("%s %s on %s", action, session, in.Node)
	n.Event(api.EventOperation, in.Node, r.Actor(), "%s %s", action, session)
	return in, nil
}

// runOn runs a task on the named data node, or on the last known primary.
func runOn[In, Out any](ctx context.Context, n *node.Node, name string, task node.Task[In, Out], in In) (out Out, err error) {
	if err := n.RequireDataNode(noAccess); err != nil {
		return out, err
	}
	if name = cmp.Or(name, n.World().View.Leader); name == "" {
		return out, cluster.Errorf(cluster.CodeUnavailable, "there is no primary now: choose a data node with --node")
	}
	m, err := n.Member(name)
	if err != nil {
		return out, err
	}
	if m.Role != cluster.RoleData {
		return out, cluster.Errorf(cluster.CodeBadRequest, "%s is a witness and has no PostgreSQL: use %s", name, api.OrList(n.DataNodes()))
	}
	if out, err = task.RunOn(ctx, n, m, in); err != nil {
		return out, cluster.Errorf(cluster.CodeConflict, "%s: %s", name, err)
	}
	return out, nil
}

// Borrow runs a function on a connection that is already open, and reports whether there is one.
type Borrow func(func(*pgx.Conn)) bool

// registerTasks registers this node's handlers. They use borrow if even the superuser's connection slots are taken.
func registerTasks(n *node.Node, borrow Borrow) {
	topTask.Register(n, withConnection(n, borrow, func(ctx context.Context, conn *pgx.Conn, in api.TopRequest) (api.Top, error) {
		in.Node = n.Config.Name
		t, err := readTop(ctx, conn, in)
		resolveClients(ctx, n, t.Sessions)
		return t, err
	}))
	signalTask.Register(n, withConnection(n, borrow, func(ctx context.Context, conn *pgx.Conn, in api.SignalRequest) (string, error) {
		all, err := activity.Sessions(ctx, conn)
		if err != nil {
			return "", err
		}
		s, err := activity.Find(all, in.PID, in.Started)
		if err != nil {
			return "", err
		}
		return s.String(), activity.Signal(ctx, conn, s, in.Terminate)
	}))
}

func withConnection[In, Out any](n *node.Node, borrow Borrow, run func(context.Context, *pgx.Conn, In) (Out, error),
) func(context.Context, In) (Out, error) {
	return func(ctx context.Context, in In) (out Out, err error) {
		// Cancellation would close a borrowed connection, and its slot would be lost.
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		defer cancel()
		conn, err := n.ConnectLocalPostgres(ctx)
		if err == nil {
			out, err = run(ctx, conn, in)
			_ = conn.Close(ctx)
		} else if ctx.Err() != nil || !borrow(func(conn *pgx.Conn) { out, err = run(ctx, conn, in) }) {
			err = fmt.Errorf("cannot connect to PostgreSQL (%w): see pgha status", err)
		}
		if err != nil {
			return out, cluster.Errorf(cluster.CodeConflict, "%s", api.OneLine(err.Error()))
		}
		return out, nil
	}
}

func readTop(ctx context.Context, conn *pgx.Conn, in api.TopRequest) (api.Top, error) {
	all, err := activity.Sessions(ctx, conn)
	if err != nil {
		return api.Top{}, err
	}
	t := summarize(all, in)
	err = conn.QueryRow(ctx, `SELECT now(), CASE WHEN pg_is_in_recovery() THEN 'replica' ELSE 'primary' END,
		current_setting('max_connections')::int`).Scan(&t.At, &t.Role, &t.MaxConnections)
	if err == nil && in.Queries != "" {
		t.Sessions, t.Omitted = nil, 0
		t.Queries, err = activity.Queries(ctx, conn, in.Queries, in.All)
	}
	return t, err
}

// summarize counts all sessions and lists the requested ones. Internal sessions are always listed as part of a blocking tree.
func summarize(all []activity.Session, in api.TopRequest) api.Top {
	t, size := api.Top{Node: in.Node, Sessions: []activity.Session{}}, 0
	for _, s := range all {
		client := s.Type == "client backend"
		if client {
			t.Connections++
		}
		if s.WaitsForLock() {
			t.Waiting++
		} else if client && s.State == "active" && !s.Internal {
			t.Active++
		}
		if in.PID != 0 && in.PID != s.PID || s.Internal && !in.All && s.Depth+s.Blocks == 0 {
			continue
		}
		encoded, err := json.Marshal(s)
		if size += len(encoded); err != nil || size > maxListBytes {
			t.Omitted++
			continue
		}
		t.Sessions = append(t.Sessions, s)
	}
	return t
}
