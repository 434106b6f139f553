package logs

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"
)

const (
	// hold is how long a live record waits for those of other nodes.
	hold = time.Second
	// again is how long after a failure a node that is followed is asked anew.
	again = 2 * time.Second
	// patience is after how long nodes that are still awaited are named.
	patience = 3 * time.Second
)

var errAwaited = errors.New("it has not answered yet, and is waited for")

// Source is a node whose log is asked for.
type Source struct {
	Node string
	Read Stream
}

// Together shows the logs of several nodes as one, in the order of time. say is told
// of a node whose log cannot be had, and why, and with a nil error when it can be had
// again. It returns an error only if no node's log could be had.
func Together(ctx context.Context, sources []Source, q Query, show func(Record), say func(node string, err error)) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	t := &together{
		q: q, live: window{hold: hold, logs: make([][]arrival, len(sources))},
		past: make([][]Record, len(sources)), errs: make([]error, len(sources)), say: say,
	}
	if len(sources) == 1 {
		t.live.hold = 0
	}
	var ended sync.WaitGroup
	begun := make([]chan struct{}, len(sources))
	for i, s := range sources {
		begun[i] = make(chan struct{})
		ended.Go(func() { t.read(ctx, i, s, func() { close(begun[i]) }) })
	}
	t.await(sources, begun)
	if len(sources) > 0 && ctx.Err() == nil && allFailed(t.errs) {
		cancel()
		ended.Wait()
		for i, s := range sources {
			if s.Node != "" {
				t.errs[i] = fmt.Errorf("%s: %w", s.Node, t.errs[i])
			}
		}
		return errors.Join(t.errs...)
	}
	for _, r := range Newest(Merge(t.past...), q.Lines) {
		show(r)
	}
	for i, err := range t.errs {
		if err != nil && ctx.Err() == nil {
			t.tell(sources[i].Node, err)
		}
	}
	if !q.Follow {
		ended.Wait()
		return nil
	}
	done := make(chan struct{})
	go func() { ended.Wait(); close(done) }()
	tick := time.NewTicker(poll)
	defer tick.Stop()
	for {
		select {
		case <-done:
			for _, r := range t.take(time.Now().Add(hold)) {
				show(r)
			}
			return nil
		case <-tick.C:
			for _, r := range t.take(time.Now()) {
				show(r)
			}
		}
	}
}

// await waits until every source has begun. Nobody shall wonder for whom: who is late is
// told.
func (t *together) await(sources []Source, begun []chan struct{}) {
	var late []int
	after := time.After(patience)
	for i := range sources {
		select {
		case <-begun[i]:
			continue
		case <-after:
		}
		for j := i; j < len(sources); j++ {
			select {
			case <-begun[j]:
			default:
				late = append(late, j)
				t.tell(sources[j].Node, errAwaited)
			}
		}
		<-begun[i]
	}
	for _, i := range late {
		if t.errs[i] == nil {
			t.tell(sources[i].Node, nil)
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

// together is what the readers of several logs share.
type together struct {
	q    Query
	past [][]Record // by source; its reader's until it has begun
	errs []error    // likewise: why the past cannot be had

	mu   sync.Mutex
	live window
	say  func(node string, err error)
}

func (t *together) take(now time.Time) []Record {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.live.take(now)
}

func (t *together) tell(node string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.say(node, err)
}

// read reads one source; begun is called once its past is complete or cannot be had.
func (t *together) read(ctx context.Context, i int, s Source, begun func()) {
	var once sync.Once
	live, last, q := false, t.q.Since, t.q
	sink := Sink{
		Record: func(r Record) error {
			r.Node = s.Node
			if r.Time.After(last) {
				last = r.Time
			}
			if !live {
				t.past[i] = append(t.past[i], r)
				return nil
			}
			t.mu.Lock()
			defer t.mu.Unlock()
			t.live.add(i, r, time.Now())
			return nil
		},
	}
	down := false
	sink.Past = func() error {
		if down {
			t.tell(s.Node, nil)
		}
		live, down = true, false
		once.Do(begun)
		return nil
	}
	for {
		err := s.Read(ctx, q, sink)
		if err == nil && t.q.Follow && ctx.Err() == nil && t.q.Until.IsZero() {
			err = errors.New("its log has ended")
		}
		if err != nil && !live {
			t.errs[i] = err
			live, down = true, true
			once.Do(begun)
		} else if err != nil && !down && ctx.Err() == nil {
			down = true
			t.tell(s.Node, err)
		}
		if err == nil || !t.q.Follow {
			return
		}
		// What was written meanwhile is shown late, but shown.
		if q.Lines = MaxLines; !last.IsZero() {
			q.Since = last.Add(time.Nanosecond)
		} else {
			q.Since = time.Now().Add(-again)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(again):
		}
	}
}
