package api

import (
	"context"
	"net/http"
	"time"
)

// PathHistory is the endpoint for a node's samples of the last hour.
const PathHistory = "/v1/history"

// Sample holds one point of each of a node's charts. Unknown or inapplicable values are -1. A gap between samples means that the
// daemon was not running.
type Sample struct {
	At time.Time `json:"at"`
	// Role is primary or replica, or "" while PostgreSQL does not answer, and on a
	// witness.
	Role string `json:"role"`
	// Commits is the average number of application commits per second since the previous sample. Read-only transactions count, so
	// replicas have commits too.
	Commits float64 `json:"commits"`
	// Active is the number of active client sessions.
	Active int `json:"active"`
	// Waits divides Active by the kind of wait.
	Waits Waits `json:"waits,omitzero"`
	// LagBytes is a replica's replay lag. On a primary it is the largest lag of any streaming replica, or -1 if none is streaming.
	LagBytes int64 `json:"lag_bytes"`
	// BeatMS is the latency of the last lease renewal in etcd, in milliseconds. Only the gate owner has it.
	BeatMS float64 `json:"beat_ms"`
}

// History returns this host's samples of the last hour, 5 seconds apart and oldest first. They do not survive a daemon restart.
func (l *Local) History(ctx context.Context) ([]Sample, error) {
	return fetch[[]Sample](ctx, l, http.MethodGet, PathHistory, nil)
}
