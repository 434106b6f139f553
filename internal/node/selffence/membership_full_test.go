//go:build full

package selffence

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net/http"
	"net/netip"
	"sync/atomic"
	"testing"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/tests/kit/wait"
)

func TestMembershipJobRetriesUntilRemoved(t *testing.T) {
	m := newInstalledMonitor(t)
	var requests atomic.Int32
	sock, err := tls.Listen("tcp", "127.0.0.1:0", m.n.Certs.ServerConfig(tls.RequireAndVerifyClientCert))
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+pathMembership, func(w http.ResponseWriter, r *http.Request) {
		var req membershipRequest
		err := api.Read(w, r, &req)
		switch requests.Add(1) {
		case 1:
			err = errors.New("no majority")
		case 2:
			api.Reply(w, membershipResponse{}, err) // a member
			return
		}
		api.Reply(w, membershipResponse{Removed: &cluster.FormerMember{Name: "n1", By: "root@n2", Why: "it was removed"}}, err)
	})
	wait.Run(t, func(ctx context.Context) error { return api.Serve(ctx, sock, mux, slog.New(slog.DiscardHandler)) })
	addr := netip.MustParseAddrPort(sock.Addr().String())
	peer := cluster.Member{Name: "n2", Addr: addr.Addr()}
	peer.Ports.API = addr.Port()
	m.n.SetWorld(node.World{Members: []cluster.Member{install.SelfMember(m.n.Config, m.n.State), peer}})
	m.recheckFor(forever)
	wait.Run(t, schedule.New(m.n.Log, m.MembershipJob()).Run)
	wait.Until(t, "the node believes it", func() bool { return m.Removal() != nil })
	if r := m.Removal(); requests.Load() != 3 || r.By != "root@n2" || r.Why != "it was removed" {
		t.Errorf("after %d questions: %+v", requests.Load(), r)
	}
	m.n.Peers.Client.CloseIdleConnections()
}
