package watch

import (
	"context"
	"errors"
	"sync"
	"time"

	"pgha/api"
)

const (
	// every is the time from one look at the cluster to the next.
	every = time.Second
	// patience bounds the wait for one answer. The daemon itself waits for no one
	// for longer than a few seconds.
	patience = 15 * time.Second
	// eventsKept is how many events are kept to scroll through.
	eventsKept = 500
)

// Daemon is what this package asks of this host's daemon. A [*api.Local] is one.
type Daemon interface {
	Status(ctx context.Context) (api.Status, error)
	Events(ctx context.Context, since time.Time, limit int, follow bool, each func(api.Event)) error
	History(ctx context.Context) ([]api.Sample, error)
}

// answered is a status that the daemon has given.
type answered struct {
	at     time.Time
	status api.Status
}

// silence is a question that the daemon has not answered.
type silence struct {
	at   time.Time
	why  string
	todo []string
}

// happened is an event.
type happened struct{ event api.Event }

// recalled is what the daemon has noted of this host.
type recalled []api.Sample

// feeder asks the daemon again and again, and hands on what it learns: answered,
// silence, happened and recalled.
type feeder struct {
	daemon  Daemon
	history bool // is wanted
	explain func(context.Context, error) (why string, todo []string)
	send    func(any)
}

// recallEvery is the time between two looks at the daemon's own notes, of which it
// makes one in 5 seconds.
const recallEvery = 5 * time.Second

// feed runs until ctx ends. It asks for the events since a time, at most limit of
// the past.
func (f feeder) feed(ctx context.Context, since time.Time, limit int) {
	var wg sync.WaitGroup
	wg.Go(func() { f.statuses(ctx) })
	wg.Go(func() { f.events(ctx, since, limit) })
	if f.history {
		wg.Go(func() { f.samples(ctx) })
	}
	wg.Wait()
}

func (f feeder) statuses(ctx context.Context) {
	for {
		next := time.After(every)
		asked, cancel := context.WithTimeoutCause(ctx, patience, errors.New("no answer within "+patience.String()))
		s, err := f.daemon.Status(asked)
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			why, todo := f.explain(ctx, err)
			f.send(silence{at: time.Now(), why: why, todo: todo})
		default:
			f.send(answered{at: time.Now(), status: s})
		}
		select {
		case <-ctx.Done():
			return
		case <-next:
		}
	}
}

func (f feeder) samples(ctx context.Context) {
	for {
		asked, cancel := context.WithTimeout(ctx, patience)
		// An error says what the statuses say too.
		if s, err := f.daemon.History(asked); err == nil {
			f.send(recalled(s))
		}
		cancel()
		select {
		case <-ctx.Done():
			return
		case <-time.After(recallEvery):
		}
	}
}

func (f feeder) events(ctx context.Context, since time.Time, limit int) {
	_ = api.FollowEvents(ctx, f.daemon, since, limit, func(e api.Event) { f.send(happened{e}) }, func(error) error {
		return nil // the statuses say the same: the daemon is away
	})
}
