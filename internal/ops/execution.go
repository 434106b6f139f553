package ops

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/neterr"
	"pgha/internal/base/reasons"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
)

const idLength = 8

// execution takes one attempt at an operation from its admission to its recorded end.
type execution struct {
	runner     *Runner
	run        *Run
	spec       Spec
	request    json.RawMessage
	isAttached func() bool // the requester still waits
	// isResumption means that pgha resumes the operation, which another node may try at the same time.
	isResumption bool
	isPublished  bool
}

func (r *Runner) newRun(kind, user string, cancel context.CancelCauseFunc) *Run {
	run := NewRun(kind, user+"@"+r.n.Config.Name, r.n.Log, nil)
	run.out, run.cancel, run.requestSave = run.steps.add, cancel, r.requestSave
	run.isHolderInterrupted = r.isHolderInterrupted
	run.change(func(rec *record) {
		rec.Operation = api.Operation{
			ID: strings.ToLower(rand.Text()[:idLength]), Kind: kind, Actor: clip(run.actor), Node: r.n.Config.Name,
			State: api.OperationRunning, Started: r.n.Now().UTC(),
		}
		rec.Generation = r.n.Generations().Joined.Number
	})
	return run
}

// takeOver makes the run the next attempt at an interrupted operation.
func (r *Run) takeOver(earlier record) {
	r.change(func(rec *record) {
		rec.ID, rec.Attempt = earlier.ID, earlier.Attempt+1
		rec.Actor, rec.Automatic, rec.Started = earlier.Actor, earlier.Automatic, earlier.Started
		rec.Command, rec.Continue, rec.Nodes = earlier.Command, earlier.Continue, earlier.Nodes
		rec.Left, rec.ResumePoint = earlier.Left, earlier.ResumePoint
		rec.RequestIDs = earlier.RequestIDs
	})
}

// serve runs the operation while it sends the steps to out, and returns the last line.
func (e *execution) serve(ctx context.Context, isDetached bool, out func(api.OperationLine)) api.OperationLine {
	result, replied, finished := make(chan api.OperationLine, 1), make(chan struct{}), make(chan struct{})
	go func() {
		defer close(finished)
		result <- e.execute(ctx)
		select {
		case <-replied:
		case <-time.After(stopGrace): // a client that does not read must not hold up the cluster
		}
		if e.run.afterReply != nil {
			e.run.afterReply()
		}
	}()
	e.sendSteps(isDetached, out)
	end := <-result
	out(end)
	close(replied)
	<-finished
	return end
}

// sendSteps passes the transcript to out until the operation ends.
func (e *execution) sendSteps(isDetached bool, out func(api.OperationLine)) {
	var hint <-chan time.Time
	if isDetached && e.runner.n.Config.Role == cluster.RoleData {
		hint = time.After(hintDelay)
	}
	for next := 0; ; {
		part, changed := e.run.steps.read(next)
		for _, line := range part.Lines {
			out(line)
		}
		next = part.Next
		if part.End != nil {
			return
		}
		if len(part.Lines) > 0 {
			continue
		}
		select {
		case <-changed:
		case <-hint:
			out(api.OperationLine{Step: "this continues if the terminal is lost: pgha operation follow " + e.run.snapshot().ID})
		}
	}
}

// execute runs the operation, records its end, and returns the last line.
func (e *execution) execute(ctx context.Context) api.OperationLine {
	n, run := e.runner.n, e.run
	run.advance = func() { stall.Advance(ctx) }
	result, err := e.admitAndRun(ctx)
	cause := context.Cause(ctx)
	if e.runner.stopping.Load() && !errors.Is(cause, ErrInterrupted) {
		cause = errDaemonStops
	}
	end := newLastLine(result, err, cause)
	if end.Error != nil {
		end.Left = run.AbortState()
		n.Log.Warn("operation failed", "kind", run.kind, "actor", run.actor, "err", err, "cause", cause, "left", end.Left)
	}
	e.recordEnd(decideState(err, cause), end)
	kept := end
	if e.spec.Command == nil && end.Error == nil { // only a repeated command needs the value, and others may return a secret
		kept.Result = json.RawMessage("null")
	}
	run.steps.add(kept)
	return end
}

