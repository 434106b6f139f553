package server

import (
	"context"
	"net/http"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

const bundleTimeout = 2 * time.Minute

// serveBundle sends this node's part of a support report, one request at a time.
func (s *Server) serveBundle(w http.ResponseWriter, r *http.Request) {
	if s.writeBundle == nil {
		api.Reply(w, nil, &cluster.Error{Code: cluster.CodeUnavailable, Message: "this pgha runs without reports"})
		return
	}
	if !s.bundleMu.TryLock() {
		api.Reply(w, nil, &cluster.Error{Code: cluster.CodeUnavailable,
			Message: s.n.Config.Name + " is busy with another report: try again"})
		return
	}
	defer s.bundleMu.Unlock()
	ctx, cancel := context.WithTimeout(r.Context(), bundleTimeout)
	defer cancel()
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // outlasts the server's read timeout
	_ = control.SetWriteDeadline(time.Now().Add(bundleTimeout))
	w.Header().Set("Content-Type", "application/gzip")
	if err := s.writeBundle(ctx, w); err != nil {
		s.n.Log.Warn("cannot make this node's part of a report", "err", err)
		api.Reply(w, nil, err) // after partial output, the client sees a corrupt archive
	}
}
