package gate

import (
	"context"
	"log/slog"
	"testing"
	"time"
)

// The new owner reports the failover once, even if the response to its takeover is lost.
func TestFailoverIsReportedOnce(t *testing.T) {
	for name, err := range map[string]error{"answered": nil, "the answer is lost": context.DeadlineExceeded} {
		t.Run(name, func(t *testing.T) {
			c := &fakeClock{now: Instant{Mono: time.Hour, Wall: int64(time.Hour)}}
			var reported []Failover
			g := New(Config{
				Self: "n2", Timers: TimersFor("fast"), Clock: c, Log: slog.New(slog.DiscardHandler),
				OnFailover: func(f Failover) { reported = append(reported, f) },
			})
			r := Record{Owner: "n1", Epoch: 3, PromiseMS: 2000, State: Open}
			view := View{Record: &r, RecordRev: 7, Leader: "n1"}
			step := func(op Op, done bool, err error) {
				op.At = c.now
				c.now = c.now.Add(time.Second)
				g.handleResponse(response{op, Result{Committed: done, View: view}, err})
			}
			step(Op{Kind: Read}, false, nil)
			takeover := Op{Kind: Takeover, Put: Record{Owner: "n2", Epoch: 4, PromiseMS: 2000, State: Promoting}, At: c.now}
			g.trace.recordSend(takeover, g.m)
			view = View{Record: &takeover.Put, RecordRev: 8, Leader: "n2"}
			step(takeover, err == nil, err)
			step(Op{Kind: Read}, false, nil)
			g.SetLocal(LocalState{At: c.now, Process: Primary, PatroniUp: true})
			opened := takeover.Put
			opened.State = Open
			view = View{Record: &opened, RecordRev: 9, Leader: "n2"}
			for range 2 {
				step(Op{Kind: Renew, Put: opened}, true, nil)
			}
			if len(reported) != 1 || reported[0].From != "n1" || reported[0].To != "n2" || reported[0].Epoch != 4 {
				t.Errorf("told of %+v, want one failover from n1 to n2 with epoch 4", reported)
			}
		})
	}
}
