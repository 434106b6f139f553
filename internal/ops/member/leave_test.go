package member

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

// fakePeer starts a member that serves eviction requests.
func fakePeer(t *testing.T, name string, respond func(EvictRequest) error) cluster.Member {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+PathLeave, func(w http.ResponseWriter, r *http.Request) {
		var req EvictRequest
		if err := api.Read(w, r, &req); err != nil {
			t.Error(err)
		}
		api.Reply(w, struct{}{}, respond(req))
	})
	srv := httptest.NewTLSServer(mux)
	t.Cleanup(srv.Close)
	at := netip.MustParseAddrPort(srv.Listener.Addr().String())
	m := cluster.Member{Name: name, Addr: at.Addr()}
	m.Ports.API = at.Port()
	return m
}

func TestRequestEviction(t *testing.T) {
	n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	trusted := httptest.NewTLSServer(nil) // its client trusts all such servers
	defer trusted.Close()
	n.Peers.Client = trusted.Client()
	ms := New(n, Deps{})
	var requests, fail atomic.Int32 // the first fail requests return an error
	respond := func(req EvictRequest) error {
		if req.MemberID != 7 || req.By != "root@n1" || req.Why != "it has left" {
			t.Errorf("%+v leaves", req)
		}
		if requests.Add(1) <= fail.Load() {
			return fmt.Errorf("not now")
		}
		return nil
	}
	dead := cluster.Member{Name: "dead", Addr: netip.MustParseAddr("127.0.0.1")}
	dead.Ports.API = 1 // a closed port
	peers := []cluster.Member{dead, fakePeer(t, "a", respond), fakePeer(t, "b", respond)}
	never, always := func() bool { return false }, func() bool { return true }
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	for _, tc := range []struct {
		name     string
		ctx      context.Context
		peers    []cluster.Member
		fail     int32
		removed  func() bool
		requests int32
		want     string // "" means success
	}{
		{"the first that answers", t.Context(), peers, 0, never, 1, ""},
		{"the next one", t.Context(), peers, 1, never, 2, ""},
		{"again", t.Context(), peers, 3, never, 4, ""},
		{"removed, but its entry may be there", t.Context(), peers, 3, always, 4, ""},
		{"removed, and nobody answers", t.Context(), peers[:1], 0, always, 0, ""},
		{"removed, and no time left", canceled, peers, 0, always, 0, ""},
		{"no time left", canceled, peers, 0, never, 0, "no other member removed this node: dead: "},
	} {
		t.Run(tc.name, func(t *testing.T) {
			requests.Store(0)
			fail.Store(tc.fail)
			err := ms.requestEviction(tc.ctx, tc.peers, EvictRequest{MemberID: 7, By: "root@n1", Why: "it has left"}, tc.removed)
			if tc.want == "" && err != nil ||
				tc.want != "" && (!errors.Is(err, cluster.ErrUnavailable) || !strings.Contains(err.Error(), tc.want)) {
				t.Errorf("error %v, want %q", err, tc.want)
			}
			if got := requests.Load(); got != tc.requests {
				t.Errorf("%d questions, want %d", got, tc.requests)
			}
		})
	}
	n.Peers.Client.CloseIdleConnections()
}
func TestRankPeers(t *testing.T) {
	var members []cluster.Member
	for _, name := range []string{"dead", "learner", "self", "voter", "leader", "joining"} {
		members = append(members, cluster.Member{Name: name})
	}
	var got []string
	for _, m := range rankPeers("self", members, []api.MemberStatus{
		{Name: "self", Etcd: api.EtcdVoter, Reachable: true},
		{Name: "dead", Etcd: api.EtcdVoter, EtcdLeader: true},
		{Name: "learner", Etcd: api.EtcdLearner, Reachable: true},
		{Name: "voter", Etcd: api.EtcdVoter, Reachable: true},
		{Name: "leader", Etcd: api.EtcdVoter, EtcdLeader: true, Reachable: true},
	}) {
		got = append(got, m.Name)
	}
	if diff := cmp.Diff([]string{"leader", "voter", "learner", "dead", "joining"}, got); diff != "" {
		t.Errorf("in this order (-want +got):\n%s", diff)
	}
}
