package main

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"

	"pgha/api"
	"pgha/internal/base/neterr"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/ui/doctor"
)

// offlineStatus is what a host knows without its daemon.
type offlineStatus struct {
	reason string
	todo   []string
	step   api.NextStep // without its text
}

// showOfflineStatus prints the status that is available without the daemon. cause is the error of the request.
func showOfflineStatus(ctx context.Context, w io.Writer, paths config.Paths, asJSON bool, cause error) error {
	s := readOfflineStatus(ctx, paths, cause)
	if !asJSON {
		s.print(screenOf(w))
		return exitError{code: int(api.Unknown)}
	}
	status := map[string]any{"health": api.Unknown, "verdict": s.reason, "to_do": s.todo, "next_steps": s.nextSteps(),
		"conditions": api.Conditions{api.CodeStateUnknown.New(s.reason, strings.Join(s.todo, "; "))}}
	if err := printJSON(w, status); err != nil {
		return err
	}
	return exitError{code: int(api.Unknown)}
}

func (s offlineStatus) print(w screen) {
	w.printLines(w.labeled("", "UNKNOWN: "+s.reason))
	printRemedies(w, api.Status{ToDo: s.todo, Next: api.NextSteps{s.step}})
}

// nextSteps ends with a question to another node, because this host knows nothing of the cluster.
func (s offlineStatus) nextSteps() api.NextSteps {
	ask := api.NextStep{Action: api.StepAskNode, Text: "run pgha status on a member of the cluster"}
	step := s.step
	step.Text = s.reason
	if len(s.todo) > 0 {
		step.Text += ": " + s.todo[0]
	}
	switch step.Action {
	case api.StepAskNode:
		return api.NextSteps{ask}
	case api.StepWait:
		return api.NextSteps{step}
	}
	return api.NextSteps{step, ask}
}

// readOfflineStatus answers for a host that is no complete node, and for a caller without rights. All else is doctor's diagnosis.
func readOfflineStatus(ctx context.Context, paths config.Paths, cause error) offlineStatus {
	hangs := errors.Is(cause, context.DeadlineExceeded)
	exitedDuringRequest := neterr.IsLost(cause) // as a daemon that keeps exiting may do
	failure, noNode := doctor.DiagnoseDaemon(ctx, paths, install.CheckStart, hangs)
	state, stateErr := config.LoadState(paths)
	step := api.NextStep{Action: api.StepRepairHost, Node: state.Node}
	switch {
	case noNode != nil || stateErr == nil && state.Phase == config.PhasePreparing:
		return describeSetup(paths, state)
	case stateErr != nil && os.Geteuid() != 0:
		return offlineStatus{"pgha status needs root", []string{"sudo pgha status"}, step}
	case !hangs && !errors.Is(cause, api.ErrNotRunning) && state.Removed == nil && !exitedDuringRequest:
		return offlineStatus{cause.Error(), []string{}, step}
	}
	step.Action, step.Command = failure.Action, failure.Command
	todo := []string{failure.Remedy()}
	if state.Removed == nil {
		todo = append(todo, "ask another node: the rest of the cluster may be up")
	}
	return offlineStatus{failure.Message, todo, step}
}

// describeSetup describes a host that is not a complete node, and its last setup command. state is zero if it has none.
func describeSetup(paths config.Paths, state config.State) offlineStatus {
	last := config.LastSetup(paths)
	readLog := "see its steps: cat " + paths.SetupLog()
	if last.Running {
		reason := last.Command + " is running on this host"
		if n := len(last.Steps); n > 0 {
			reason += ": " + last.Steps[n-1]
		}
		todo := []string{readLog, "wait for its end, or cancel it: kill " + last.PID}
		return offlineStatus{reason, todo, api.NextStep{Action: api.StepWait}}
	}
	todo := []string{}
	if last.Failure != "" {
		todo = append(todo, last.Command+" has failed: "+last.Failure, readLog)
	}
	if state.Phase != config.PhasePreparing {
		return offlineStatus{config.ErrNoNode.Error(), todo, api.NextStep{Action: api.StepAskNode}}
	}
	return offlineStatus{config.SetupCommand(state) + " was interrupted on this host",
		append(todo, "repeat the command, or clean up with pgha reset"), api.NextStep{Action: api.StepRepairHost, Node: state.Node}}
}
