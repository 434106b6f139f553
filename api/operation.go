package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
)

// OperationLine is one line of an operation's response stream: a step, or the final result or error.
type OperationLine struct {
	Step   string          `json:"step,omitempty"`
	Done   bool            `json:"done,omitempty"`
	Result json.RawMessage `json:"result,omitempty"`
	Error  *cluster.Error  `json:"error,omitempty"`
	// Left describes the state left by a failed operation.
	Left string `json:"left,omitempty"`
	// Detail marks a step about pgha's internals, which the command line prints only with --verbose.
	Detail bool `json:"detail,omitempty"`
}

// OperationRequest asks for an operation.
type OperationRequest struct {
	ID      string          `json:"id"`                // any text; used for cancellation
	Actor   string          `json:"actor"`             // requester, as identified by the CLI
	Timeout time.Duration   `json:"timeout,omitempty"` // nanoseconds; 0 = until it stalls
	Request json.RawMessage `json:"request,omitempty"`
	// DryRun returns the [Plan] as the result and changes nothing.
	DryRun bool `json:"dry_run,omitempty"`
	// Detach lets the operation continue if the request is closed, and attaches to a running operation that does the same.
	// Attach is the ID from [Plan.Running]: the request then starts nothing new, even if that operation has ended meanwhile.
	// Both are parameters of the URL, which an older daemon ignores.
	Detach bool   `json:"-"`
	Attach string `json:"-"`
}

// Operate runs an operation in the daemon, calls step for each step, and decodes the outcome into result, a pointer or nil. When
// ctx is done the operation is canceled, and an [OperationError] describes the state that it left.
func (l *Local) Operate(ctx context.Context, kind string, req OperationRequest, result any, step func(string)) error {
	return l.OperateLines(ctx, kind, req, result, func(line OperationLine) { step(line.Step) })
}

// OperateLines is like [Local.Operate], but passes the whole line of each step.
func (l *Local) OperateLines(ctx context.Context, kind string, req OperationRequest, result any, step func(OperationLine)) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	streamCtx, cancelStream := context.WithCancelCause(context.WithoutCancel(ctx))
	defer cancelStream(nil)
	stop := context.AfterFunc(ctx, func() {
		abortCtx, cancel := context.WithTimeout(streamCtx, 5*time.Second)
		defer cancel()
		// The cancellation can overtake its request.
		abort := func() error { return l.Call(abortCtx, http.MethodDelete, "/v1/operations/"+req.ID, nil, nil) }
		if poll.Retry(abortCtx, 100*time.Millisecond, 0, abort) != nil {
			cancelStream(errors.New("the daemon has not confirmed the cancellation: see pgha operation"))
		}
	})
	defer stop()
	path := "/v1/operations/" + kind
	if req.Detach {
		path += "?" + url.Values{"detach": {"1"}, "attach": {req.Attach}}.Encode()
	}
	return l.streamOperation(streamCtx, http.MethodPost, path, req, result, step)
}

// streamOperation sends a request whose answer is a stream of [OperationLine].
func (l *Local) streamOperation(ctx context.Context, method, path string, in, result any, step func(OperationLine)) error {
	last, err := l.stream(ctx, method, path, in, func(line json.RawMessage) (bool, error) {
		var o OperationLine
		if err := json.Unmarshal(line, &o); err != nil {
			return false, fmt.Errorf("decode step: %w", err)
		}
		if !o.Done {
			step(o)
		}
		return o.Done, nil
	})
	if err != nil && !errors.Is(err, io.ErrUnexpectedEOF) {
		return err
	}
	var o OperationLine
	if err := json.Unmarshal(last, &o); err != nil || !o.Done {
		return &OperationError{Err: ErrWentAway, Left: "check pgha status and pgha operation"}
	}
	if o.Error != nil {
		return &OperationError{Err: withLegacyReason(o.Error), Left: o.Left}
	}
	if result == nil {
		return nil
	}
	if err := json.Unmarshal(o.Result, result); err != nil {
		return fmt.Errorf("decode result: %w", err)
	}
	return nil
}

// ErrWentAway means that the daemon disconnected and the operation's outcome is unknown.
var ErrWentAway = errors.New("the daemon disconnected before the operation finished")

// OperationError holds the cause of a failed operation and the state that it left.
type OperationError struct {
	Err  error
	Left string // "" if the operation never started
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
