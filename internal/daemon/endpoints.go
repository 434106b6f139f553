package daemon

import (
	"net/http"
	"slices"

	"pgha/api"
	"pgha/internal/daemon/databases"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/node/warm"
	"pgha/internal/ops/database"
	"pgha/internal/ops/reindex"
	"pgha/internal/ops/sessions"
	"pgha/internal/ops/switchover"
)

// endpoints returns all endpoints of this node: for the network, and for root on the local socket.
func (n *Daemon) endpoints() []node.Endpoint {
	return slices.Concat(n.Server.Endpoints(), n.firewall.Endpoints(n.Node), n.members.Endpoints(), n.settings.Endpoints(),
		n.secrets.Endpoints(), n.upgrades.Endpoints(), n.selfFence.Endpoints(), n.recovery.Endpoints(), n.restores.Endpoints(),
		n.restores.RelayEndpoints(), n.backups.Endpoints(), []node.Endpoint{
			node.Members.Allow("GET "+api.PathNode, n.nodeHandler),
			node.Members.Allow("GET "+api.PathAlive, n.aliveHandler),
			node.Anyone.Allow("GET "+api.PathHealthy, n.healthyHandler),
			node.Readers.Allow("GET /v1/status", func(w http.ResponseWriter, r *http.Request) { api.Reply(w, n.Status(r.Context()), nil) }),
			node.Scrapers.Allow("GET "+api.PathMetrics, n.metricsHandler),
			node.Readers.Allow("GET "+api.PathHistory, n.historyHandler),
			node.Readers.Allow("GET "+pathDoctor, n.doctorHandler),
			examineTask.Endpoint(n.Node, node.Members),
			n.keeper.Endpoint(n.Node),
			switchover.CheckpointTask.Endpoint(n.Node, node.DataMembers),
			programs.SettingsStateTask.Endpoint(n.Node, node.DataMembers),
			programs.TrySettingsTask.Endpoint(n.Node, node.DataMembers),
			n.TaskEndpoint(),
			warm.Endpoint(n.Node),
			n.floating.Endpoint(),
			node.DataMembers.Allow("GET "+databases.PathFlushPosition, n.databases.ServeFlushPosition),

			node.Operator.Allow("GET /v1/status",
				func(w http.ResponseWriter, r *http.Request) { api.Reply(w, n.Status(r.Context()), nil) }),
			node.Operator.Allow("GET "+api.PathNode,
				func(w http.ResponseWriter, r *http.Request) { api.Reply(w, n.report(r.Context()), nil) }),
			node.Operator.Allow("GET "+api.PathHistory, n.historyHandler),
			node.Operator.Allow("POST /v1/failover", n.failoverPlanHandler),
			node.Operator.Allow("POST /v1/operations/{kind}", n.operationHandler),
			node.Operator.Allow("DELETE /v1/operations/{id}", n.interruptHandler),
			node.Operator.Allow("GET "+api.PathEtcd, n.etcdHandler),
			node.Operator.Allow("GET "+api.PathMetrics, n.metricsHandler),
			node.Operator.Allow("GET /v1/packages", n.packagesHandler),
			sessions.Endpoint(n.Node),
			node.Operator.Allow("GET /v1/databases", func(w http.ResponseWriter, r *http.Request) {
				out, err := database.Databases(r.Context(), n.Node)
				api.Reply(w, out, err)
			}),
			node.Operator.Allow("GET /v1/users", func(w http.ResponseWriter, r *http.Request) {
				out, err := database.Users(r.Context(), n.Node)
				api.Reply(w, out, err)
			}),
			node.Operator.Allow("GET /v1/collations", func(w http.ResponseWriter, r *http.Request) {
				out, err := reindex.List(r.Context(), n.Node)
				api.Reply(w, out, err)
			}),
			node.Operator.Allow("GET "+api.PathBackups, n.backupsHandler),
			node.Operator.Allow("GET "+api.PathNotify, n.notifier.ServeList),
			node.Operator.Allow("GET "+pathDoctor, n.doctorHandler),
			node.Operator.Allow("GET "+api.PathExaminations, n.examinationsHandler),
		})
}

// Endpoints returns the [http.ServeMux] patterns of the network API.
func Endpoints() []string {
	var out []string
	for _, e := range new(Daemon).endpoints() {
		if e.Access != node.Operator {
			out = append(out, e.Pattern)
		}
	}
	return out
}
