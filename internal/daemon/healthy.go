package daemon

import (
	"context"
	"net/http"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// healthCacheTTL bounds the work that anonymous probes can cause.
const healthCacheTTL = time.Second

type healthCache struct {
	mu      sync.Mutex
	healthy bool
	at      time.Time
}

// recentStatus evaluates the reports that the members exchange anyway. It returns false while this node is out of service.
func (n *Daemon) recentStatus(ctx context.Context) (api.Status, bool) {
	if !n.selfFence.CanServe() {
		return api.Status{}, false
	}
	self := n.cachedReport(ctx).Report
	reports := n.Peers.RecentReports()
	reports[n.Config.Name] = self
	return n.EvaluateStatus(ctx, n.World(), reports), true
}

func (n *Daemon) isHealthy(ctx context.Context) bool {
	c := &n.healthCache
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) > healthCacheTTL {
		s, ok := n.recentStatus(context.WithoutCancel(ctx)) // shared with other callers
		c.healthy, c.at = ok && s.Health == api.Healthy, time.Now()
	}
	return c.healthy
}

// healthyHandler serves anonymous monitors, so it reveals only whether the cluster is healthy.
func (n *Daemon) healthyHandler(w http.ResponseWriter, r *http.Request) {
	if !n.isHealthy(r.Context()) {
		api.Reply(w, nil, cluster.Errorf(cluster.CodeUnavailable, "the cluster is not healthy: see pgha status"))
		return
	}
	api.Reply(w, map[string]bool{"healthy": true}, nil)
}
