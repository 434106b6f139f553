package gate

import (
	"context"
	"log/slog"
	"testing"
	"time"
)

// TestFailoverIsTold: the new owner tells of its failover once, whether or not it heard
// that its takeover was committed.
func TestFailoverIsTold(t *testing.T) {
	for name, err := range map[string]error{"answered": nil, "the answer is lost": context.DeadlineExceeded} {
		t.Run(name, func(t *testing.T) {
			c := &handClock{now: Moment{Mono: time.Hour, Wall: int64(time.Hour)}}
			var told []Failover
			g := New(Config{
				Self: "n2", Timers: TimersOf("fast"), Clock: c, Log: slog.New(slog.DiscardHandler),
				Failover: func(f Failover) { told = append(told, f) },
			})
			r := Record{Owner: "n1", Epoch: 3, PromiseMS: 2000, State: Open}
			view := View{Record: &r, RecordRev: 7, Leader: "n1"}
			step := func(op Op, done bool, err error) {
				op.At = c.now
				c.now = c.now.Add(time.Second)
				g.done(answer{op, Result{Done: done, View: view}, err})
			}
			step(Op{Kind: Read}, false, nil)
			takeover := Op{Kind: Takeover, Put: Record{Owner: "n2", Epoch: 4, PromiseMS: 2000, State: Promoting}, At: c.now}
			g.trace.sent(takeover, g.m)
			view = View{Record: &takeover.Put, RecordRev: 8, Leader: "n2"}
			step(takeover, err == nil, err)
			step(Op{Kind: Read}, false, nil)
			g.Local(Local{At: c.now, Process: Primary, PatroniUp: true})
			opened := takeover.Put
			opened.State = Open
			view = View{Record: &opened, RecordRev: 9, Leader: "n2"}
			for range 2 {
				step(Op{Kind: Beat, Put: opened}, true, nil)
			}
			if len(told) != 1 || told[0].From != "n1" || told[0].To != "n2" || told[0].Epoch != 4 {
				t.Errorf("told of %+v, want one failover from n1 to n2 with epoch 4", told)
			}
		})
	}
}
