package sidecopy

import (
	"context"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/target"
)

// Arguments splits the request of a restore that leaves the cluster running into its target and its other flags.
type Arguments[In any] func(In) (api.BesideRequest, ops.CommandLine)

func besideArguments(req api.BesideRequest) (api.BesideRequest, ops.CommandLine) {
	return req, " --beside"
}

// Implement is [ops.Implement] for a restore that uses a side instance. If it is interrupted, the command that it offers has an
// absolute time, because "10 min ago" would then mean another one.
func Implement[In, Out any](op api.Op[In, Out], needs ops.Needs, arguments Arguments[In],
	plan func(context.Context, *node.Node, In) (api.Plan, error), restore func(context.Context, *node.Node, *ops.Run, In) (Out, error),
) ops.Spec {
	spec := ops.Implement(op, needs, plan, func(ctx context.Context, n *node.Node, run *ops.Run, in In) (Out, error) {
		req, flags := arguments(in)
		if t, err := target.ParseRequest(n, req.To, req.Asked); err == nil { // the restore reports a bad target
			run.ContinueWith(string(target.Command(t.String()) + flags))
		}
		return restore(ctx, n, run, in)
	})
	return ops.Long(spec, func(in In) ops.CommandLine {
		req, flags := arguments(in)
		return target.Command(req.To) + flags
	})
}
