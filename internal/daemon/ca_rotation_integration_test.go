//go:build integration || full

package daemon

import (
	"context"
	"encoding/json"
	"net/netip"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/model/cluster"
	"pgha/internal/node/install"
	"pgha/internal/node/selffence"
	"pgha/internal/ops"
	"pgha/tests/kit/freeport"
	"pgha/tests/kit/wait"
)

// TestCARotationSteps runs the steps against etcd, with a member that is down and a member of a past generation.
func TestCARotationSteps(t *testing.T) {
	n, srv := newSingleNode(t)
	store := mustStore(t, n)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	o := ops.NewRun("rotate-ca", "root@n1", discardLog(), func(api.OperationLine) {})
	down := install.SelfMember(n.Config, n.State)
	down.Name, down.Addr = "n2", netip.MustParseAddr("127.0.0.2")
	must(store.PutMember(t.Context(), down))
	var currentStep int64
	confirm := func(names ...string) {
		t.Helper()
		for _, name := range names {
			must(store.PutRotationProgress(t.Context(), name, cluster.RotationProgress{CA: currentStep}))
		}
	}
	step := func(req api.RotateCARequest, phase cluster.CAPhase, signed bool) {
		t.Helper()
		s, err := n.secrets.AdvanceRotation(t.Context(), o, req)
		must(err)
		if s.Phase != phase || s.Signed != signed {
			t.Fatalf("after %+v: phase %s, signed %v, want %s, %v", req, s.Phase, s.Signed, phase, signed)
		}
		currentStep = s.Step
	}
	expectRefusal := func(req api.RotateCARequest, wantErr string) {
		t.Helper()
		if s, err := n.secrets.AdvanceRotation(t.Context(), o, req); err == nil || !strings.Contains(err.Error(), wantErr) {
			t.Fatalf("%+v: %+v, %v; want a refusal with %q", req, s, err, wantErr)
		}
	}
	back := api.RotateCARequest{Step: api.RotateCABack}
	step(api.RotateCARequest{Step: api.RotateCAStart}, cluster.CATrust, false)
	confirm("n1", "n2")
	step(api.RotateCARequest{Step: api.RotateCASign}, cluster.CASign, true)
	confirm("n1", "n2")
	step(back, cluster.CATrust, true)
	confirm("n1") // n2 still has certificates from the new CA
	step(back, cluster.CATrust, true)
	confirm("n2")

	g, err := json.Marshal(selffence.Generation{Number: 2, By: "n1",
		Former: []cluster.Member{down, {Name: "n9", Addr: netip.MustParseAddr("127.0.0.9")}}})
	must(err)
	_, err = srv.Client().Put(t.Context(), store.Prefix()+selffence.KeyGeneration, string(g))
	must(err)
	expectRefusal(back, "n9 (127.0.0.9), of a replaced generation")
	step(api.RotateCARequest{Step: api.RotateCASign}, cluster.CASign, true)
	confirm("n1", "n2")
	expectRefusal(api.RotateCARequest{Step: api.RotateCAFinish}, "pgha rotate ca --finish --former-destroyed")
	step(api.RotateCARequest{Step: api.RotateCAFinish, FormerDestroyed: true}, cluster.CADone, false)
}

// newSingleNode returns a bootstrapped node whose etcd runs in the node's own data directory.
func newSingleNode(t *testing.T) (*Daemon, *embedded.Server) {
	t.Helper()
	wait.NoLeaks(t)
	n := openTestDaemon(t)
	n.Config.Address, n.Config.Ports = netip.MustParseAddr("127.0.0.1"), cluster.DefaultPorts()
	for _, port := range []*uint16{&n.Config.Ports.EtcdPeer, &n.Config.Ports.EtcdClient} {
		*port = freeport.Next(t)
	}
	n.State.InitialCluster[n.Config.Name] = cluster.Member{Addr: n.Config.Address, Ports: n.Config.Ports}.PeerURL()
	srv := startSingleEtcd(t, n)
	if err := n.etcd.Bootstrap(t.Context()); err != nil {
		t.Fatal(err)
	}
	return n, srv
}

func startSingleEtcd(t *testing.T, n *Daemon) *embedded.Server {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	srv, err := embedded.Start(ctx, n.etcd.ServerConfig(make(chan error, 1)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(srv.Stop)
	if err := srv.WaitReady(ctx); err != nil {
		t.Fatal(err)
	}
	n.etcd.Publish(srv)
	return srv
}
