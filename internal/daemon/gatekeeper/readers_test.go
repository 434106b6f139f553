package gatekeeper

import (
	"net/netip"
	"testing"
	"time"

	"pgha/internal/pg/haproxy"
)

func TestDecideReaderSearch(t *testing.T) {
	replica := func(status string, since time.Duration) haproxy.ServerStat {
		return haproxy.ServerStat{Backend: haproxy.BackendReadOnly, Status: status, LastChange: since}
	}
	type stats = []haproxy.ServerStat
	for _, c := range []struct {
		name      string
		stats     stats
		sinceNone time.Duration
		want      bool
	}{
		{"only a primary", stats{{Backend: haproxy.BackendPrimary, Status: "UP", LastChange: time.Minute}}, time.Hour, false},
		{"the replica is down", stats{replica("DOWN", time.Minute)}, time.Hour, false},
		{"the replica has just returned", stats{replica("UP", replicaSettleTime-time.Second)}, time.Hour, false},
		{"the replica has settled", stats{replica("DOWN", time.Hour), replica("UP", replicaSettleTime)}, time.Hour, true},
		{"the replica is failing", stats{replica("UP 1/2", time.Minute)}, time.Hour, false},
		{"the replica is avoided", stats{replica("DRAIN", time.Minute)}, time.Hour, false},
		{"no reader was left after its return", stats{replica("UP", time.Minute)}, 45 * time.Second, false},
		{"another replica was available throughout", stats{replica("UP", 2*time.Hour), replica("UP", time.Minute)}, time.Hour, false},
	} {
		if got := decideReaderSearch(replicaUpFor(c.stats), c.sinceNone); got != c.want {
			t.Errorf("%s: %t, want %t", c.name, got, c.want)
		}
	}
}

func TestDecideReaders(t *testing.T) {
	source := netip.MustParseAddrPort("10.0.0.2:40000")
	busy := func(s *primarySession) { s.Idle, s.StateAge = false, time.Millisecond }
	for _, c := range []struct {
		name   string
		change func(*readerObservation, *primarySession)
		want   bool
	}{
		{"a quiet reader", func(*readerObservation, *primarySession) {}, true},
		{"a quiet reader, much later", func(o *readerObservation, s *primarySession) {
			o.replicaUpFor, s.StateAge = time.Hour, time.Hour
		}, true},
		{"a session of another port", func(_ *readerObservation, s *primarySession) { s.Port++ }, false},
		{"a session through another node", func(_ *readerObservation, s *primarySession) { s.Client = s.Client.Next() }, false},
		{"the same source towards another server", func(o *readerObservation, _ *primarySession) { o.primary = "n2" }, false},
		{"a session that is newer than the list", func(o *readerObservation, s *primarySession) { o.sinceListing = s.Age }, false},
		{"a reader that was just used", func(_ *readerObservation, s *primarySession) { s.StateAge = time.Millisecond }, false},
		{"a busy reader at first", func(_ *readerObservation, s *primarySession) { busy(s) }, false},
		{"a busy reader later", func(o *readerObservation, s *primarySession) { busy(s); o.replicaUpFor = readerPatience }, true},
		{"a long transaction", func(o *readerObservation, s *primarySession) {
			o.replicaUpFor, s.Idle, s.StateAge = time.Hour, false, maxWatchedTransaction
		}, false},
	} {
		o := readerObservation{
			primary: "n1", readers: []haproxy.FallbackReader{{}, {Server: "n1", Source: source}}, replicaUpFor: replicaSettleTime,
			sessions: []primarySession{
				{Client: source.Addr(), Port: source.Port(), Idle: true, StateAge: time.Second, Age: time.Hour},
			},
		}
		c.change(&o, &o.sessions[0])
		if pids := decideReaders(o); len(pids) == 1 != c.want {
			t.Errorf("%s: %v, want it ended: %t", c.name, pids, c.want)
		}
	}
}
