package backup

import (
	"context"
	"fmt"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// inspectTimeout is short because an operator is waiting.
const inspectTimeout = 6 * time.Second

// InspectRepository checks the repository's reachability and free space from this node.
func (m *Manager) InspectRepository(ctx context.Context) api.StoreLook {
	engine, repo := m.repos.Engine()
	if engine == nil {
		return api.StoreLook{}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, inspectTimeout, fmt.Errorf("the repository did not answer within %s", inspectTimeout))
	defer cancel()
	out := api.StoreLook{On: true, KeyEnds: m.settings.KeyExpiry()}
	info, err := repository.ReadInfo(ctx, engine, repo)
	if err != nil {
		out.Problem, out.DeniedPath = err.Error(), pgbackrest.DeniedPath(err)
		return out
	}
	out.TemporaryDir = m.repos.DirOnTemporaryDisk() // after the read, which detects a hung mount
	size, err := m.repos.DatabaseSize(ctx)
	if err != nil && len(info.Backups) == 0 {
		return out // the first backup's size cannot be estimated
	}
	fulls, err := m.deleter.PredictRoom(info.Backups, size)
	out.GivesWay = strings.Join(fulls, ", ")
	if err != nil {
		out.NoRoom = err.Error()
	}
	return out
}
