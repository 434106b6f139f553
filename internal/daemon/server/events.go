package server

import (
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/node"
)

// serveEvents streams the stored events as JSON lines and, with follow, new events until the client disconnects.
func (s *Server) serveEvents(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	limit, err := strconv.ParseInt(q.Get("limit"), 10, 64)
	if err != nil || limit <= 0 {
		limit = node.MaxStoredEvents
	}
	since, _ := time.Parse(time.RFC3339Nano, q.Get("since")) // no time: from the beginning
	backlog, rev, err := s.n.Events(r.Context(), since, limit)
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // outlasts the server's read timeout
	w.Header().Set("Content-Type", "application/x-ndjson")
	enc := json.NewEncoder(w)
	send := func(events []api.Event) {
		for _, e := range events {
			_ = enc.Encode(e) // a disconnect cancels the context
		}
		_ = control.Flush()
	}
	send(backlog)
	for ctx := r.Context(); q.Get("follow") != "" && ctx.Err() == nil; {
		delay := 500 * time.Millisecond
		if rev, err = s.n.WatchEvents(ctx, rev, send); err != nil {
			delay = time.Second
		}
		poll.Sleep(ctx, delay)
	}
}
