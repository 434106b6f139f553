package stall

import (
	"context"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/base/procstat"
)

// probeInterval is the time between two calls of a [Probe]. A limit that relies on one must be several times as long.
const probeInterval = time.Second

// Probe reports whether work that runs elsewhere has advanced since the previous call.
type Probe func(context.Context) bool

// Watch reports the progress that probe sees to ctx, until ctx ends or stop is called. Short work is never probed.
func Watch(ctx context.Context, probe Probe) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		for poll.Sleep(ctx, probeInterval) {
			if probe(ctx) {
				Advance(ctx)
			}
		}
	}()
	return func() {
		cancel()
		<-stopped
	}
}

// Changes returns a probe for which each new position is progress. A position that cannot be read is none.
func Changes[T comparable](position func(context.Context) (T, error)) Probe {
	var last *T
	return func(ctx context.Context) bool {
		current, err := position(ctx)
		if err != nil {
			return false
		}
		changed := last != nil && *last != current
		last = &current
		return changed
	}
}

// Backlog follows work that can also grow, such as the lag of a replica. The zero value is ready for use.
type Backlog struct {
	lowest  int64
	isKnown bool
}

// Observe reports a new minimum to ctx as progress. Work that only keeps pace would never end.
func (b *Backlog) Observe(ctx context.Context, size int64) {
	if b.isKnown && size >= b.lowest {
		return
	}
	b.lowest, b.isKnown = size, true
	Advance(ctx)
}

// Process returns a probe for the reads, writes and syncs of a process and its descendants. It does not suit a whole PostgreSQL
// server, which always has some process that works.
func Process(pid int) Probe {
	var meter procstat.Meter
	return func(context.Context) bool { return meter.Sample(procstat.Tree(pid)).Advanced }
}
