package gatekeeper

import "testing"

func TestDecideStalledShutdown(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*shutdownObservation)
		want   shutdownAction
	}{
		{"a switchover to the synchronous replica", func(*shutdownObservation) {}, shutdownKill},
		{"no target", func(o *shutdownObservation) { o.target = "" }, shutdownKill},
		{"the target is not in sync", func(o *shutdownObservation) { o.target = "n3" }, shutdownRestart},
		{"no replica is in sync", func(o *shutdownObservation) { o.target, o.standbys = "", nil }, shutdownRestart},
		{"asynchronous, with an old sync key", func(o *shutdownObservation) { o.synchronous = false }, shutdownRestart},
		{"an asynchronous replica", func(o *shutdownObservation) { o.leader, o.synchronous = false, false }, shutdownKill},
		{"paused", func(o *shutdownObservation) { o.paused = true }, shutdownWait},
		{"a restore", func(o *shutdownObservation) { o.downExpected = true }, shutdownWait},
	} {
		o := shutdownObservation{leader: true, synchronous: true, standbys: []string{"n2"}, target: "n2"}
		c.change(&o)
		if got := decideStalledShutdown(o); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
