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
func (d *Daemon) endpoints() []node.Endpoint {
	return slices.Concat(d.Server.Endpoints(), d.firewall.Endpoints(d.Node), d.members.Endpoints(), d.settings.Endpoints(),
		d.secrets.Endpoints(), d.upgrades.Endpoints(), d.selfFence.Endpoints(), d.recovery.Endpoints(), d.restores.Endpoints(),
		d.restores.RelayEndpoints(), d.backups.Endpoints(), d.etcd.Feature().Endpoints, d.telemetry.Feature().Endpoints, []node.Endpoint{
			node.Readers.Allow("GET "+pathDoctor, d.doctorHandler),
			examineTask.Endpoint(d.Node, node.Members),
			d.keeper.Endpoint(d.Node),
			switchover.CheckpointTask.Endpoint(d.Node, node.DataMembers),
			programs.SettingsStateTask.Endpoint(d.Node, node.DataMembers),
			programs.TrySettingsTask.Endpoint(d.Node, node.DataMembers),
			d.TaskEndpoint(),
			warm.Endpoint(d.Node),
			d.floating.Endpoint(),
			node.DataMembers.Allow("GET "+databases.PathFlushPosition, d.databases.ServeFlushPosition),

			node.Operator.Allow("POST /v1/failover", d.failoverPlanHandler),
			node.Operator.Allow("POST /v1/operations/{kind}", d.operationHandler),
			node.Operator.Allow("DELETE /v1/operations/{id}", d.interruptHandler),
			node.Operator.Allow("GET /v1/packages", d.packagesHandler),
			sessions.Endpoint(d.Node),
			node.Operator.Allow("GET /v1/databases", func(w http.ResponseWriter, r *http.Request) {
				out, err := database.Databases(r.Context(), d.Node)
				api.Reply(w, out, err)
			}),
			node.Operator.Allow("GET /v1/users", func(w http.ResponseWriter, r *http.Request) {
				out, err := database.Users(r.Context(), d.Node)
				api.Reply(w, out, err)
			}),
			node.Operator.Allow("GET /v1/collations", func(w http.ResponseWriter, r *http.Request) {
				out, err := reindex.List(r.Context(), d.Node)
				api.Reply(w, out, err)
			}),
			node.Operator.Allow("GET "+api.PathBackups, d.backupsHandler),
			node.Operator.Allow("GET "+api.PathNotify, d.notifier.ServeList),
			node.Operator.Allow("GET "+pathDoctor, d.doctorHandler),
			node.Operator.Allow("GET "+api.PathExaminations, d.examinationsHandler),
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
