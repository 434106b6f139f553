package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

// OperationState says whether an operation runs, or how it has ended.
type OperationState string

// The states of an operation.
const (
	OperationRunning     OperationState = "running"
	OperationUnknown     OperationState = "unknown" // it was running, but its node does not confirm that now
	OperationDone        OperationState = "done"
	OperationFailed      OperationState = "failed"
	OperationCanceled    OperationState = "canceled"    // by an operator, or by its timeout
	OperationInterrupted OperationState = "interrupted" // it lost its daemon, a node or the cluster lock
)

// Operation is the record of one operation. It has neither the request nor the returned value, because both may hold secrets.
type Operation struct {
	ID   string `json:"id"`
	Kind string `json:"kind"` // an [Op]
	// Command is the command line that requests a long operation.
	Command string         `json:"command,omitempty"`
	Actor   string         `json:"actor"` // the requester, such as root@n1
	Node    string         `json:"node"`  // its daemon runs the operation
	State   OperationState `json:"state"`
	Started time.Time      `json:"started"`
	Ended   time.Time      `json:"ended,omitzero"`
	// Automatic marks pgha's own work, such as a scheduled backup.
	Automatic bool `json:"automatic,omitempty"`
	// Nodes are those on which the operation works. It is resumed only while they answer.
	Nodes []string `json:"nodes,omitempty"`
	Step  string   `json:"step,omitempty"`
	// Progress is the completed part of the step from 0 to 1, and Remaining its estimated time in nanoseconds. Each is 0 if unknown.
	Progress  float64       `json:"progress,omitempty"`
	Remaining time.Duration `json:"remaining,omitempty"`
	Error     string        `json:"error,omitempty"`
	// Left describes the state that an unfinished operation has left or would leave. Continue is the command that completes it.
	Left     string `json:"left,omitempty"`
	Continue string `json:"continue,omitempty"`
	// Resumes is set while pgha is going to resume an interrupted operation, or to roll it back.
	Resumes bool `json:"resumes,omitempty"`
}

// IsOpen reports whether the operation runs or may run again without an operator.
func (o Operation) IsOpen() bool {
	return o.State == OperationRunning || o.State == OperationUnknown || o.Resumes
}

// Title names the operation by its command, or else by its kind.
func (o Operation) Title() string { return cmp.Or(o.Command, o.Kind) }

// StepText returns the step with its progress and the time left.
func (o Operation) StepText() string {
	step := cmp.Or(o.Step, "starting")
	switch {
	case o.Remaining > 0:
		return fmt.Sprintf("%s (%.0f %%, about %s left)", step, 100*o.Progress, o.Remaining.Round(time.Second))
	case o.Progress > 0:
		return fmt.Sprintf("%s (%.0f %%)", step, 100*o.Progress)
	}
	return step
}

// NextStep says how an unfinished operation continues, or returns "".
func (o Operation) NextStep() string {
	switch {
	case o.Resumes && len(o.Nodes) > 0:
		return "pgha resumes it automatically; that needs " + AndList(o.Nodes)
	case o.Resumes:
		return "pgha resumes it automatically"
	case o.Continue != "":
		return "continue with: " + o.Continue
	case o.State == OperationInterrupted:
		return "check pgha status, and repeat the command"
	}
	return ""
}

// OperationLines describes each running operation in one line.
func (s Status) OperationLines() (lines []string) {
	for _, o := range s.Operations {
		lines = append(lines, fmt.Sprintf("%s by %s: %s; pgha operation follow %s", o.Kind, o.Actor, o.StepText(), o.ID))
	}
	return lines
}

// PathOperations is the endpoint of operations.
const PathOperations = "/v1/operations"

// Operations returns the cluster's running and recent operations, newest first.
func (l *Local) Operations(ctx context.Context) ([]Operation, error) {
	all, err := fetch[[]Operation](ctx, l, http.MethodGet, PathOperations, nil)
	if errors.Is(err, ErrAnswered) {
		return nil, errors.New("the daemon on this host runs an older version, which keeps no records of operations: see pgha events")
	}
	return all, err
}

// FollowOperation passes the steps of an operation on any node to step, and returns when it has ended. The error is an
// [OperationError] unless the operation is done. Ending ctx does not affect the operation.
func (l *Local) FollowOperation(ctx context.Context, id string, step func(OperationLine)) error {
	return l.streamOperation(ctx, http.MethodGet, PathOperations+"/"+url.PathEscape(id), nil, nil, step)
}

// CancelOperation asks an operation on any node to stop. It does not wait for the end.
func (l *Local) CancelOperation(ctx context.Context, id, actor string) error {
	return l.Call(ctx, http.MethodPost, PathOperations+"/"+url.PathEscape(id)+"/cancel?actor="+url.QueryEscape(actor), nil, nil)
}

// MarkUnwatched tells the daemon that the output of a request reaches no reader any more, so that the operation's end is notified.
func (l *Local) MarkUnwatched(ctx context.Context, requestID string) error {
	return l.Call(ctx, http.MethodPost, PathOperations+"/"+url.PathEscape(requestID)+"/unwatched", nil, nil)
}
