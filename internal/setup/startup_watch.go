package setup

import (
	"context"
	"fmt"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/stall"
	"pgha/internal/ops"
	"pgha/internal/pg/pgprogress"
)

// startupWatch follows the copy and the recovery of the local node through its status.
type startupWatch struct {
	copying               ops.CopyWatch
	exits                 ops.ExitWatch
	status                api.Status
	localWork, leaderWork stall.Probe // a copy waits for the primary's checkpoint
}

func newStartupWatch() *startupWatch {
	w := &startupWatch{}
	w.localWork = pgprogress.Follow(func() pgprogress.Work { return localMember(w.status).Work })
	w.leaderWork = pgprogress.Follow(func() pgprogress.Work { return memberNamed(w.status, w.status.Leader).Work })
	return w
}

// observe reports progress to ctx, and prints the warnings that the caller's next line lacks. It fails if the copy or a program
// keeps failing.
func (w *startupWatch) observe(ctx context.Context, out Prompter, status api.Status, nextLine string) error {
	w.status = status
	if w.localWork(ctx) || w.leaderWork(ctx) {
		stall.Advance(ctx)
	}
	news, err := w.copying.Observe(ctx, status, status.SeenBy)
	for _, text := range news {
		if !strings.Contains(nextLine, text) {
			out.Progress("warning: %s", text)
		}
	}
	if err != nil {
		return fmt.Errorf("%w: pgha status, pgha logs", err)
	}
	return w.exits.Observe(status, status.SeenBy, time.Now())
}
