package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"pgha/internal/model/cluster"
)

// OperationLine is a line of the answer to a running operation: a step, or the
// end with its result or its error.
type OperationLine struct {
	Step   string          `json:"step,omitempty"`
	Done   bool            `json:"done,omitempty"`
	Result json.RawMessage `json:"result,omitempty"`
	Error  *cluster.Error  `json:"error,omitempty"`
	// Left says what state an operation that did not succeed has left.
	Left string `json:"left,omitempty"`
}

// OperationRequest asks for an operation.
type OperationRequest struct {
	ID      string          `json:"id"`                // to cancel it by; any text
	Actor   string          `json:"actor"`             // who asks, as the command line knows it
	Timeout time.Duration   `json:"timeout,omitempty"` // nanoseconds; 0 = the default of an hour
	Request json.RawMessage `json:"request,omitempty"`
	// DryRun asks for the [Plan] alone, as the result: nothing is changed.
	DryRun bool `json:"dry_run,omitempty"`
}

// Operate has the daemon run an operation and calls step for each of its steps.
// result, a pointer or nil, takes what it returns. When ctx ends the operation is
// asked to end, and what state it has left comes with the error, which is a
// [OperationError].
func (l *Local) Operate(ctx context.Context, kind string, req OperationRequest, result any, step func(string)) error {
	run, end := context.WithCancel(context.WithoutCancel(ctx))
	defer end()
	stop := context.AfterFunc(ctx, func() {
		late, cancel := context.WithTimeout(run, 2*time.Second)
		defer cancel()
		if l.Call(late, http.MethodDelete, "/v1/operations/"+req.ID, nil, nil) != nil {
			end()
		}
	})
	defer stop()
	last, err := l.stream(run, http.MethodPost, "/v1/operations/"+kind, req, func(line json.RawMessage) (bool, error) {
		var o OperationLine
		if err := json.Unmarshal(line, &o); err != nil {
			return false, fmt.Errorf("decode step: %w", err)
		}
		if !o.Done {
			step(o.Step)
		}
		return o.Done, nil
	})
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	var o OperationLine
	if err := json.Unmarshal(last, &o); err != nil || !o.Done {
		return &OperationError{Err: ErrWentAway, Left: "look at pgha status and pgha events"}
	}
	if o.Error != nil {
		return &OperationError{Err: o.Error, Left: o.Left}
	}
	if result == nil {
		return nil
	}
	if err := json.Unmarshal(o.Result, result); err != nil {
		return fmt.Errorf("decode result: %w", err)
	}
	return nil
}

// ErrWentAway says that how an operation has ended is not known.
var ErrWentAway = errors.New("the daemon went away before the operation ended")

// OperationError is why an operation failed, with the state that it has left.
type OperationError struct {
	Err  error
	Left string // "" when nothing was begun
}

// Error implements error.
func (e *OperationError) Error() string {
	if e.Left == "" {
		return e.Err.Error()
	}
	return e.Err.Error() + ". State now: " + e.Left
}

// Unwrap returns the cause.
func (e *OperationError) Unwrap() error { return e.Err }
