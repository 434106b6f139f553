package api

import (
	"context"
	"net/http"
	"time"
)

// PathTopHistory serves a [TopHistory]. Like [PathTop], it exists only on the local socket.
const PathTopHistory = "/v1/top/history"

// TopHistoryRequest asks for the recorded sessions of one moment, or for the load of a period.
type TopHistoryRequest struct {
	Node  string    `json:"node,omitempty"` // "" for all data nodes
	At    time.Time `json:"at,omitzero"`
	Since time.Time `json:"since,omitzero"`
	Until time.Time `json:"until,omitzero"` // zero for now
}

// TopHistory has the answer of each data node, because each records only its own sessions.
type TopHistory struct {
	Nodes []NodeHistory `json:"nodes"`
}

// NodeHistory is one node's part of a [TopHistory]. Sample and Load are nil if it recorded no active session then.
type NodeHistory struct {
	Node   string       `json:"node"`
	Error  string       `json:"error,omitempty"`
	Sample *Top         `json:"sample,omitempty"`
	Load   *SessionLoad `json:"load,omitempty"`
	// Nearest is the time of the closest sample within an hour, if none covers the requested moment.
	Nearest time.Time `json:"nearest,omitzero"`
}

// SessionLoad summarizes the active sessions of a period.
type SessionLoad struct {
	Since   time.Time   `json:"since"`
	Until   time.Time   `json:"until"`
	Samples int         `json:"samples"`
	Seconds int         `json:"seconds"` // the estimated active time of all sessions together
	Peak    int         `json:"peak"`    // the most active sessions in one sample
	PeakAt  time.Time   `json:"peak_at"`
	Waits   []LoadShare `json:"waits"`
	Queries []LoadShare `json:"queries"`
	Users   []LoadShare `json:"users"`
}

// LoadShare is the part of a [SessionLoad] that belongs to one wait, query or user.
type LoadShare struct {
	Name    string `json:"name"`
	Seconds int    `json:"seconds"`
}

// Waits counts active sessions by what they wait for.
type Waits struct {
	CPU     int `json:"cpu"` // no wait that PostgreSQL knows of
	Disk    int `json:"disk"`
	Lock    int `json:"lock"`
	Replica int `json:"replica"` // the confirmation of a commit
	Other   int `json:"other"`
}

// TopHistory returns the sessions or the load that the data nodes have recorded.
func (l *Local) TopHistory(ctx context.Context, req TopHistoryRequest) (TopHistory, error) {
	return fetch[TopHistory](ctx, l, http.MethodPost, PathTopHistory, req)
}
