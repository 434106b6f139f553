package integrity

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/stall"
	"pgha/internal/node"
)

// ReplayGuard answers the launcher before it starts a standby that was copied or rewound, or that has crashed. The files of such a
// standby are ahead of its replay, which is wrong if a database was copied in between: see [pgdata.CopySearch].
type ReplayGuard struct {
	n       *node.Node
	mu      sync.Mutex
	pending slowCheck[pgdata.Replay, node.Result[string]]
}

// NewReplayGuard returns the guard of a data node.
func NewReplayGuard(n *node.Node) *ReplayGuard { return &ReplayGuard{n: n} }

// Answer returns why the data must be replaced instead of started, or "". After an error the launcher asks again.
// It needs the primary only for WAL that this node lacks, and without which PostgreSQL could not serve either.
func (g *ReplayGuard) Answer(ctx context.Context) (obstacle string, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	replay, err := pgdata.PendingReplay(g.n.Config.Postgres.DataDir)
	if err != nil {
		return "", err
	}
	result, err := g.pending.await(ctx, replay, func(ctx context.Context) (result node.Result[string]) {
		result.Err = stall.Run(ctx, forkStallLimit, func(ctx context.Context) (err error) {
			result.Value, err = g.findObstacle(ctx, replay)
			return err
		})
		return result
	})
	return result.Value, errors.Join(err, result.Err)
}

func (g *ReplayGuard) findObstacle(ctx context.Context, replay pgdata.Replay) (string, error) {
	search, err := replay.Search(ctx, g.n.Config.Postgres.DataDir)
	if err != nil {
		return "", err
	}
	if !search.IsComplete() {
		rest, err := g.continueOnPrimary(ctx, search)
		if err != nil {
			return "", fmt.Errorf("this node lacks WAL that it must get from the primary: %w", err)
		}
		if rest.Unreadable != "" {
			return "pgha could not check whether a database was copied in the WAL that this node lacks" + api.Paren(rest.Unreadable), nil
		}
		search = rest.Search
	}
	g.n.Log.Info("checked the WAL for copied databases", "wrong", len(search.Wrong))
	if len(search.Wrong) > 0 {
		return "a database was copied or moved meanwhile, and this node would get wrong rows for it", nil
	}
	return "", nil
}

func (g *ReplayGuard) continueOnPrimary(ctx context.Context, search pgdata.CopySearch) (copiesResult, error) {
	primary, err := g.n.Primary(ctx)
	if err != nil {
		return copiesResult{}, err
	}
	return continueOn(ctx, g.n, primary, search)
}
