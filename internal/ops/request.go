package ops

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/age"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

const (
	// operationTimeout applies if the request has no timeout.
	operationTimeout = time.Hour
	// hintDelay is how long an operation runs before its command says that the terminal is not needed.
	hintDelay = 15 * time.Second
	// repeatWarningTime is how long a plan mentions that the same command has finished unseen.
	repeatWarningTime = 7 * 24 * time.Hour
)

// Do serves a request, and sends the steps and the result to out. The end of requester cancels the operation, unless the request
// detaches it.
func (r *Runner) Do(requester context.Context, spec Spec, req api.OperationRequest, out func(api.OperationLine)) api.OperationLine {
	if req.Timeout <= 0 {
		req.Timeout = operationTimeout
	}
	tooLate := fmt.Errorf("%w within %s", errTimeout, req.Timeout)
	ctx, stop := context.WithTimeoutCause(context.WithoutCancel(requester), req.Timeout, tooLate)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer r.register(req.ID, cancel)()
	isDetached := req.Detach && !req.DryRun && spec.Needs&Query == 0
	if !isDetached {
		defer context.AfterFunc(requester, func() { cancel(errRequestGone) })()
	}

	run := r.newRun(spec.Name, req.Actor, cancel)
	command := spec.commandLine(req.Request)
	run.record.Command, run.record.Continue = command, command
	earlier := r.findEarlier(ctx, command, req)
	var end api.OperationLine
	switch {
	case req.DryRun:
		p, err := r.plan(ctx, spec, req, earlier)
		end = newLastLine(p, err, context.Cause(ctx))
	case req.Attach != "":
		end = r.attach(ctx, requester, req.Attach, run.Actor(), out)
	case req.Detach && earlier.State == api.OperationRunning:
		end = r.attach(ctx, requester, earlier.ID, run.Actor(), out)
	default:
		if work := r.unfinished(earlier); work != nil && earlier.IsOpen() && earlier.State != api.OperationRunning {
			run.takeOver(earlier)
			if work.Watches { // the command itself would start the work again
				spec.Run = func(ctx context.Context, _ *node.Node, run *Run, _ json.RawMessage) (any, error) {
					return work.Run(ctx, run)
				}
			}
		}
		e := execution{runner: r, run: run, spec: spec, request: req.Request, isAttached: func() bool { return requester.Err() == nil }}
		return e.serve(ctx, isDetached, out)
	}
	out(end)
	return end
}

// findEarlier returns the last operation that the same command started, or a zero record.
func (r *Runner) findEarlier(ctx context.Context, command string, req api.OperationRequest) record {
	if command == "" || req.Actor == api.ActorPgha {
		return record{}
	}
	all := r.knownRecords(ctx)
	i := slices.IndexFunc(all, func(rec record) bool { return rec.isRepeatedBy(command) && !rec.isRefusal() })
	if i < 0 {
		return record{}
	}
	return r.confirm(ctx, all[i])
}

func (r *Runner) plan(ctx context.Context, spec Spec, req api.OperationRequest, earlier record) (api.Plan, error) {
	if req.Detach && earlier.State == api.OperationRunning {
		step := fmt.Sprintf("%s has requested the same at %s, so nothing new is started. Its step: %s.",
			earlier.Actor, api.TargetTime(earlier.Started), earlier.StepText())
		return api.Plan{Title: "Follow the running operation " + earlier.ID, Steps: []string{step}, Running: earlier.ID}, nil
	}
	if spec.Plan == nil {
		return api.Plan{}, cluster.Errorf(cluster.CodeBadRequest, "%s does not support a dry run", spec.Name)
	}
	p, err := spec.Plan(ctx, r.n, req.Request)
	if earlier.State == api.OperationDone && earlier.Unseen && age.Within(earlier.Ended, r.n.Now(), repeatWarningTime) {
		const format = "the same command has already finished at %s, after it lost its terminal (operation %s), and would run again. %s"
		p.Warning = strings.TrimSpace(fmt.Sprintf(format, api.TargetTime(earlier.Ended), earlier.ID, p.Warning))
	}
	return p, err
}

// attach follows the operation that a repeated command asks for. Ctrl-C and the timeout, which end ctx, cancel it as if the command
// had started it.
func (r *Runner) attach(ctx, requester context.Context, id, actor string, out func(api.OperationLine)) api.OperationLine {
	out(api.OperationLine{Step: "the same command was already started as operation " + id + ": following it; Ctrl-C cancels it"})
	followCtx, stopFollowing := context.WithCancelCause(requester)
	defer stopFollowing(nil)
	defer context.AfterFunc(ctx, func() {
		if err := r.Cancel(followCtx, id, actor); err != nil {
			stopFollowing(fmt.Errorf("operation %s was not canceled: %w", id, err))
		}
	})()
	return (&follower{runner: r, id: id, out: out, isCommand: true}).follow(followCtx)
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
