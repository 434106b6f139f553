package daemon

import (
	"encoding/json"
	"net/http"
	"time"

	"pgha/api"
)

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
	req.Detach, req.Attach = r.URL.Query().Get("detach") == "1", r.URL.Query().Get("attach")
	d.runner.Serve(r.Context(), spec, req, lineWriter(w))
}

// lineWriter returns a function that sends one line of an operation to the client.
func lineWriter(w http.ResponseWriter) func(api.OperationLine) {
	control := http.NewResponseController(w)
	// An operation may outlast the server's read timeout.
	_ = control.SetReadDeadline(time.Time{})
	w.Header().Set("Content-Type", "application/x-ndjson")
	enc := json.NewEncoder(w)
	return func(l api.OperationLine) {
		_ = enc.Encode(l) // if the client is gone, the log still has it
		_ = control.Flush()
	}
}

func (d *Daemon) listOperationsHandler(w http.ResponseWriter, r *http.Request) {
	if err := d.RequireDataNode("cannot read the records of operations"); err != nil {
		api.Reply(w, nil, err)
		return
	}
	api.Reply(w, d.runner.List(r.Context()), nil)
}

func (d *Daemon) followHandler(w http.ResponseWriter, r *http.Request) {
	d.runner.Follow(r.Context(), r.PathValue("id"), lineWriter(w))
}

// cancelHandler cancels an operation on any node by the ID of its record.
func (d *Daemon) cancelHandler(w http.ResponseWriter, r *http.Request) {
	actor := api.Clip(r.URL.Query().Get("actor")) + "@" + d.Config.Name
	api.Reply(w, struct{}{}, d.runner.Cancel(r.Context(), r.PathValue("id"), actor))
}

// interruptHandler cancels an operation by the ID of its request.
func (d *Daemon) interruptHandler(w http.ResponseWriter, r *http.Request) {
	api.Reply(w, struct{}{}, d.runner.Interrupt(r.PathValue("id")))
}

func (d *Daemon) unwatchedHandler(w http.ResponseWriter, r *http.Request) {
	api.Reply(w, struct{}{}, d.runner.MarkUnwatched(r.PathValue("id")))
}
