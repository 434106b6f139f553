package daemon

import (
	"encoding/json"
	"net/http"
	"sync"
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