func (e *execution) admitAndRun(ctx context.Context) (result any, err error) {
	r, run := e.runner, e.run
	defer func() {
		if p := recover(); p != nil { // the daemon must keep the write lease
			r.n.Log.Error("panic in an operation", "kind", run.kind, "panic", p, "stack", string(debug.Stack()))
			err = fmt.Errorf("internal error: %v: see pgha logs", p)
		}
	}()
	if e.spec.Needs&Lock != 0 {
		unlock, err := e.lock(ctx)
		if err != nil {
			return nil, err
		}
		defer unlock()
	}
	if e.isResumption {
		if err := r.replaceRecord(ctx, run.snapshot()); err != nil {
			return nil, err
		}
	}
	if e.spec.Needs&Query == 0 {
		r.publish(run)
		e.isPublished = true
	}
	if e.spec.Needs&Snapshot != 0 {
		if err := r.saveSnapshot(ctx, run); err != nil {
			return nil, err
		}
	}
	if mayStopWrites(e.spec.Needs, r.n.World()) { // --yes skips the plan
		run.send(api.OperationLine{Step: "note: " + strictWarning})
	}
	return e.spec.Run(ctx, r.n, run, e.request)
}

// newLastLine encodes the result of a plan or an operation. cause is that of its context.
func newLastLine(result any, err, cause error) api.OperationLine {
	if err == nil {
		data, encodeErr := json.Marshal(result)
		if encodeErr == nil {
			return api.OperationLine{Done: true, Result: data}
		}
		err = fmt.Errorf("encode result: %w", encodeErr)
	}
	// The cause of a cancellation is more useful than the call that it interrupted.
	refusal, isRefusal := errors.AsType[*cluster.Error](err)
	switch {
	case errors.Is(cause, errYielded):
		err = cause
	case isRefusal:
		return api.OperationLine{Done: true, Error: refusal}
	case errors.Is(cause, ErrInterrupted):
		err = cause
	case errors.Is(err, cause): // the error has the cause already
	case cause != nil:
		err = fmt.Errorf("%w: %w", cause, err)
	}
	failure := &cluster.Error{Code: cluster.CodeUnavailable, Message: neterr.Advise(err), Reason: reasons.Of(err)}
	return api.OperationLine{Done: true, Error: failure}
}

func (e *execution) recordEnd(state api.OperationState, end api.OperationLine) {
	if !e.isPublished {
		return
	}
	r, run := e.runner, e.run
	before := run.snapshot()
	isUnfinished := r.unfinished(before) != nil
	if state == api.OperationFailed && before.Attempt > 0 && before.Step == "" { // a repeated command was refused
		state = api.OperationInterrupted
	}
	run.change(func(rec *record) {
		rec.State, rec.Ended = state, r.n.Now().UTC()
		rec.Remaining = 0
		rec.Unseen = !e.isAttached() && time.Since(run.followed) > followerTTL
		switch {
		case end.Error != nil:
			rec.Error = end.Error.Message
			rec.Resumes = state == api.OperationInterrupted && isUnfinished
		case run.restarts:
			rec.State, rec.Error, rec.Resumes = api.OperationInterrupted, "the daemon on "+rec.Node+" restarts as planned", true
		default:
			rec.Left, rec.Progress = "", 0
		}
		if rec.State != api.OperationInterrupted { // the error and Left have the advice
			rec.Continue = ""
		}
	})
	r.awaitSaved(run)
	r.announce(run.snapshot())
}

// announce records the end of an operation as an event, and has it sent as a notification if no command has shown it. pgha's own
// work has conditions instead.
func (r *Runner) announce(rec record) {
	text := describeEnd(rec.Operation)
	for _, detail := range []string{rec.Left, rec.NextStep()} {
		if detail != "" {
			text += "; " + detail
		}
	}
	switch {
	case rec.Unseen && !rec.Resumes && !rec.Automatic:
		if rec.Command != "" && rec.Continue == "" {
			text += "; its command was: " + rec.Command
		}
		r.n.UnseenOperationEvent(rec.Operation, text)
	case !rec.isRefusal():
		r.n.Event(api.EventOperation, "", rec.Actor, "%s", text)
	}
}

// describeEnd says how an operation has ended. The first word must be its kind, by which the audit log selects the imports.
func describeEnd(o api.Operation) string {
	if o.State == api.OperationDone {
		return o.Kind + " is done"
	}
	verb := map[api.OperationState]string{
		api.OperationFailed: "has failed", api.OperationCanceled: "was canceled", api.OperationInterrupted: "was interrupted",
	}[o.State]
	return fmt.Sprintf("%s %s: %s", o.Kind, verb, o.Error)
}
