package ops

import (
	"cmp"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// record is an operation as etcd stores it. While the operation runs, Left and Continue say what an interruption would mean.
type record struct {
	api.Operation
	// Deadline is the end of the operator's timeout, if there is one.
	Deadline time.Time `json:"deadline,omitzero"`
	// Attempt counts the resumptions. Each has its own key, so that a node that was cut off cannot overwrite a later one.
	Attempt     int             `json:"attempt,omitempty"`
	Generation  uint64          `json:"generation,omitempty"`
	ResumePoint json.RawMessage `json:"resume_point,omitempty"`
	// Unseen is set if the operation ended with no command attached.
	Unseen bool `json:"unseen,omitempty"`
	// RequestIDs are those of the requests that have started or resumed the operation: see [Once].
	RequestIDs []string `json:"request_ids,omitempty"`

	rev int64 // of the key; 0 if it was not read from etcd
}

// maxTextLen limits each text of a record, in bytes. The log has the whole text.
const maxTextLen = 2000

func clip(text string) string {
	if len(text) <= maxTextLen {
		return text
	}
	return strings.ToValidUTF8(text[:maxTextLen], "") + "…"
}

func (r record) public() api.Operation {
	o := r.Operation
	if o.State == api.OperationRunning || o.State == api.OperationUnknown {
		o.Continue = ""
	}
	return o
}

// isRefusal reports whether the operation ended before it changed anything.
func (r record) isRefusal() bool {
	return r.Left == "" && r.Attempt == 0 && (r.State == api.OperationFailed || r.State == api.OperationCanceled)
}

// isRepeatedBy reports whether command asks for the same work.
func (r record) isRepeatedBy(command string) bool {
	return command != "" && (command == r.Command || command == r.Continue)
}

// lastLine describes the end of an operation whose transcript is gone.
func (r record) lastLine() api.OperationLine {
	if r.State == api.OperationDone {
		return api.OperationLine{Done: true, Result: json.RawMessage("null")}
	}
	failure := &cluster.Error{Code: cluster.CodeUnavailable, Message: cmp.Or(r.Error, string(r.State))}
	return api.OperationLine{Done: true, Error: failure, Left: r.Left}
}

// Causes of an operation's end.
var (
	// ErrInterrupted means that the operator canceled the operation.
	ErrInterrupted = errors.New("interrupted")
	// ErrNotReady makes an operation that pgha has resumed wait for the next attempt.
	ErrNotReady = errors.New("the cluster is not ready for it")

	errTimeout     = errors.New("not done")
	errRequestGone = errors.New("the client closed its request")
	errDaemonStops = errors.New("the daemon stopped")
	errLockLost    = errors.New("the operation lost the cluster lock, possibly because etcd has no quorum")
	errYielded     = errors.New("the operation gave way")
)

// decideState classifies the end of an operation by its error, and by the cause that ended its context. Only an interrupted
// operation is resumed: one that failed by itself would fail again, and a canceled one is not wanted.
func decideState(err, cause error) api.OperationState {
	switch {
	case err == nil:
		return api.OperationDone
	case errors.Is(cause, ErrInterrupted), errors.Is(cause, errTimeout), errors.Is(cause, errRequestGone):
		return api.OperationCanceled
	case errors.Is(cause, stall.ErrStalled):
		return api.OperationFailed
	case cause != nil, node.IsPeerLost(err), errors.Is(err, ErrNotReady):
		return api.OperationInterrupted
	}
	return api.OperationFailed
}
