package deletion

import (
	"context"
	"fmt"

	"pgha/api"
	"pgha/internal/ops/backup/repository"
)

// ReclaimSpace offers this node's backups to [Decide], and reports whether it deleted any or gave up work. observe returns the present
// state of the disks.
func (del *Deleter) ReclaimSpace(ctx context.Context, observe func() Facts) bool {
	engine, repo := del.repos.Engine()
	if engine == nil {
		return false
	}
	del.deleteMu.Lock()
	defer del.deleteMu.Unlock()
	hasReclaimed, err := del.tryReclaiming(ctx, engine, repo, observe)
	if err != nil && !del.reclaimHasFailed {
		del.n.Event(api.EventFault, del.n.Config.Name, api.ActorPgha, "the disk is nearly full, and pgha cannot free it: %v", err)
	}
	del.reclaimHasFailed = err != nil
	return hasReclaimed
}

func (del *Deleter) tryReclaiming(ctx context.Context, engine repository.Engine, repo int, observe func() Facts) (bool, error) {
	info, err := repository.ReadInfo(ctx, engine, repo)
	if err != nil {
		return false, uncheckedError(fmt.Errorf("list them: %w", err))
	}
	walBefore, err := del.MeasureWAL(info.Backups)
	if err != nil {
		return false, err
	}
	d, remaining, err := del.applyDeletion(ctx, engine, info.Backups, func() Facts {
		f := observe()
		f.walBefore = walBefore
		return f
	})
	return len(remaining) < len(info.Backups) || d.GiveUp != nil, err
}
