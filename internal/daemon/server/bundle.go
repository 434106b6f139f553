package server

import (
	"context"
	"net/http"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// bundleTimeout bounds the making of a part of a report.
const bundleTimeout = 2 * time.Minute

// serveBundle sends this node's part of a report, one at a time.
func (s *Server) serveBundle(w http.ResponseWriter, r *http.Request) {
	if s.bundle == nil {
		api.Reply(w, nil, &cluster.Error{Code: cluster.CodeUnavailable, Message: "this pgha runs without reports"})
		return
	}
	if !s.bundling.TryLock() {
		api.Reply(w, nil, &cluster.Error{Code: cluster.CodeUnavailable, Message: s.n.Config.Name + " makes its part of another report just now: try again"})
		return
	}
	defer s.bundling.Unlock()
	ctx, cancel := context.WithTimeout(r.Context(), bundleTimeout)
	defer cancel()
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // it takes longer than a request may take to arrive
	_ = control.SetWriteDeadline(time.Now().Add(bundleTimeout))
	w.Header().Set("Content-Type", "application/gzip")
	if err := s.bundle(ctx, w); err != nil {
		s.n.Log.Warn("cannot make this node's part of a report", "err", err)
		api.Reply(w, nil, err) // if something was sent, the other side sees that it is torn
	}
}
