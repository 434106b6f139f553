package api

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"pgha/internal/pg/activity"
)

// PathTop serves a [Top]. It exists only on the local socket, because the response contains query texts.
const PathTop = "/v1/top"

// TopRequest selects the contents of a [Top].
type TopRequest struct {
	Node    string `json:"node,omitempty"`    // "" for the primary
	All     bool   `json:"all,omitempty"`     // include pgha's own sessions and queries
	Queries string `json:"queries,omitempty"` // list queries instead of sessions, ordered by total, mean, max or calls
	PID     int    `json:"pid,omitempty"`     // list only this session
}

// Top is the activity of one PostgreSQL server.
type Top struct {
	Node           string             `json:"node"`
	Role           string             `json:"role"`
	At             time.Time          `json:"at"`
	Connections    int                `json:"connections"`
	MaxConnections int                `json:"max_connections"`
	Active         int                `json:"active"`
	Waiting        int                `json:"waiting"` // for a lock
	Sessions       []activity.Session `json:"sessions,omitzero"`
	Omitted        int                `json:"omitted,omitempty"` // sessions beyond the size limit of a response
	Queries        []activity.Query   `json:"queries,omitzero"`
}

// SignalRequest cancels a session's query or terminates the session.
type SignalRequest struct {
	Node      string    `json:"node"`
	PID       int       `json:"pid"`
	Started   time.Time `json:"started"` // guards against the reuse of PID
	Terminate bool      `json:"terminate"`
}

// Top returns the sessions or the slowest queries of a data node.
func (l *Local) Top(ctx context.Context, req TopRequest) (Top, error) {
	var t Top
	err := l.Call(ctx, http.MethodPost, PathTop, req, &t)
	return t, err
}

// Plan describes the request's effect on the session s. It contains no query text.
func (r SignalRequest) Plan(s activity.Session) (Plan, error) {
	title := fmt.Sprintf("Cancel the query of %s on %s", s, r.Node)
	if r.Terminate {
		title = fmt.Sprintf("Terminate %s on %s", s, r.Node)
	} else if strings.HasPrefix(s.State, "idle") {
		return Plan{}, fmt.Errorf("%s runs no query, so cancelling has no effect: pgha top --node %s --terminate %d", s, r.Node, s.PID)
	}
	steps := []string{"The client gets an error, and its uncommitted changes are lost."}
	if loss := s.Loss(); loss != "" && r.Terminate {
		steps = append(steps, "Ending the session "+loss+".")
	}
	return Plan{Title: title, Steps: steps}, nil
}

// PathPsql records a use of pgha psql.
const PathPsql = "/v1/psql"

// PsqlRecord names the operator who connects as the superuser, and the server.
type PsqlRecord struct {
	Operator string `json:"operator"`
	Target   string `json:"target"`
}
