package switchover

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"pgha/cluster"
	"pgha/config"
	"pgha/node"
)

// powerless is a host that has lost its power: it answers nothing, and closes nothing.
type powerless struct{}

func (powerless) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

// Who asks for a hold has the cluster's lock, and may keep the replicas from taking over, and
// so must not wait for a primary that was lost just then.
func TestHoldOfLostHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := node.New(config.Paths{}, config.File{Name: "n2"}, config.State{}, slog.New(slog.DiscardHandler), node.Host{})
		n.Peers.Client = &http.Client{Transport: powerless{}}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		began := time.Now()
		_, err := HoldTask.On(ctx, n, cluster.Member{Name: "n1", Addr: netip.MustParseAddr("192.0.2.1")}, HoldRequest{})
		if took := time.Since(began); err == nil || took > time.Minute {
			t.Errorf("it ended after %s with %v", took, err)
		}
	})
}
