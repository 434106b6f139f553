package telemetry

import (
	"net/http"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares the endpoints and the sampling.
func (t *Telemetry) Feature() ops.Feature {
	status := func(w http.ResponseWriter, r *http.Request) {
		api.Reply(w, t.n.Status(r.Context()).WithFindings(), nil)
	}
	report := func(w http.ResponseWriter, r *http.Request) { api.Reply(w, t.BuildReport(r.Context()), nil) }
	return ops.Feature{
		Endpoints: []node.Endpoint{
			node.Anyone.Allow("GET "+api.PathHealthy, t.healthyHandler),
			node.Members.Allow("GET "+api.PathNode, t.nodeHandler),
			node.Operator.Allow("GET "+api.PathNode, report),
			node.Readers.Allow("GET /v1/status", status),
			node.Operator.Allow("GET /v1/status", status),
			node.Scrapers.Allow("GET "+api.PathMetrics, t.metricsHandler),
			node.Operator.Allow("GET "+api.PathMetrics, t.metricsHandler),
			node.Readers.Allow("GET "+api.PathHistory, t.historyHandler),
			node.Operator.Allow("GET "+api.PathHistory, t.historyHandler),
		},
		Jobs: []schedule.Job{t.historyJob(), t.watchJob()}, DataJobs: []schedule.Job{t.workJob()},
	}
}
