package api

import (
	"context"
	"fmt"
	"net/http"
)

// FailoverRequest asks for a promotion when there is no primary.
type FailoverRequest struct {
	Target        string `json:"target,omitempty"` // "" = the most up-to-date node
	AllowDataLoss bool   `json:"allow_data_loss,omitempty"`
}

// Candidate describes a promotion candidate and the data that promoting it would lose.
type Candidate struct {
	Name     string `json:"name"`
	State    string `json:"state"`
	Timeline int    `json:"timeline"`
	LSN      uint64 `json:"lsn"`
	// LagBytes is the distance to the highest known WAL position; -1 if unknown.
	LagBytes int64 `json:"lag_bytes"`
	Sync     bool  `json:"sync"`
	// Unfit explains why the node is ineligible. Loss describes the acknowledged commits that would be lost. Each is empty if it
	// does not apply.
	Unfit string `json:"unfit,omitempty"`
	Loss  string `json:"loss,omitempty"`
}

// String describes the candidate in one line.
func (c Candidate) String() string {
	role := "async"
	if c.Sync {
		role = "sync"
	}
	outcome := "loses no acknowledged commit"
	switch {
	case c.Unfit != "":
		outcome = "cannot be promoted: " + c.Unfit
	case c.Loss != "":
		outcome = c.Loss
	}
	timeline := "unknown"
	if c.Timeline != 0 {
		timeline = fmt.Sprint(c.Timeline)
	}
	return fmt.Sprintf("%s: timeline %s, lag %s, %s; %s", c.Name, timeline, LagText(c.LagBytes), role, outcome)
}

// FailoverPlan previews a failover in the cluster's current state.
type FailoverPlan struct {
	Promotes   Candidate   `json:"promotes"`
	Candidates []Candidate `json:"candidates"` // the best first
	// Alternative names a node that has commits which Promotes lacks.
	Alternative string `json:"alternative,omitempty"`
	// NewerCopies names the repositories and the remaining WAL that get further than Promotes, also on hosts that are off now.
	NewerCopies string `json:"newer_copies,omitempty"`
}

// PlanFailover previews a failover. It returns an error if the daemon would refuse it.
func (l *Local) PlanFailover(ctx context.Context, req FailoverRequest) (FailoverPlan, error) {
	return fetch[FailoverPlan](ctx, l, http.MethodPost, "/v1/failover", req)
}
