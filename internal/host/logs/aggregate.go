package logs

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"pgha/internal/base/poll"
)

const (
	// reorderDelay is how long a live record waits for records from other nodes.
	reorderDelay = time.Second
	// retryDelay is the wait before reconnecting to a followed node.
	retryDelay = 2 * time.Second
	// slowNodeDelay is the wait before nodes that have not responded are reported.
	slowNodeDelay = 3 * time.Second
)

var errSlowNode = errors.New("the node has not answered yet; still waiting")

// Source is a node and its log stream.
type Source struct {
	Node string
	Read Stream
}

// Aggregate emits the logs of several nodes, merged by time. It calls onStatus with an error when a node's log is unavailable,
// and with nil when it recovers. It returns an error only if no log could be read.
func Aggregate(ctx context.Context, sources []Source, q Query, emit func(Record), onStatus func(node string, err error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t := &aggregator{
		q: q, live: reorderBuffer{delay: reorderDelay, logs: make([][]arrival, len(sources))},
		backlogs: make([][]Record, len(sources)), errs: make([]error, len(sources)), onStatus: onStatus,
	}
	if len(sources) == 1 {
		t.live.delay = 0
	}
	var readers sync.WaitGroup
	ready := make([]chan struct{}, len(sources))
	for i, s := range sources {
		ready[i] = make(chan struct{})
		readers.Go(func() { t.readSource(ctx, i, s, func() { close(ready[i]) }) })
	}
	t.awaitBacklogs(sources, ready)
	if len(sources) > 0 && ctx.Err() == nil && allFailed(t.errs) {
		cancel()
		readers.Wait()
		for i, s := range sources {
			if s.Node != "" {
				t.errs[i] = fmt.Errorf("%s: %w", s.Node, t.errs[i])
			}
		}
		return errors.Join(t.errs...)
	}
	for _, r := range Newest(Merge(t.backlogs...), q.Lines) {
		emit(r)
	}
	if q.OnPast != nil {
		q.OnPast()
	}
	for i, err := range t.errs {
		if err != nil && ctx.Err() == nil {
			t.reportStatus(sources[i].Node, err)
		}
	}
	if !q.Follow {
		readers.Wait()
		return nil
	}
	done := make(chan struct{})
	go func() { readers.Wait(); close(done) }()
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		select {
		case <-done:
			for _, r := range t.popReady(time.Now().Add(reorderDelay)) {
				emit(r)
			}
			return nil
		case <-tick.C:
			for _, r := range t.popReady(time.Now()) {
				emit(r)
			}
		}
	}
}

// awaitBacklogs waits until every source is ready. It reports slow nodes, so that the user knows the cause of the delay.
func (a *aggregator) awaitBacklogs(sources []Source, ready []chan struct{}) {
	var late []int
	after := time.After(slowNodeDelay)
	for i := range sources {
		select {
		case <-ready[i]:
			continue
		case <-after:
		}
		for j := i; j < len(sources); j++ {
			select {
			case <-ready[j]:
			default:
				late = append(late, j)
				a.reportStatus(sources[j].Node, errSlowNode)
			}
		}
		<-ready[i]
	}
	for _, i := range late {
		if a.errs[i] == nil {
			a.reportStatus(sources[i].Node, nil)
		}
	}
}

func allFailed(errs []error) bool {
	for _, err := range errs {
		if err == nil {
			return false
		}
	}
	return true
}

// aggregator is the state that the source readers share.
type aggregator struct {
	q        Query
	backlogs [][]Record // by source; owned by its reader until ready
	errs     []error    // likewise; the error from reading the backlog

	mu       sync.Mutex
	live     reorderBuffer
	onStatus func(node string, err error)
}

func (a *aggregator) popReady(now time.Time) []Record {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.live.popReady(now)
}

func (a *aggregator) reportStatus(node string, err error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.onStatus(node, err)
}

// readSource reads a source. It calls ready once the backlog is complete or has failed.
func (a *aggregator) readSource(ctx context.Context, i int, s Source, ready func()) {
	var once sync.Once
	live, last, q := false, a.q.Since, a.q
	sink := Sink{
		Record: func(r Record) error {
			r.Node = s.Node
			if r.Time.After(last) {
				last = r.Time
			}
			if !live {
				a.backlogs[i] = append(a.backlogs[i], r)
				return nil
			}
			a.mu.Lock()
			defer a.mu.Unlock()
			a.live.add(i, r, time.Now())
			return nil
		},
	}
	down := false
	sink.Past = func() error {
		if down {
			a.reportStatus(s.Node, nil)
		}
		live, down = true, false
		once.Do(ready)
		return nil
	}
	for {
		err := s.Read(ctx, q, sink)
		if err == nil && a.q.Follow && ctx.Err() == nil && a.q.Until.IsZero() {
			err = errors.New("the log stream was closed")
		}
		if err != nil && !live {
			a.errs[i] = err
			live, down = true, true
			once.Do(ready)
		} else if err != nil && !down && ctx.Err() == nil {
			down = true
			a.reportStatus(s.Node, err)
		}
		if err == nil || !a.q.Follow {
			return
		}
		// Catch up on the records written during the outage.
		q.Lines = MaxLines
		if !last.IsZero() {
			q.Since = last.Add(time.Nanosecond)
		} else {
			q.Since = time.Now().Add(-retryDelay)
		}
		if !poll.Sleep(ctx, retryDelay) {
			return
		}
	}
}
