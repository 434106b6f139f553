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
func (d *Daemon) operations() []ops.Spec {
	return slices.Concat(database.Operations, reindex.Operations, switchover.Operations, restart.Operations, rolling.Operations,
		d.firewall.Operations(), d.members.Operations(), d.settings.Operations(), d.secrets.Operations(), sessions.Operations,
		d.notifier.Operations(), drill.Operations, dbimport.Operations(d.programs.DatabaseCommand),
		d.upgrades.Operations(), d.updates.Operations(), d.recovery.Operations(), d.backups.Operations(),
		d.restores.Operations(), d.restores.TableOperations(), d.majorUpgrades.Operations())
}

// operationHandler runs an operation and streams its steps as JSON lines.
func (d *Daemon) operationHandler(w http.ResponseWriter, r *http.Request) {
	var req api.OperationRequest
	spec, findErr := d.runner.Find(r.PathValue("kind"))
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
	d.runner.Do(r.Context(), spec, req, out)
}

// interruptHandler cancels an operation at the operator's request.
func (d *Daemon) interruptHandler(w http.ResponseWriter, r *http.Request) {
	api.Reply(w, struct{}{}, d.runner.Interrupt(r.PathValue("id")))
}

// failoverPlanHandler serves the plan of a failover without running it.
func (d *Daemon) failoverPlanHandler(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), 30*time.Second)
	defer cancel()
	var req api.FailoverRequest
	if err := api.Read(w, r, &req); err != nil {
		api.Reply(w, nil, err)
		return
	}
	p, err := switchover.PlanFailover(ctx, d.Node, req)
	api.Reply(w, p, err)
}

// packagesHandler serves the package report to the CLI.
func (d *Daemon) packagesHandler(w http.ResponseWriter, r *http.Request) {
	if err := d.RequireDataNode("has none of these packages"); err != nil {
		api.Reply(w, nil, err)
		return
	}
	p, err := rolling.Packages(r.Context(), d.Node)
	api.Reply(w, p, err)
}
