package engine

import (
	"context"
	"slices"
	"strings"
	"time"

	"pgha/internal/base/procstat"
	"pgha/internal/base/stall"
	"pgha/internal/pg/pgprogress"
)

// StallLimit ends a step that makes no progress. A listing of millions of WAL files can be silent for minutes.
const StallLimit = time.Hour

// whileWorking calls wait, and ends it when the server's recovery or shutdown stalls.
func (s *Server) whileWorking(ctx context.Context, wait func(context.Context) error) error {
	return stall.Run(ctx, StallLimit, func(ctx context.Context) error {
		defer stall.Watch(ctx, pgprogress.Probe(s.DataDir()))()
		return wait(ctx)
	})
}

// sessionsProbe sees the work of a temporary server's sessions. Their clients, such as pg_amcheck, only wait.
func sessionsProbe(postmasterPID int) stall.Probe {
	var meter procstat.Meter
	return func(context.Context) bool {
		children, _ := procstat.Children(postmasterPID) // it may have exited
		sessions := slices.DeleteFunc(children, func(pid int) bool { return !strings.Contains(procstat.Title(pid), " [local]") })
		return meter.Sample(sessions).Advanced
	}
}
