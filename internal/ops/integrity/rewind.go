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

// RewindGuard tells the launcher, which runs Patroni with pgha's patches, whether it may rewind or delete this node's data.
type RewindGuard struct {
	n       *node.Node
	mu      sync.Mutex
	pending slowCheck[forkQuestion, forkResult] // the comparison with the primary's files, which may outlast one question
}

// NewRewindGuard returns the guard of a data node.
func NewRewindGuard(n *node.Node) *RewindGuard { return &RewindGuard{n: n} }

// launcherQuestion holds the URL parameters that assets/launcher/pgha_keep.py sends, and the facts that the guard adds to them.
// The launcher of pgha 0.5.0 asks without parameters, which counts as the occasion Diverged with unknown WAL positions.
type launcherQuestion struct {
	datasafety.Facts
	timeline  uint32 // of the local WAL
	fork      uint64 // the position at which the primary's history leaves the local WAL; 0 if unknown
	end       uint64 // of the local WAL; 0 if unknown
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
	// The next two checks need the primary and can only forbid a rewind, so each runs only while the facts so far allow one.
	if q.allowsRewind() {
		if err := g.addChecksums(ctx, &q); err != nil {
			return datasafety.Verdict{}, err
		}
	}
	if q.allowsRewind() {
		if err := g.addComparison(ctx, &q); err != nil {
			return datasafety.Verdict{}, err
		}
	}
	// If the primary has lost rows, this node may have their only copy. A repair makes the primary look healthy again without proving
	// that it has regained the rows. So markHeld notes in a file that this node's data must be kept, and for later questions addFacts
	// sets q.Held from that file. An unreadable file sets q.Held too, so markHeld is also called then, to replace it.
	isAboutDataInUse := q.Occasion != datasafety.Cleanup // a cleanup asks about an earlier copy beside the data directory
	primaryMayLackRows := q.Held || datasafety.LacksRows(q.PrimaryData)
	if isAboutDataInUse && primaryMayLackRows {
		if err := markHeld(g.n); err != nil {
			return datasafety.Verdict{}, err
		}
	}
	return datasafety.Decide(q.Facts), nil
}

func (q launcherQuestion) allowsRewind() bool {
	return datasafety.Decide(q.Facts).Action == datasafety.Rewind
}

// addFacts adds what etcd and this node's own files say.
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
	dataStates, err := fetch(ctx, g.n)
	if err != nil {
		return err
	}
	if !w.RestoreUnfinished() { // during a restore, the stored state may describe the files that it replaces
		q.PrimaryData = dataStates[q.Primary]
	}
	q.Held = isHeld(g.n)
	// A standby writes no WAL of its own. If its WAL continues past the fork, and no restore has abandoned that part on purpose,
	// it may have replayed WAL that the primary has lost. The local WAL confirms that (q.Ahead) if it has an ordinary record across
	// the fork, where a record of the primary's WAL ends.
	isDivergedStandby := q.Occasion == datasafety.Diverged && q.isStandby
	hasWALPastFork := q.end > q.fork
	if isDivergedStandby && hasWALPastFork && !q.Restored {
		q.Ahead = pgdata.FindMismatch(g.n.Config.Postgres.DataDir, q.timeline, q.fork) == pgdata.Continues
	}
	return nil
}
