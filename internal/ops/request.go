package ops

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/age"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const (
	// hintDelay is how long an operation runs before its command says that the terminal is not needed.
	hintDelay = 15 * time.Second
	// repeatWarningTime is how long a plan mentions that the same command has finished unseen.
	repeatWarningTime = 7 * 24 * time.Hour
)

// request is one call of the runner. It plans, starts or resumes an operation, or attaches to one.
type request struct {
	api.OperationRequest
	runner      *Runner
	spec        Spec
	out         func(api.OperationLine)
	isAutomatic bool

	requester context.Context // ends when the client is gone
	cancel    context.CancelCauseFunc
	unwatched atomic.Bool // the client waits, but has lost its terminal
}

// Do runs an operation for the daemon itself, and sends the steps and the result to out. The end of ctx cancels it.
func (r *Runner) Do(ctx context.Context, spec Spec, req api.OperationRequest, out func(api.OperationLine)) api.OperationLine {
	return (&request{OperationRequest: req, runner: r, spec: spec, out: out, requester: ctx, isAutomatic: true}).serve()
}

// Serve is like [Runner.Do] for a client, whose request may detach the operation from ctx.
func (r *Runner) Serve(ctx context.Context, spec Spec, req api.OperationRequest, out func(api.OperationLine)) api.OperationLine {
	return (&request{OperationRequest: req, runner: r, spec: spec, out: out, requester: ctx}).serve()
}

func (r *request) isWatched() bool { return r.requester.Err() == nil && !r.unwatched.Load() }

func (r *request) isDetached() bool { return r.Detach && !r.DryRun && r.spec.Needs&Query == 0 }

func (r *request) serve() (end api.OperationLine) {
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(r.requester))
	defer cancel(nil)
	r.cancel = cancel
	defer r.runner.register(r)()
	if !r.isDetached() {
		defer context.AfterFunc(r.requester, func() { cancel(errRequestGone) })()
	}
	earlier, work := r.findEarlier(ctx)
	// This comes second, so that an operation that ends between the two reads counts as completed.
	completed, refusal := r.findCompleted(ctx)
	followed := decideAttach(r.OperationRequest, earlier.Operation, work != nil)
	if r.Timeout > 0 || followed == "" { // a followed operation has its own limit
		var stop context.CancelFunc
		ctx, stop = r.runner.limit(ctx, r.spec, r.Timeout)
		defer stop()
	}
	switch {
	case refusal != nil:
		end = newLastLine(nil, refusal, nil)
	case completed.ID != "":
		end = r.replyCompleted(ctx, completed)
	case r.DryRun && followed != "":
		end = newLastLine(planToFollow(earlier), nil, nil)
	case r.DryRun:
		p, err := r.plan(ctx, earlier, work)
		end = newLastLine(p, err, context.Cause(ctx))
	case followed == "" && r.Attach == api.RunningUnfinished && !r.hasStoredPhase():
		const format = "nothing was changed, because the unfinished %s has ended since the plan was shown: see pgha operation"
		end = newLastLine(nil, cluster.Errorf(cluster.CodeConflict, format, r.spec.Name), nil)
	case followed != "":
		end = r.attach(ctx, followed)
	default:
		return r.start(ctx, earlier, work)
	}
	r.out(end)
	return end
}

// decideAttach returns the ID of the operation that a request only follows, or "". earlier is the last operation of the same command.
// A request whose plan has named an operation never starts another.
func decideAttach(req api.OperationRequest, earlier api.Operation, canResume bool) string {
	switch {
	case !req.Detach:
		return ""
	case earlier.State == api.OperationRunning:
		return earlier.ID
	case canResume, req.Attach == api.RunningUnfinished:
		return ""
	}
	return req.Attach
}

// findEarlier returns the last operation of the same command, or a zero record, and the work that its interruption has left.
func (r *request) findEarlier(ctx context.Context) (record, *Unfinished) {
	command := r.spec.commandLine(r.Request)
	if command == "" || r.isAutomatic {
		return record{}, nil
	}
	for _, rec := range r.runner.knownRecords(ctx) {
		// A scheduled backup that began earlier is not the one that the operator asks for.
		if !rec.isRepeatedBy(command) || rec.isRefusal() || rec.Automatic && r.spec.Unfinished == nil {
			continue
		}
		if rec = r.runner.confirm(ctx, rec); rec.IsOpen() && rec.State != api.OperationRunning {
			return rec, r.runner.unfinished(rec)
		}
		return rec, nil
	}
	return record{}, nil
}

