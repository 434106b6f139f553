package backup

import (
	"context"
	"fmt"
	"time"

	"pgha/api"
)

// lookLimit bounds a look for which somebody waits.
const lookLimit = 6 * time.Second

// StoreLook looks at the store from this node.
func (b *Backups) StoreLook(ctx context.Context) api.StoreLook {
	engine, repo := b.host.Engine()
	if engine == nil {
		return api.StoreLook{}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, lookLimit, fmt.Errorf("the store did not answer within %s", lookLimit))
	defer cancel()
	out := api.StoreLook{On: true, KeyEnds: b.KeyEnds()}
	info, err := read(ctx, engine, repo)
	if err != nil {
		out.Problem = err.Error()
		return out
	}
	size, err := b.host.Size(ctx)
	if err != nil && len(info.Backups) == 0 {
		return out // nobody can tell how large the first one will be
	}
	if out.GivesWay, err = decideRoom(b.host.Free(), size, info.Backups, true); err != nil {
		out.NoRoom = err.Error()
	}
	return out
}
