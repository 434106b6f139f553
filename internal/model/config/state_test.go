package config

import (
	"errors"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/model/cluster"
)

func TestStateRoundTrip(t *testing.T) {
	p := tempPaths(t)
	if _, err := LoadState(p); !errors.Is(err, ErrNoNode) {
		t.Errorf("without a file: %v", err)
	}
	want := State{
		ClusterID: "c", ClusterName: "shop", Node: "n1", Role: cluster.RoleData,
		Phase: PhaseReady, CreatedAt: time.Now().UTC().Truncate(time.Second),
		IsBootstrapNode: true, Bootstrapped: true, Adopted: "/data", SystemID: "7", TokenID: "t",
		InitialCluster: map[string]string{"n1": "https://10.0.0.1:2380"},
		Settings:       &testSettings, SANs: []string{"db"},
	}
	if err := want.Save(p); err != nil {
		t.Fatal(err)
	}
	got, err := LoadState(p)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got, cmpAddrs); diff != "" {
		t.Errorf("read back (-want +got):\n%s", diff)
	}
}
