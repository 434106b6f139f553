//go:build integration || full

package haproxy

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestLeavePoolOnlyWhilePeerIsUp(t *testing.T) {
	t.Parallel()
	p, _, _, _ := startProxyWithPair(t)
	peer := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer peer.Close()
	p.conf.HostEvents, p.conf.Servers[1].Health = true, netip.MustParseAddrPort(peer.Listener.Addr().String()).Port()
	p.reload(t)
	await := func(status int, reader string) {
		t.Helper()
		wait.ForSuccess(t, fmt.Sprintf("/lb %d and reads on %s", status, reader), func(context.Context) error {
			lb, ro, node := p.health(t, "/lb"), p.health(t, "/lb/ro"), openSession(t, p.conf.Ports.ReadOnly).node
			if lb != status || ro != status || node != reader {
				return fmt.Errorf("/lb %d, /lb/ro %d, reads on %s", lb, ro, node)
			}
			return nil
		})
	}
	await(200, "n2")
	must.Succeed(t, p.runtime.LeavePool(t.Context(), true))
	must.Succeed(t, p.runtime.AvoidReplicas(t.Context(), map[string]bool{"n1": false, "n2": true}))
	await(503, "n1")
	p.reload(t)
	await(503, "n1")
	peer.Close()
	must.Succeed(t, p.runtime.AvoidReplicas(t.Context(), map[string]bool{"n2": false}))
	await(200, "n2")
}
