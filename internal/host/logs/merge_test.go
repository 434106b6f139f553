package logs

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"
)

// makeRecords builds records from messages such as "a1 b2"; the digit is the time in seconds.
func makeRecords(s string) (out []Record) {
	for _, f := range strings.Fields(s) {
		out = append(out, Record{Msg: f, Time: baseTime.Add(time.Duration(f[1]-'0') * time.Second)})
	}
	return out
}

func joinMessages(records []Record) string {
	var out []string
	for _, r := range records {
		out = append(out, r.Msg)
	}
	return strings.Join(out, " ")
}

func TestMerge(t *testing.T) {
	for _, tc := range []struct {
		name string
		logs []string
		want string
	}{
		{"nothing", nil, ""},
		{"one", []string{"a1 a2"}, "a1 a2"},
		{"in turn", []string{"a1 a3 a5", "b2 b4"}, "a1 b2 a3 b4 a5"},
		{"one after the other", []string{"a5 a6", "b1 b2"}, "b1 b2 a5 a6"},
		{"one is empty", []string{"", "b1", ""}, "b1"},
		{"the same moment", []string{"a1 a2", "b1 b2", "c1"}, "a1 b1 c1 a2 b2"},
		{"a clock was set back", []string{"a5 a1 a2 a6", "b3 b7"}, "b3 a5 a1 a2 a6 b7"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			var logs [][]Record
			for _, l := range tc.logs {
				logs = append(logs, makeRecords(l))
			}
			if got := joinMessages(Merge(logs...)); got != tc.want {
				t.Errorf("merged %q, want %q", got, tc.want)
			}
		})
	}
}

func TestReorderBuffer(t *testing.T) {
	now := baseTime
	w := reorderBuffer{delay: time.Second, logs: make([][]arrival, 2)}
	add := func(i int, s string) {
		for _, r := range makeRecords(s) {
			w.add(i, r, now)
		}
	}
	take := func(after time.Duration, want string) {
		t.Helper()
		now = now.Add(after)
		if got := joinMessages(w.popReady(now)); got != want {
			t.Errorf("after %s there is %q, want %q", now.Sub(baseTime), got, want)
		}
	}
	add(0, "a3 a5")
	take(500*time.Millisecond, "")
	add(1, "b2 b4 b6") // late, but within the delay
	take(500*time.Millisecond, "b2 a3 b4 a5")
	take(499*time.Millisecond, "")
	take(time.Millisecond, "b6")
	add(0, "a1") // too late to be ordered, but still emitted
	take(time.Second, "a1")
}

// recorder collects the records and status reports of Aggregate.
type recorder struct {
	mu    sync.Mutex
	lines []string
}

func (o *recorder) emit(r Record) { o.add(r.Node + ":" + r.Msg) }

func (o *recorder) onStatus(node string, err error) { o.add(fmt.Sprintf("%s %v", node, err)) }

func (o *recorder) add(s string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lines = append(o.lines, s)
}

func (o *recorder) get() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return append([]string(nil), o.lines...)
}

func fakeStream(records string, err error) Stream {
	return func(_ context.Context, _ Query, to Sink) error {
		if err != nil {
			return err
		}
		for _, r := range makeRecords(records) {
			if err := to.Record(r); err != nil {
				return err
			}
		}
		return to.Past()
	}
}

func TestAggregate(t *testing.T) {
	defer goleak.VerifyNone(t)
	synctest.Test(t, func(t *testing.T) {
		off := errors.New("it is off")
		o := &recorder{}
		sources := []Source{{"n1", fakeStream("a1 a3", nil)}, {"n2", fakeStream("", off)}, {"w", fakeStream("b2 b4", nil)}}
		if err := Aggregate(t.Context(), sources, Query{Lines: 3}, o.emit, o.onStatus); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff([]string{"w:b2", "n1:a3", "w:b4", "n2 it is off"}, o.get()); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
		if err := Aggregate(t.Context(), sources[1:2], Query{Lines: 3}, o.emit, o.onStatus); !errors.Is(err, off) ||
			!strings.Contains(err.Error(), "n2: it is off") {
			t.Errorf("nobody answers: %v", err)
		}
	})
}

func TestAggregateReportsSlowNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := func(d time.Duration, s Stream) Stream {
			return func(ctx context.Context, q Query, to Sink) error {
				time.Sleep(d)
				return s(ctx, q, to)
			}
		}
		o := &recorder{}
		sources := []Source{{"n1", slow(time.Second, fakeStream("a1", nil))}, {"n2", slow(time.Minute, fakeStream("b2", nil))},
			{"w", slow(time.Minute, fakeStream("", errors.New("gone")))}}
		if err := Aggregate(t.Context(), sources, Query{Lines: 3}, o.emit, o.onStatus); err != nil {
			t.Fatal(err)
		}
		want := []string{"n2 " + errSlowNode.Error(), "w " + errSlowNode.Error(), "n2 <nil>", "n1:a1", "n2:b2", "w gone"}
		if diff := cmp.Diff(want, o.get()); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	})
}

// TestAggregateResumesAfterOutage also checks that the outage is reported only once.
func TestAggregateResumesAfterOutage(t *testing.T) {
	defer goleak.VerifyNone(t)
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		calls := 0
		flaky := func(ctx context.Context, q Query, to Sink) error {
			calls++
			records := "b2"
			switch calls {
			case 2:
				return errors.New("gone")
			case 3:
				records = "b4"
				if !q.Since.After(baseTime.Add(2*time.Second)) || q.Since.After(baseTime.Add(3*time.Second)) {
					t.Errorf("it is asked again from %s on", q.Since)
				}
			}
			if err := fakeStream(records, nil)(ctx, q, to); err != nil {
				return err
			}
			if calls == 3 {
				<-ctx.Done()
				return nil
			}
			return errors.New("gone")
		}
		steady := func(ctx context.Context, q Query, to Sink) error {
			err := fakeStream("a1", nil)(ctx, q, to)
			<-ctx.Done()
			return err
		}
		o, ended := &recorder{}, make(chan error, 1)
		go func() {
			ended <- Aggregate(ctx, []Source{{"n1", steady}, {"n2", flaky}}, Query{Lines: 9, Follow: true}, o.emit, o.onStatus)
		}()
		for deadline := time.Now().Add(time.Minute); len(o.get()) < 5 && time.Now().Before(deadline); time.Sleep(10 * time.Millisecond) {
		}
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		got := map[string]int{}
		for _, l := range o.get() {
			got[l]++
		}
		if diff := cmp.Diff(map[string]int{"n1:a1": 1, "n2:b2": 1, "n2 gone": 1, "n2 <nil>": 1, "n2:b4": 1}, got); diff != "" {
			t.Errorf("(-want +got):\n%s", diff)
		}
	})
}
