package main

import (
	"context"

	"pgha/internal/daemon"
	"pgha/internal/ui/doctor"
)

// FindCause returns why this node's programs cannot start, or nil.
func (daemonDoctor) FindCause(ctx context.Context, n *daemon.Daemon, symptoms string) error {
	if symptoms != "" { // first, because a file that the sandbox hides seems lost
		if restriction := doctor.FindRestriction(n.Paths); restriction != nil {
			return restriction
		}
	}
	return doctor.FindCause(ctx, n.Paths, symptoms)
}
