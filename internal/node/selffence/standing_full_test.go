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
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/tests/wait"
)

// A node in doubt asks until somebody can tell, and believes it.
func TestWatchStanding(t *testing.T) {
	n := opened(t)
	var asked atomic.Int32
	sock, err := tls.Listen("tcp", "127.0.0.1:0", n.Certs.ServerConfig(tls.RequireAndVerifyClientCert))
	if err != nil {
		t.Fatal(err)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST "+pathStanding, func(w http.ResponseWriter, r *http.Request) {
		var req question
		err := api.Read(w, r, &req)
		switch asked.Add(1) {
		case 1:
			err = errors.New("no majority")
		case 2:
			api.Reply(w, answer{}, err) // a member
			return
		}
		api.Reply(w, answer{Removed: &cluster.FormerMember{Name: "n1", By: "root@n2", Why: "it was removed"}}, err)
	})
	wait.Run(t, func(ctx context.Context) error { return api.Serve(ctx, sock, mux, slog.New(slog.DiscardHandler)) })
	at := netip.MustParseAddrPort(sock.Addr().String())
	peer := cluster.Member{Name: "n2", Addr: at.Addr()}
	peer.Ports.API = at.Port()
	n.SetWorld(node.World{Members: []cluster.Member{install.SelfMember(n.Config, n.State), peer}})
	n.doubtful(forEver)
	wait.Run(t, n.Watch)
	wait.Until(t, "the node believes it", func() bool { return n.Removal() != nil })
	if r := n.Removal(); asked.Load() != 3 || r.By != "root@n2" || r.Why != "it was removed" {
		t.Errorf("after %d questions: %+v", asked.Load(), r)
	}
	n.Peers.Client.CloseIdleConnections()
}
