package web

import (
	"errors"
	"net/http"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

const (
	// liveEvery is how often an open page looks again, in seconds.
	liveEvery = 2
	// passLife is for how long an open page may ask the other members.
	passLife = sessionLife
)

// overview shows the first page.
func (s *Server) overview(w http.ResponseWriter, r *http.Request, v visitor) {
	l, err := s.watch.look(r.Context())
	if err != nil {
		s.unwell(w, r, v, err)
		return
	}
	body := viewOf(l.status, l.events, s.watch.measured(r.Context()), time.Now())
	body.Examines = s.examiner.look != nil
	p := s.pageFor(v, l.status)
	p.Title, p.Live, p.Body = body.Headline+" · "+l.status.Cluster, liveEvery, body
	if v.session == "" { // another member's page shows this
		p.Base = "https://" + r.Host
	}
	s.show(w, http.StatusOK, "overview", p)
}

// pageFor fills in what a page needs to know of the visitor and the cluster.
func (s *Server) pageFor(v visitor, st api.Status) page {
	p := page{Health: class(st.Health), User: v.Name}
	for _, m := range st.Members {
		switch {
		case m.Name == st.SeenBy || m.API == "":
		case m.Role == cluster.RoleWitness: // it cannot open what the data nodes have signed
			p.Witnesses = append(p.Witnesses, link{m.Name, "https://" + m.API})
		default:
			p.Members = append(p.Members, link{m.Name, "https://" + m.API})
		}
	}
	if v.session != "" {
		p.Token = v.token()
		p.Pass, _ = s.access.SignSession(api.Caller{Name: v.Name}, passLife) // without it the others are linked only
	}
	return p
}

// unwell says that the daemon has not told its status.
func (s *Server) unwell(w http.ResponseWriter, r *http.Request, v visitor, err error) {
	if r.Context().Err() != nil {
		return // the browser has gone
	}
	s.log.Warn("cannot read the status for the page", "err", err)
	p := s.pageFor(v, s.watch.known())
	text := "This node cannot tell the cluster's status now. Ask another one, or see why: pgha logs."
	var refusal *cluster.Error
	if errors.As(err, &refusal) {
		text = sentence(refusal.Message)
	}
	p.Title, p.Health, p.Live, p.Body = "Cannot tell", "unknown", liveEvery, text
	s.show(w, http.StatusServiceUnavailable, "message", p)
}

// known is the last status that was read; empty before the first.
func (w *watcher) known() api.Status {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.good
}
