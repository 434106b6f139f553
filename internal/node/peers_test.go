package node

import (
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync/atomic"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// A request succeeds even if the member closes the reused connection while it is in flight.
func TestCallOverClosedConnection(t *testing.T) {
	var requests atomic.Int32
	member := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if requests.Add(1)%2 == 1 {
			api.Reply(w, None{}, nil)
		} else if conn, _, err := http.NewResponseController(w).Hijack(); err != nil || conn.Close() != nil {
			t.Errorf("the connection was not closed: %v", err)
		}
	}))
	defer member.Close()
	n := New(config.Paths{}, config.File{Name: "n1"}, config.State{}, discardLog(), Deps{})
	n.Peers.initClient()
	transport, ok := n.Peers.Client.Transport.(retryTransport)
	if !ok {
		t.Fatalf("the peers' transport is a %T", n.Peers.Client.Transport)
	}
	transport.DialTLSContext = new(net.Dialer).DialContext // this member has no certificate
	addr := netip.MustParseAddrPort(member.Listener.Addr().String())
	m := cluster.Member{Name: "n2", Addr: addr.Addr(), Ports: cluster.Ports{API: addr.Port()}}
	for range 2 {
		if err := n.Peers.Call(t.Context(), http.MethodPost, m.APIAddr(), "/v1/renew", None{}, nil); err != nil {
			t.Errorf("a call: %v", err)
		}
		if _, err := (Task[None, None]{Name: "halt"}).RunOn(t.Context(), n, m, None{}); err != nil {
			t.Errorf("a task: %v", err)
		}
	}
	if got := requests.Load(); got != 7 {
		t.Errorf("%d requests came, want the first once and the three others twice", got)
	}
	member.Close()
	_, err := Task[None, None]{Name: "halt"}.RunOn(t.Context(), n, m, None{})
	if !IsPeerLost(err) || err.Error() != "pgha on "+m.APIAddr()+" refused the connection" {
		t.Errorf("a task on a stopped member: %v", err)
	}
}

func TestRecordReportsTracksLastEtcdLeader(t *testing.T) {
	p := &New(config.Paths{}, config.File{Name: "n1"}, config.State{}, discardLog(), Deps{}).Peers
	for i, hasLeader := range []bool{false, true, false, false} {
		reports := map[string]api.Report{"n2": {At: time.Unix(int64(i), 0), Etcd: api.EtcdReport{HasLeader: hasLeader}}}
		p.RecordReports(reports)
		want := time.Unix(int64(min(i, 1)), 0)
		if got := reports["n2"].Etcd.LedAt; !got.Equal(want) || !p.LastReport("n2").Etcd.LedAt.Equal(want) {
			t.Errorf("after answer %d it had a leader at %s, want %s", i, got, want)
		}
	}
}

func TestClockOffset(t *testing.T) {
	at := func(s int) time.Time { return time.Unix(int64(s), 0) }
	for _, c := range []struct {
		name   string
		remote int
		want   time.Duration
	}{{"the same, as far as can be seen", 11, 0}, {"ahead", 15, 3 * time.Second}, {"behind", 4, -6 * time.Second}} {
		if got := clockOffset(at(10), at(c.remote), at(12)); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}
