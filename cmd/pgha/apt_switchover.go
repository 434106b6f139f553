package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"pgha/api"
)

// aptSwitchoverTimeout is how long apt waits for pgha to move the primary away.
const aptSwitchoverTimeout = 15 * time.Minute

// switchOverForApt moves the primary to a node whose server matches its files.
func switchOverForApt(ctx context.Context, local *api.Local, out io.Writer) error {
	ctx, cancel := context.WithTimeout(ctx, aptSwitchoverTimeout)
	defer cancel()
	operate := func(kind string, request any) error {
		req, err := newOperationRequest(request, 0)
		if err != nil {
			return err
		}
		printStep := stepPrinter(false, func(format string, args ...any) { fmt.Fprintf(out, "pgha: "+format+"\n", args...) })
		return local.OperateLines(ctx, kind, req, nil, printStep)
	}
	s, err := local.Status(ctx)
	if err != nil {
		return err
	}
	for _, name := range replicasWithReplacedFiles(s) {
		if err := operate(string(api.OpRestart), api.RestartRequest{Node: name}); err != nil {
			return err
		}
	}
	return operate(string(api.OpSwitchover), api.SwitchoverRequest{})
}

// replicasWithReplacedFiles returns the possible successors that apt has already updated. Without a restart, the fault would only move.
func replicasWithReplacedFiles(s api.Status) (names []string) {
	isServer := func(p api.PendingRestart) bool { return p.Part == api.PartPostgres }
	for _, m := range s.Members {
		if m.Name != s.Leader && !m.Remote && !s.Paused && slices.ContainsFunc(m.RestartPending, isServer) {
			names = append(names, m.Name)
		}
	}
	return names
}
