package server

import (
	"encoding/json"
	"net/http"
	"strconv"
	"time"

	"pgha/api"
	"pgha/internal/node"
)

// serveEvents streams events, one a line: those of the past, and with follow
// those to come until the client goes away.
func (s *Server) serveEvents(w http.ResponseWriter, r *http.Request) {
	q := r.URL.Query()
	limit, err := strconv.ParseInt(q.Get("limit"), 10, 64)
	if err != nil || limit <= 0 {
		limit = node.MaxStoredEvents
	}
	since, _ := time.Parse(time.RFC3339Nano, q.Get("since")) // no time: from the beginning
	past, rev, err := s.n.Events(r.Context(), since, limit)
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // it lasts longer than a request may take to arrive
	w.Header().Set("Content-Type", "application/x-ndjson")
	lines := json.NewEncoder(w)
	send := func(events []api.Event) {
		for _, e := range events {
			_ = lines.Encode(e) // when the client has gone, the context ends
		}
		_ = control.Flush()
	}
	send(past)
	for ctx := r.Context(); q.Get("follow") != "" && ctx.Err() == nil; {
		pause := 500 * time.Millisecond
		if rev, err = s.n.WatchEvents(ctx, rev, send); err != nil {
			pause = time.Second
		}
		node.Sleep(ctx, pause)
	}
}
