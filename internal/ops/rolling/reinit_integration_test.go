//go:build integration || full

package rolling

import (
	"context"
	"crypto/tls"
	"net/http"
	"net/netip"
	"os"
	"testing"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/founder"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/testetcd"
	"pgha/tests/kit/wait"
)

// A failover can happen while reinit verifies the primary.
func TestReinitCopiesOnlyCheckedPrimary(t *testing.T) {
	var status api.Status
	for _, m := range healthyMembers() {
		status.Members = append(status.Members, m.MemberStatus)
	}
	n := founder.New(t, node.Deps{Status: func(context.Context) api.Status { return status }})
	n.Paths.Run, n.Config.Ports.Postgres = t.TempDir(), 5432
	must.Succeed(t, os.Symlink(pgserver.Start(t).Dir, n.Paths.PostgresSocket()))
	c := testetcd.New(t)
	n.SetEtcd(c, n.NewStore(c))
	testetcd.Put(t, c, patroni.Prefix(n.Config.Cluster)+patroni.KeyLeader, "n1")
	testetcd.Put(t, c, n.GateKey(), gate.Record{Owner: "n1", PromiseMS: 1, State: gate.Open}.Encode())

	// One server answers for each Patroni and for the daemon of n2.
	const asked = "n2 was asked to move its data"
	mux := http.NewServeMux()
	mux.HandleFunc("/", func(w http.ResponseWriter, _ *http.Request) { api.Reply(w, node.None{}, nil) })
	mux.HandleFunc(node.PathTask+SetAsideTask.Name, func(w http.ResponseWriter, _ *http.Request) {
		api.Reply(w, nil, cluster.Errorf(cluster.CodeConflict, asked))
	})
	l, err := tls.Listen("tcp", "127.0.0.1:0", n.Certs.ServerConfig(tls.NoClientCert))
	must.Succeed(t, err)
	wait.Run(t, func(ctx context.Context) error { return api.Serve(ctx, l, mux, n.Log) })
	addr := netip.MustParseAddrPort(l.Addr().String())
	for _, name := range []string{"n1", "n2"} {
		n.Admit(cluster.Member{Name: name, Addr: addr.Addr(), Ports: cluster.Ports{API: addr.Port(), Patroni: addr.Port()}})
	}

	for checked, want := range map[string]string{"n1": asked, "n3": "n3 is not the primary any more"} {
		run := ops.NewRun("reinit", "root@n1", n.Log, func(api.OperationLine) {})
		_, err := copyPrimary(t.Context(), n, run, checked, api.ReinitRequest{Node: "n2"})
		checkRefusal(t, err, want)
	}
}
