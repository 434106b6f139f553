// Package pace makes bulk work leave a slow disk to the clients of PostgreSQL. It needs neither an I/O scheduler nor cgroups.
//
// The work alternates between short turns and rests. After a turn, the disk's counters show how much time clients have lost, and the
// rest is just long enough to keep that loss within the work's [Share]. There is thus no rest on a fast disk, and work runs for at
// least its share of the time on any disk.
//
// The pace travels down through the context. One context paces either one goroutine, which calls [Yield], or programs: see [Program].
package pace

import (
	"context"
	"sync/atomic"
	"time"

	"pgha/internal/base/poll"
)

// Share is the part of their time that clients may lose to one job, in percent.
type Share int

// The shares of the kinds of work.
const (
	Unlimited Share = 0
	Manual    Share = 20
	Scheduled Share = 10
	// InDaemon is for scheduled work with the daemon's CPU priority. That delays clients on any disk, so its whole turn counts as lost.
	InDaemon Share = 3
)

const (
	// turn is the time between two rests.
	turn = 20 * time.Millisecond
	// maxRest limits the effect of a turn that was long for another reason, such as a wait for another host.
	maxRest = 3 * time.Second
	// minBytes is the size below which even a slow disk finishes in a few seconds.
	minBytes = 128 << 20
)

// For returns the share of work on a database of this size.
func (s Share) For(bytes int64) Share {
	if bytes < minBytes {
		return Unlimited
	}
	return s
}

// Options describe the pace of a job.
type Options struct {
	Share Share
	// Dirs are on the disks that clients use.
	Dirs []string
	// HasClients reports whether clients need these disks now. It must not block.
	HasClients func() bool
}

type pacer struct {
	Options
	disks    disks
	measure  func() counters
	programs programs
	rested   atomic.Int64 // a time.Duration

	// The current turn began at this time, with these counters. They are nil after a turn without clients.
	began  time.Time
	before counters
}

type pacerKey struct{}

// With returns a context whose work is paced. The caller must end ctx after the work.
func With(ctx context.Context, o Options) context.Context {
	if o.Share <= Unlimited {
		return ctx
	}
	p := &pacer{Options: o, disks: findDisks(o.Dirs)}
	p.measure = p.disks.readCounters
	p.programs.start = func() { go p.pacePrograms(ctx) }
	return context.WithValue(ctx, pacerKey{}, p)
}

func pacerOf(ctx context.Context) *pacer {
	p, _ := ctx.Value(pacerKey{}).(*pacer)
	return p
}

// ShareOf returns the share of the work of ctx.
func ShareOf(ctx context.Context) Share {
	if p := pacerOf(ctx); p != nil {
		return p.Share
	}
	return Unlimited
}

// HasClients reports whether the work of ctx is paced and competes with clients now.
func HasClients(ctx context.Context) bool {
	p := pacerOf(ctx)
	return p != nil && p.HasClients()
}

// Rested returns the time that the work of ctx has left to clients so far.
func Rested(ctx context.Context) time.Duration {
	if p := pacerOf(ctx); p != nil {
		return time.Duration(p.rested.Load())
	}
	return 0
}

// Yield rests if the turn of ctx is over. Call it after each request to the disk.
func Yield(ctx context.Context) {
	if p := pacerOf(ctx); p != nil {
		p.rest(ctx, p.endTurn())
	}
}

// endTurn returns the rest that is due, which is 0 while the turn lasts.
func (p *pacer) endTurn() time.Duration {
	worked, before := time.Since(p.began), p.before
	if worked < turn {
		return 0
	}
	p.beginTurn()
	lost := p.before.lossSince(before, worked)
	if p.Share == InDaemon && before != nil {
		lost = worked
	}
	return decideRest(p.Share, worked, lost)
}

func (p *pacer) beginTurn() {
	p.began, p.before = time.Now(), nil
	if p.HasClients() {
		p.before = p.measure()
	}
}

func (p *pacer) rest(ctx context.Context, d time.Duration) {
	if d > 0 && poll.Sleep(ctx, d) {
		p.rested.Add(int64(d))
		p.beginTurn()
	}
}

// decideRest returns the rest after a turn of the length worked, of which clients have lost a part.
func decideRest(share Share, worked, lost time.Duration) time.Duration {
	return min(max(lost*100/time.Duration(share)-worked, 0), maxRest)
}
