package restore

import (
	"context"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
)

func restoreCommand(to string) ops.CommandLine {
	return ops.CommandLine("pgha restore").Option("to", strings.TrimSpace(to))
}

func inPlaceCommand(req api.RestoreRequest) ops.CommandLine {
	command := restoreCommand(req.To)
	if req.Undo {
		command = "pgha restore undo"
	}
	return command.Flag("discard", req.Discard).Flag("offline", req.Offline).Flag("allow-data-loss", req.AllowDataLoss)
}

// declare tells the runner what an in-place restore needs, and which command continues it: "10 min ago" would mean another time.
func (op operation) declare(n *node.Node, run *ops.Run) {
	run.NeedsNodes(slices.DeleteFunc(n.DataNodes(), func(name string) bool { return !op.needs(name) })...)
	run.ContinueWith(string(inPlaceCommand(api.RestoreRequest{To: op.To, Undo: op.Undo, Discard: op.Discard})))
}

// copyArguments splits the request of a restore that leaves the cluster running into its target and its other flags.
type copyArguments[In any] func(In) (api.BesideRequest, ops.CommandLine)

func besideArguments(req api.BesideRequest) (api.BesideRequest, ops.CommandLine) {
	return req, " --beside"
}

func tableArguments(req api.TableRequest) (api.BesideRequest, ops.CommandLine) {
	return req.BesideRequest, ops.CommandLine("").Option("table", req.Table).Option("database", req.Database)
}

func databaseArguments(req api.RecreateRequest) (api.BesideRequest, ops.CommandLine) {
	return req.BesideRequest, ops.CommandLine("").Option("dropped-database", req.Database)
}

// implementCopy is [ops.Implement] for such a restore. The command that continues it has an absolute time.
func implementCopy[In, Out any](op api.Op[In, Out], needs ops.Needs, arguments copyArguments[In],
	plan func(context.Context, *node.Node, In) (api.Plan, error), restore func(context.Context, *node.Node, *ops.Run, In) (Out, error),
) ops.Spec {
	spec := ops.Implement(op, needs, plan, func(ctx context.Context, n *node.Node, run *ops.Run, in In) (Out, error) {
		req, flags := arguments(in)
		if t, err := parseRequest(n, req.To, req.Asked); err == nil { // the restore reports a bad target
			run.ContinueWith(string(restoreCommand(t.String()) + flags))
		}
		return restore(ctx, n, run, in)
	})
	return ops.Long(spec, func(in In) ops.CommandLine {
		req, flags := arguments(in)
		return restoreCommand(req.To) + flags
	})
}
