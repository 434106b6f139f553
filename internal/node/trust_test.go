package node

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestStatedAddressNeedsOwnCertificate(t *testing.T) {
	const clusterID = "6ba7b810-9dad-11d1-80b4-00c04fd430c8"
	ca, err := pki.NewCA(clusterID, "shop", time.Now())
	must.Succeed(t, err)
	for id, want := range map[pki.Identity]bool{
		{ClusterID: clusterID, Node: "n2", Role: pki.RoleNode}:    true,
		{ClusterID: clusterID, Node: "n3", Role: pki.RoleNode}:    false,
		{ClusterID: clusterID, Node: "n2", Role: pki.RoleWitness}: false,
	} {
		peer := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			api.Reply(w, api.Report{At: time.Now()}, nil)
		}))
		addr := netip.MustParseAddrPort(peer.Listener.Addr().String())
		key, csr, err := pki.NewKeyAndCSR(id.Node)
		must.Succeed(t, err)
		signed, err := ca.Sign(csr, pki.LeafSpec{Identity: id, CommonName: id.Node, IPs: []netip.Addr{addr.Addr()}}, time.Now())
		must.Succeed(t, err)
		cert, err := tls.X509KeyPair(signed, key)
		must.Succeed(t, err)
		peer.TLS = &tls.Config{Certificates: []tls.Certificate{cert}}
		peer.StartTLS()
		t.Cleanup(peer.Close)

		n := newNode("n1")
		n.Peers.Client = peer.Client()
		members := []cluster.Member{{Name: "n2", Addr: addr.Addr(), Ports: cluster.Ports{API: addr.Port()}}}
		wait.Until(t, "the report", func() bool { return len(n.Peers.FetchReports(t.Context(), members)) == 1 })
		if _, believed := n.Peers.StatedAddresses()["n2"]; believed != want {
			t.Errorf("%+v answers for n2: believed is %t", id, believed)
		}
	}
}
