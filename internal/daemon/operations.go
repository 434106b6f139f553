package daemon

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/ops"
	"pgha/internal/ops/database"
	"pgha/internal/ops/dbimport"
	"pgha/internal/ops/drill"
	"pgha/internal/ops/reindex"
	"pgha/internal/ops/restart"
	"pgha/internal/ops/rolling"
	"pgha/internal/ops/sessions"
	"pgha/internal/ops/switchover"
)

// operations returns all operations that an operator can request.
func (n *Daemon) operations() []ops.Spec {
	return slices.Concat(database.Operations, reindex.Operations, switchover.Operations, restart.Operations, rolling.Operations,
		n.firewall.Operations(), n.members.Operations(), n.settings.Operations(), n.secrets.Operations(), sessions.Operations,
		n.notifier.Operations(), drill.Operations, dbimport.Operations(n.programs.DatabaseCommand),
		n.upgrades.Operations(), n.updates.Operations(), n.recovery.Operations(), n.backups.Operations(),
		n.restores.Operations(), n.restores.TableOperations(), n.majorUpgrades.Operations())
}

// operationHandler runs an operation and streams its steps as JSON lines.
func (n *Daemon) operationHandler(w http.ResponseWriter, r *http.Request) {
	var req api.OperationRequest
	spec, findErr := n.runner.Find(r.PathValue("kind"))
	err := api.Read(w, r, &req)
	if err == nil {
		err = findErr
	}
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	control := http.NewResponseController(w)
	// An operation may outlast the server's read timeout.
	_ = control.SetReadDeadline(time.Time{})
	w.Header().Set("Content-Type", "application/x-ndjson")
	var mu sync.Mutex
	enc := json.NewEncoder(w)
	out := func(l api.OperationLine) {
		mu.Lock()
		defer mu.Unlock()
		_ = enc.Encode(l) // if the client is gone, the log still has it
		_ = control.Flush()
	}
	n.runner.Do(r.Context(), spec, req, out)
}

// interruptHandler cancels an operation at the operator's request.
func (n *Daemon) interruptHandler(w http.ResponseWriter, r *http.Request) {
	api.Reply(w, struct{}{}, n.runner.Interrupt(r.PathValue("id")))
}

// failoverPlanHandler serves the plan of a failover without running it.
func (n *Daemon) failoverPlanHandler(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), 30*time.Second)
	defer cancel()
	var req api.FailoverRequest
	if err := api.Read(w, r, &req); err != nil {
		api.Reply(w, nil, err)
		return
	}
	p, err := switchover.PlanFailover(ctx, n.Node, req)
	api.Reply(w, p, err)
}

// packagesHandler serves the package report to the CLI.
func (n *Daemon) packagesHandler(w http.ResponseWriter, r *http.Request) {
	if err := n.RequireDataNode("has none of these packages"); err != nil {
		api.Reply(w, nil, err)
		return
	}
	p, err := rolling.Packages(r.Context(), n.Node)
	api.Reply(w, p, err)
}
