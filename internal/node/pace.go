package node

import (
	"context"
	"slices"
	"sync"
	"time"

	"pgha/internal/base/tick"
	"pgha/internal/gate"
	"pgha/internal/pg/postgres"
)

// While nothing happens in a cluster, its nodes look less often at what they look at time
// and again. When that is, and how often, is said here alone.

// Rhythm is how often something is looked at.
type Rhythm struct {
	quick, quiet time.Duration
	writes       bool // quick also while commits come
}

// Quick is the time between two looks while something happens.
func (r Rhythm) Quick() time.Duration { return r.quick }

// What is looked at less often while all is quiet.
var (
	// Looks are those at the local PostgreSQL: each costs it two queries, and wakes a dozen
	// who act on it. Its end is seen without them.
	Looks = Rhythm{quick: 100 * time.Millisecond, quiet: 250 * time.Millisecond, writes: true}
	// Liveness is whether Patroni's main loop turns. It answers each question on a
	// connection of its own.
	Liveness = Rhythm{quick: time.Second, quiet: 3 * time.Second}
	// Reports are what the members tell each other.
	Reports = Rhythm{quick: 2 * time.Second, quiet: 4 * time.Second}
	// Rounds are the daemon's. Whatever changes in the cluster's state begins one at once.
	Rounds = Rhythm{quick: 2 * time.Second, quiet: 4 * time.Second}
	// Meetings are those in which the members tell each other how far their disks are. Each
	// costs a write; one is also due when PostgreSQL has written.
	Meetings = Rhythm{quick: 3 * time.Second, quiet: 15 * time.Second}
	// Sockets are the connections between the members of etcd, new ones among which need
	// their timeouts.
	Sockets = Rhythm{quick: time.Second, quiet: 10 * time.Second}
)

const (
	// settled is for how long nothing must have happened before all is quiet.
	settled = 30 * time.Second
	// written is for how long a commit counts.
	written = 2 * time.Second
)

// Sight is what a node sees of its cluster at one time.
type Sight struct {
	Owner  string // of the gate
	Epoch  uint64
	State  gate.State
	Leader string // by Patroni's key
	Late   bool   // the owner has not renewed its promise for a while, or etcd has no quorum

	// Of the local PostgreSQL; a witness has none.
	Kind     postgres.Kind
	PID      int
	Follows  bool     // a primary
	Standbys []string // that follow it
	Position uint64   // how much WAL it has
	Waiting  bool     // commits wait for a standby

	Silent int // members that have not answered when they were asked last
}

// unrest says what has happened from one sight to the next, or is amiss; "" for nothing.
func unrest(was, is Sight) string {
	switch {
	case is.Owner != was.Owner || is.Epoch != was.Epoch || is.State != was.State:
		return "the gate has another owner or state"
	case is.Leader != was.Leader:
		return "Patroni's leader key has changed"
	case is.Late:
		return "the primary or etcd is not heard of"
	case is.Kind != was.Kind || is.PID != was.PID:
		return "PostgreSQL has become something else"
	case is.Kind != "" && is.Kind != postgres.Primary && !(is.Kind == postgres.Recovery && is.Follows):
		return "PostgreSQL is neither a primary nor follows one"
	case slices.ContainsFunc(was.Standbys, func(s string) bool { return !slices.Contains(is.Standbys, s) }):
		return "a replica has gone"
	case is.Silent > 0:
		return "a member does not answer"
	}
	return ""
}

// writes says whether there are commits, or some that wait for a standby: its loss must be
// seen as soon as it keeps somebody waiting.
func writes(was, is Sight) bool { return is.Position != was.Position || is.Waiting }

// Pace knows whether all is quiet. It may be used from any goroutine.
type Pace struct {
	// Changed, set before anybody uses the Pace, hears when all has become quiet, or no
	// longer is. It must not use the Pace.
	Changed func(quiet bool)

	mu       sync.Mutex
	seen     Sight
	happened time.Time // when something last has
	wrote    time.Time // when there was last a commit
	quiet    bool      // as Changed has heard
}

// See takes what this node sees now.
func (p *Pace) See(s Sight) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now := time.Now()
	if unrest(p.seen, s) != "" {
		p.happened = now
	}
	if writes(p.seen, s) {
		p.wrote = now
	}
	p.seen = s
	p.tell()
}

// tell tells Changed what is new.
func (p *Pace) tell() {
	quiet := time.Since(p.happened) >= settled
	if quiet != p.quiet && p.Changed != nil {
		p.Changed(quiet)
	}
	p.quiet = quiet
}

// Hurry says that something happens, or is about to.
func (p *Pace) Hurry() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.happened = time.Now()
	p.tell()
}

// Of is the time between two looks now.
func (p *Pace) Of(r Rhythm) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.after(time.Since(p.happened), time.Since(p.wrote))
}

// after is the time between two looks so long after something has happened, and after a commit.
func (r Rhythm) after(happened, wrote time.Duration) time.Duration {
	if happened < settled || r.writes && wrote < written {
		return r.quick
	}
	return r.quiet
}

// Due says whether a look is due after that of a time. Who asks wakes as often as the quick
// rhythm has it, and so is back in that at once.
func (p *Pace) Due(r Rhythm, last time.Time) bool {
	return time.Since(last) > p.Of(r)-r.quick/2
}

// Turn waits for the next moment of a rhythm, and says whether ctx is still alive. All nodes
// have the same moments, as far as their clocks agree. It too is back in the quick rhythm
// at once.
func (p *Pace) Turn(ctx context.Context, r Rhythm) bool {
	for {
		now := time.Now()
		next := tick.Next(now, r.quick)
		if !Sleep(ctx, next.Sub(now)) {
			return false
		}
		if next.Truncate(r.quiet).Equal(next) || p.Of(r) == r.quick {
			return true
		}
	}
}
