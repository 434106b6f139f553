package integrity

import (
	"cmp"
	"context"
	"errors"
	"net/url"
	"strconv"
	"sync"

	"pgha/internal/base/pgdata"
	"pgha/internal/node"
	"pgha/internal/node/datasafety"
)

// RewindGuard answers the launcher before it rewinds or deletes this node's data.
type RewindGuard struct {
	n       *node.Node
	mu      sync.Mutex
	pending slowCheck[forkQuestion, forkResult]
}

// NewRewindGuard returns the guard of a data node.
func NewRewindGuard(n *node.Node) *RewindGuard { return &RewindGuard{n: n} }

// launcherQuestion is the query of assets/launcher/pgha_keep.py. The launcher of pgha 0.5.0 sends none.
type launcherQuestion struct {
	datasafety.Facts
	timeline  uint32
	fork, end uint64 // of the local WAL; 0 if unknown
	isStandby bool
}

func parseQuestion(query url.Values) launcherQuestion {
	number := func(name string) uint64 {
		n, _ := strconv.ParseUint(query.Get(name), 10, 64) // 0 if it is absent
		return n
	}
	return launcherQuestion{
		Facts: datasafety.Facts{
			Occasion: cmp.Or(datasafety.Occasion(query.Get("occasion")), datasafety.Diverged),
			Async:    query.Has("asynchronous"), Forced: query.Has("forced"), Restored: query.Has("restored"),
			NoCommits: query.Has("no_commits"), WALHole: query.Has("hole"), OtherSource: query.Has("other_source"),
		},
		timeline: uint32(number("timeline")), fork: number("fork"), end: number("end"), isStandby: query.Has("standby"),
	}
}

// Answer adds the cluster's facts to the launcher's, and returns the verdict. After an error the launcher asks again.
func (g *RewindGuard) Answer(ctx context.Context, query url.Values) (datasafety.Verdict, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	q := parseQuestion(query)
	if err := g.addFacts(ctx, &q); err != nil {
		return datasafety.Verdict{}, err
	}
	if datasafety.Decide(q.Facts).Action == datasafety.Rewind {
		if err := g.addChecksums(ctx, &q); err != nil {
			return datasafety.Verdict{}, err
		}
	}
	if datasafety.Decide(q.Facts).Action == datasafety.Rewind {
		if err := g.addComparison(ctx, &q); err != nil {
			return datasafety.Verdict{}, err
		}
	}
	if q.Occasion != datasafety.Cleanup && (q.Held || datasafety.LacksRows(q.PrimaryData)) {
		if err := markHeld(g.n); err != nil {
			return datasafety.Verdict{}, err
		}
	}
	return datasafety.Decide(q.Facts), nil
}

func (g *RewindGuard) addFacts(ctx context.Context, q *launcherQuestion) error {
	l, err := g.n.Leadership(ctx)
	if err != nil {
		return err
	}
	q.Node, q.Primary = g.n.Config.Name, l.View.Leader
	w := g.n.World()
	if w.Data == nil || q.Primary == "" {
		return errors.New("pgha does not know the primary yet")
	}
	known, err := fetch(ctx, g.n)
	if err != nil {
		return err
	}
	if !w.RestoreUnfinished() { // otherwise the record may describe the replaced files
		q.PrimaryData = known[q.Primary]
	}
	q.Held = isHeld(g.n)
	if q.Occasion == datasafety.Diverged && q.isStandby && !q.Restored && q.end > q.fork {
		q.Ahead = pgdata.FindMismatch(g.n.Config.Postgres.DataDir, q.timeline, q.fork) == pgdata.Continues
	}
	return nil
}
