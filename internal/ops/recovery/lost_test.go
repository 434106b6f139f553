package recovery

import (
	"context"
	"errors"
	"net"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
)

func TestInterruptedProbeFindsNobodyLost(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := CheckLost(ctx, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("before a disaster recovery: %v", err)
	}
	if err := newRepositoryRig(t).checkStillLost(ctx, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("after a replay: %v", err)
	}
}

func TestCheckLost(t *testing.T) {
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	addr := l.Addr().(*net.TCPAddr).AddrPort()
	up, down := cluster.Ports{API: addr.Port()}, cluster.Ports{} // port 0 refuses connections
	for _, c := range []struct {
		data, witness cluster.Ports
		want          string
	}{
		{up, up, "the cluster is not lost"},
		{down, up, "Stop pgha on the witness"},
		{down, down, ""},
	} {
		warnings, err := CheckLost(t.Context(), []cluster.Member{
			{Name: "n1", Role: cluster.RoleData, Addr: addr.Addr(), Ports: c.data},
			{Name: "witness", Role: cluster.RoleWitness, Addr: addr.Addr(), Ports: c.witness},
		})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %q", err, c.want)
		}
		if strings.Contains(strings.Join(warnings, ""), "witness") {
			t.Errorf("the operator is advised to start the witness: %q", warnings)
		}
	}
}
