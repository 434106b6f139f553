package main

import (
	"errors"

	"pgha/internal/model/config"
)

// diagnoseSetup describes a host that is not a complete node, and its last setup command. On any other host, reason is "".
func diagnoseSetup(paths config.Paths) (reason string, todo []string) {
	state, err := config.LoadState(paths)
	isUnfinished := err == nil && state.Phase == config.PhasePreparing
	if !isUnfinished && !errors.Is(err, config.ErrNoNode) {
		return "", nil
	}
	last := config.LastSetup(paths)
	readLog := "see its steps: cat " + paths.SetupLog()
	if last.Running {
		reason = last.Command + " is running on this host"
		if n := len(last.Steps); n > 0 {
			reason += ": " + last.Steps[n-1]
		}
		return reason, []string{readLog, "wait for its end, or cancel it: kill " + last.PID}
	}
	todo = []string{}
	if last.Failure != "" {
		todo = append(todo, last.Command+" has failed: "+last.Failure, readLog)
	}
	if !isUnfinished {
		return config.ErrNoNode.Error(), todo
	}
	return config.SetupCommand(state) + " was interrupted on this host", append(todo, "repeat the command, or clean up with pgha reset")
}
