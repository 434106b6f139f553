package gate

import "testing"

func TestCheckWAL(t *testing.T) {
	for _, c := range []struct {
		name            string
		wal             Position
		change          func(*observation)
		allowed, behind bool
	}{
		{"at the watermark", Position{5, 1000}, nil, true, false},
		{"ahead", Position{6, 2000}, nil, true, false},
		{"an older snapshot", Position{5, 992}, nil, false, true},
		{"an abandoned timeline", Position{4, 2000}, nil, false, true},
		{"an older snapshot on a timeline of its own", Position{6, 992}, nil, false, true},
		{"position unknown", Position{}, nil, false, false},
		{"PostgreSQL is starting", Position{}, func(o *observation) { o.local.Process = Starting }, false, false},
		{"a record of an older version", Position{5, 8}, func(o *observation) { o.view.Record.Acked = Watermark{} }, true, false},
		{"during a restore", Position{5, 8}, func(o *observation) { o.view.History = 0 }, true, false},
		{"after a restore", Position{5, 8}, func(o *observation) { o.view.History = 90 }, true, false},
		{"an asynchronous replica", Position{5, 992}, func(o *observation) { o.view.Synchronous = false }, true, false},
		{"the last asynchronous primary", Position{5, 992}, func(o *observation) { o.view.Synchronous, o.view.Record.Last = false, "b" }, false, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := fit()
			o.view.History, o.view.Record.Acked, o.local.WAL = 7, Watermark{Position{5, 1000}, 7}, c.wal
			if c.change != nil {
				c.change(&o)
			}
			if got := checkWAL(o, 0); (got.Refusal == "") != c.allowed || got.Behind != c.behind {
				t.Errorf("check: %+v", got)
			}
			if ok, why := decideTakeover(o, 0); ok != c.allowed {
				t.Errorf("takeover: %t, %s", ok, why)
			}
			o.view.Leader = "b"
			if ok, why := decideClaim(o, 0); ok != c.allowed {
				t.Errorf("claim: %t, %s", ok, why)
			}
			o.view.Record.Owner = "b"
			owner := Machine{self: "b", timers: o.t, view: o.view, viewed: true, local: o.local, ownedAt: o.now, lease: o.now.Add(long), kernelShut: true}
			if ok, why := owner.Admit(o.now); ok != c.allowed {
				t.Errorf("admission of the owner: %t, %s", ok, why)
			}
		})
	}
}

func TestNextWatermark(t *testing.T) {
	old := Watermark{Position{5, 1000}, 7}
	for _, c := range []struct {
		name    string
		history int64
		local   Local
		want    Watermark
	}{
		{"advances", 7, Local{Process: Primary, WAL: Position{5, 3000}, Acked: 2000}, Watermark{Position{5, 2000}, 7}},
		{"follows a promotion", 7, Local{Process: Primary, WAL: Position{6, 2000}, Acked: 2000}, Watermark{Position{6, 2000}, 7}},
		{"a new standby is catching up", 7, Local{Process: Primary, WAL: Position{5, 3000}, Acked: 500}, old},
		{"the primary does not answer", 7, Local{Process: Primary}, old},
		{"a replica never lowers it", 7, Local{Process: Recovery, WAL: Position{5, 500}}, old},
		{"asynchronous failover", 7, Local{Process: Primary, WAL: Position{6, 500}, Acked: 500}, Watermark{Position{6, 500}, 7}},
		{"a new history", 9, Local{Process: Primary, WAL: Position{6, 3000}, Acked: 500}, Watermark{Position{6, 500}, 9}},
		{"no history yet", 0, Local{Process: Primary, WAL: Position{1, 500}, Acked: 500}, Watermark{}},
	} {
		if got := nextWatermark(View{Record: &Record{Acked: old}, History: c.history}, c.local); got != c.want {
			t.Errorf("%s: got %#v, want %#v", c.name, got, c.want)
		}
	}
}
