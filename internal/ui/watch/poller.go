package watch

import (
	"context"
	"errors"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
)

const (
	statusInterval = time.Second
	// requestTimeout is well above the few seconds that the daemon itself waits for a peer.
	requestTimeout = 15 * time.Second
	// maxEvents limits the event scrollback.
	maxEvents = 500
)

// Daemon is the subset of [*api.Local] that this package uses.
type Daemon interface {
	Status(ctx context.Context) (api.Status, error)
	Events(ctx context.Context, since time.Time, limit int, follow bool, each func(api.Event)) error
	History(ctx context.Context) ([]api.Sample, error)
}

type statusMsg struct {
	at     time.Time
	status api.Status
}

// statusErrMsg reports a failed status request.
type statusErrMsg struct {
	at     time.Time
	reason string
	todo   []string
}

type eventMsg struct{ event api.Event }

// historyMsg carries the daemon's samples of this host.
type historyMsg []api.Sample

// poller polls the daemon and sends statusMsg, statusErrMsg, eventMsg and historyMsg.
type poller struct {
	daemon      Daemon
	withHistory bool
	explain     func(context.Context, error) (reason string, todo []string)
	send        func(any)
}

// historyInterval matches the daemon's sampling interval.
const historyInterval = 5 * time.Second

// run polls until ctx is done. It starts with at most limit past events after since.
func (p poller) run(ctx context.Context, since time.Time, limit int) {
	var wg sync.WaitGroup
	wg.Go(func() { p.pollStatus(ctx) })
	wg.Go(func() { p.followEvents(ctx, since, limit) })
	if p.withHistory {
		wg.Go(func() { p.pollHistory(ctx) })
	}
	wg.Wait()
}

func (p poller) pollStatus(ctx context.Context) {
	for {
		next := time.After(statusInterval)
		reqCtx, cancel := context.WithTimeoutCause(ctx, requestTimeout, errors.New("no answer within "+requestTimeout.String()))
		s, err := p.daemon.Status(reqCtx)
		cancel()
		switch {
		case ctx.Err() != nil:
			return
		case err != nil:
			reason, todo := p.explain(ctx, err)
			p.send(statusErrMsg{at: time.Now(), reason: reason, todo: todo})
		default:
			p.send(statusMsg{at: time.Now(), status: s})
		}
		select {
		case <-ctx.Done():
			return
		case <-next:
		}
	}
}

func (p poller) pollHistory(ctx context.Context) {
	for {
		reqCtx, cancel := context.WithTimeout(ctx, requestTimeout)
		// pollStatus already reports errors.
		if s, err := p.daemon.History(reqCtx); err == nil {
			p.send(historyMsg(s))
		}
		cancel()
		if !poll.Sleep(ctx, historyInterval) {
			return
		}
	}
}

func (p poller) followEvents(ctx context.Context, since time.Time, limit int) {
	_ = api.FollowEvents(ctx, p.daemon, since, limit, func(e api.Event) { p.send(eventMsg{e}) }, func(error) error {
		return nil // pollStatus already reports an unreachable daemon
	})
}
