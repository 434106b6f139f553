package main

import (
	"cmp"
	"context"

	"pgha/internal/daemon"
	"pgha/internal/ui/doctor"
)

// FindCause returns why this node's programs cannot start, or nil.
func (daemonDoctor) FindCause(ctx context.Context, n *daemon.Daemon, symptoms string) error {
	var restriction error
	if symptoms != "" {
		restriction = doctor.FindRestriction(n.Paths) // first, because a file that the sandbox hides seems lost
	}
	return cmp.Or(restriction, doctor.FindCause(ctx, n.Paths, symptoms))
}
