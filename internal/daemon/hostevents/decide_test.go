package hostevents

import (
	"testing"
	"time"

	"pgha/api"
)

var now = time.Date(2026, 4, 11, 22, 0, 0, 0, time.UTC)

func eventIn(d time.Duration) *api.HostEvent {
	return &api.HostEvent{ID: d.String(), Type: "Freeze", NotBefore: now.Add(d), Seconds: 9}
}

func primaryWithNotice() observation {
	return observation{now: now, primary: "n1", self: member{name: "n1", event: eventIn(10 * time.Minute)},
		peers: []member{{name: "n2", serving: true}, {name: "w", witness: true, serving: true}}}
}

func TestDecideNotice(t *testing.T) {
	left := now.Add(-probeDelay)
	stay, leave, warn := decision{}, decision{leavePool: true}, decision{warn: true}
	move := decision{leavePool: true, switchOver: true}
	for name, c := range map[string]struct {
		change func(*observation)
		want   decision
	}{
		"another VM":         {func(o *observation) { o.self.event.OtherVM = true }, stay},
		"no interruption":    {func(o *observation) { o.self.event.Seconds = 0 }, stay},
		"distant":            {func(o *observation) { o.self.event = eventIn(16 * time.Minute) }, stay},
		"unknown duration":   {func(o *observation) { o.self.event.Seconds = -1 }, leave},
		"before the probes":  {func(o *observation) { o.leftAt = left.Add(time.Second) }, leave},
		"after the probes":   {func(o *observation) { o.leftAt = left }, move},
		"short notice":       {func(o *observation) { o.self.event = eventIn(29 * time.Second) }, move},
		"started at once":    {func(o *observation) { o.self.event.NotBefore, o.self.event.Started = now, true }, move},
		"blocked":            {func(o *observation) { o.blocker = "paused" }, warn},
		"blocked later":      {func(o *observation) { o.blocker, o.leftAt = "paused", left }, decision{leavePool: true, warn: true}},
		"single data node":   {func(o *observation) { o.peers = o.peers[1:] }, warn},
		"other node fails":   {func(o *observation) { o.leftAt, o.peers[0].serving = left, false }, warn},
		"other node earlier": {func(o *observation) { o.leftAt, o.peers[0].event = left, eventIn(time.Minute) }, stay},
		"other node later":   {func(o *observation) { o.peers[0].event = eventIn(leadTime) }, leave},
		"other node still out": {func(o *observation) {
			o.peers[0].event = eventIn(leadTime)
			o.peers[0].event.OutOfPool = true
		}, stay},
		"same time": {func(o *observation) {
			o.self.name, o.self.event.ID, o.peers[0].event = "n3", "own", eventIn(10*time.Minute)
		}, stay},
		"one event for both": {func(o *observation) { o.peers[0].event = o.self.event }, warn},
		"witness earlier":    {func(o *observation) { o.peers[1].event = eventIn(time.Minute) }, leave},
		"replica":            {func(o *observation) { o.primary, o.leftAt = "n2", left }, decision{leavePool: true, closeSessions: true}},
		"prepared": {func(o *observation) { o.primary, o.leftAt, o.sessionsClosed = "n2", left, true },
			decision{leavePool: true, prepared: true}},
		"etcd leader":     {func(o *observation) { o.primary, o.leftAt, o.sessionsClosed, o.etcdLeader = "n2", left, true, true }, leave},
		"witness":         {func(o *observation) { o.self.witness = true }, decision{prepared: true}},
		"leading witness": {func(o *observation) { o.self.witness, o.etcdLeader = true, true }, stay},
		"cancelled":       {func(o *observation) { o.self.event, o.leftAt = nil, left }, stay},
	} {
		o := primaryWithNotice()
		c.change(&o)
		got := decideNotice(o)
		if c.want.text = got.text; got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

func TestDecideApproval(t *testing.T) {
	for name, c := range map[string]struct {
		event          api.HostEvent
		peer           *api.HostEvent
		age            time.Duration
		degraded, want bool
	}{
		"user, prepared":      {event: api.HostEvent{ByUser: true, Prepared: true}, want: true},
		"user, preparing":     {event: api.HostEvent{ByUser: true}},
		"user, overdue":       {event: api.HostEvent{ByUser: true}, age: maxUserDelay, degraded: true, want: true},
		"user, peer first":    {event: api.HostEvent{ByUser: true}, age: maxUserDelay, peer: eventIn(0)},
		"shared":              {event: api.HostEvent{ByUser: true, Prepared: true, Shared: true}},
		"another VM":          {event: api.HostEvent{ByUser: true, Prepared: true, OtherVM: true}},
		"started":             {event: api.HostEvent{ByUser: true, Prepared: true, Started: true}},
		"platform":            {event: api.HostEvent{Prepared: true}, age: time.Hour},
		"overlap":             {event: api.HostEvent{Prepared: true}, peer: eventIn(leadTime), want: true},
		"overlap, degraded":   {event: api.HostEvent{Prepared: true}, peer: eventIn(leadTime), degraded: true},
		"overlap, preparing":  {peer: eventIn(leadTime)},
		"overlap, peer first": {event: api.HostEvent{Prepared: true}, peer: eventIn(0)},
	} {
		c.event.NotBefore, c.event.Seconds = now.Add(time.Minute), 9
		self, peers := member{name: "n1", event: &c.event}, []member{{name: "n2", event: c.peer}}
		if got := decideApproval(self, peers, !c.degraded, c.age, now); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}

func TestMergeNotices(t *testing.T) {
	old := []notice{{Event: *eventIn(0), SeenAt: now, Approved: true}}
	if len(mergeNotices(old, nil, true, now.Add(staleAfter))) != 1 {
		t.Error("a failed poll dropped the notice")
	}
	if len(mergeNotices(old, nil, true, now.Add(staleAfter+time.Second)))+len(mergeNotices(old, nil, false, now)) != 0 {
		t.Error("a stale or cancelled notice remains")
	}
	started, foreign := old[0].Event, *eventIn(-time.Minute)
	started.Started, started.NotBefore, foreign.OtherVM = true, now.Add(time.Minute), true
	got := mergeNotices(old, []api.HostEvent{foreign, *eventIn(time.Hour), started}, false, started.NotBefore)[0]
	if !got.Approved || !got.Event.Started || !got.Event.NotBefore.Equal(now) || !got.SeenAt.Equal(now) {
		t.Errorf("the most urgent notice is %+v", got)
	}
}