func (r *request) hasStoredPhase() bool {
	return r.spec.Unfinished != nil && r.spec.Unfinished(nil) != nil
}

func planToFollow(earlier record) api.Plan {
	step := fmt.Sprintf("%s has requested the same at %s, so nothing new is started. Its step: %s.",
		earlier.Actor, api.TargetTime(earlier.Started), earlier.StepText())
	return api.Plan{Title: "Follow operation " + earlier.ID, Steps: []string{step}, Running: earlier.ID}
}

func (r *request) plan(ctx context.Context, earlier record, work *Unfinished) (api.Plan, error) {
	switch {
	case work != nil && work.Watches:
		return planToFollow(earlier), nil
	case r.spec.Plan == nil:
		return api.Plan{}, cluster.Errorf(cluster.CodeBadRequest, "%s does not support a dry run", r.spec.Name)
	}
	isUnfinished := r.hasStoredPhase()
	p, err := r.spec.Plan(ctx, r.runner.n, r.Request)
	if work != nil {
		p.Running = earlier.ID
	} else if isUnfinished {
		p.Running = api.RunningUnfinished
	}
	if warning := r.repeatWarning(earlier); warning != "" {
		p.Warning = strings.TrimSuffix(warning+"; "+p.Warning, "; ")
	}
	return p, err
}

func (r *request) repeatWarning(earlier record) string {
	if earlier.State != api.OperationDone || !earlier.Unseen || !age.Within(earlier.Ended, r.runner.n.Now(), repeatWarningTime) {
		return ""
	}
	return fmt.Sprintf("the same command has already finished at %s, after it lost its terminal (operation %s), and this runs it again",
		api.TargetTime(earlier.Ended), earlier.ID)
}

// start runs a new operation, or the next attempt at the earlier one if that has left work.
func (r *request) start(ctx context.Context, earlier record, work *Unfinished) api.OperationLine {
	run, spec := r.runner.newRun(r.spec.Name, r.Actor, r.cancel), r.spec
	r.runner.recordDeadline(ctx, run)
	command := spec.commandLine(r.Request)
	run.change(func(rec *record) { rec.Command, rec.Continue, rec.Automatic = command, command, r.isAutomatic })
	if warning := r.repeatWarning(earlier); warning != "" { // --yes skips the plan
		run.send(api.OperationLine{Step: "warning: " + warning})
	}
	if work != nil {
		run.takeOver(earlier)
	}
	run.change(func(rec *record) { rec.addRequestID(r.requestID()) })
	if work != nil && work.Watches { // the command itself would start the work again
		spec.Run = func(ctx context.Context, _ *node.Node, run *Run, _ json.RawMessage) (any, error) {
			return work.Run(ctx, run)
		}
	}
	e := execution{runner: r.runner, run: run, spec: spec, request: r.Request, isAttached: r.isWatched}
	return e.serve(ctx, r.isDetached(), r.out)
}

// attach follows the operation that a repeated command asks for. Ctrl-C and the timeout, which end ctx, cancel it as if the command
// had started it.
func (r *request) attach(ctx context.Context, id string) api.OperationLine {
	r.out(api.OperationLine{Step: "the same command was already started as operation " + id + ": following it; Ctrl-C cancels it"})
	followCtx, stopFollowing := context.WithCancelCause(r.requester)
	defer stopFollowing(nil)
	defer context.AfterFunc(ctx, func() {
		if err := r.runner.Cancel(followCtx, id, r.Actor+"@"+r.runner.n.Config.Name); err != nil {
			stopFollowing(fmt.Errorf("operation %s was not canceled: %w", id, err))
		}
	})()
	return (&follower{runner: r.runner, id: id, out: r.out, command: r}).follow(followCtx)
}

func (s Spec) commandLine(req json.RawMessage) string {
	if s.Command == nil {
		return ""
	}
	if command := s.Command(req); len(command) <= maxTextLen {
		return command
	}
	return "" // the operation refuses such arguments
}
