package gatekeeper

import (
	"log/slog"
	"strings"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
)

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
		{"an asynchronous replica", func(o *shutdownObservation) { o.holdsLeaderKey, o.synchronous = false, false }, shutdownKill},
		{"paused", func(o *shutdownObservation) { o.paused = true }, shutdownWait},
		{"a restore", func(o *shutdownObservation) { o.downExpected = true }, shutdownWait},
	} {
		o := shutdownObservation{holdsLeaderKey: true, synchronous: true, standbys: []string{"n2"}, target: "n2"}
		c.change(&o)
		if got := decideStalledShutdown(o); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}

func TestShutdownForRestoreIsNotKilled(t *testing.T) {
	k := newKeeper()
	k.n.Config.Postgres.DataDir = t.TempDir() // only processes in it are killed
	k.n.SetEtcd(testetcd.New(t), nil)
	var log strings.Builder
	k.n.Log = slog.New(slog.NewTextHandler(&log, nil))
	kills := func() bool {
		must.Succeed(t, (&reactor{keeper: k}).endStalledShutdown(t.Context(), livePostmaster(t)))
		return strings.Contains(log.String(), "killing PostgreSQL")
	}
	release := k.deps.Holds.HoldPatroni(true, func() string { return "a restore" })
	if kills() {
		t.Error("a restore's shutdown was killed")
	}
	release()
	if !kills() {
		t.Error("another stalled shutdown was not killed")
	}
}
