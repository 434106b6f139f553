package telemetry

import (
	"context"
	"net/http"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node/health"
)

// healthCacheTTL bounds the work that anonymous probes can cause.
const healthCacheTTL = time.Second

type healthCache struct {
	mu      sync.Mutex
	healthy bool
	at      time.Time
}

// ClusterStatus asks every member for its report. A node that is out of service gives only the cause and the next steps.
func (t *Telemetry) ClusterStatus(ctx context.Context) api.Status {
	if s := t.parts.SelfFence.OutOfService(); s != nil {
		return health.AddNextSteps(ctx, t.n, *s)
	}
	return health.Status(ctx, t.n)
}

// RecentStatus evaluates the reports that the members exchange anyway. It returns false while this node is out of service.
func (t *Telemetry) RecentStatus(ctx context.Context) (api.Status, bool) {
	if !t.parts.SelfFence.CanServe() {
		return api.Status{}, false
	}
	self := t.cachedReport(ctx).Report
	reports := t.n.Peers.RecentReports()
	reports[t.n.Config.Name] = self
	return health.Evaluate(ctx, t.n, t.n.World(), reports).WithFindings(), true
}

func (t *Telemetry) isHealthy(ctx context.Context) bool {
	c := &t.healthCache
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.at) > healthCacheTTL {
		s, ok := t.RecentStatus(context.WithoutCancel(ctx)) // shared with other callers
		c.healthy, c.at = ok && s.Health == api.Healthy, time.Now()
	}
	return c.healthy
}

// healthyHandler serves anonymous monitors, so it reveals only whether the cluster is healthy.
func (t *Telemetry) healthyHandler(w http.ResponseWriter, r *http.Request) {
	if !t.isHealthy(r.Context()) {
		api.Reply(w, nil, cluster.Errorf(cluster.CodeUnavailable, "the cluster is not healthy: see pgha status"))
		return
	}
	api.Reply(w, map[string]bool{"healthy": true}, nil)
}
