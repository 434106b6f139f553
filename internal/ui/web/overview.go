package web

import (
	"errors"
	"net/http"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

const (
	refreshSeconds = 2
	// viewTokenTTL is how long an open page may query other members.
	viewTokenTTL = sessionTTL
)

func (s *Server) handleOverview(w http.ResponseWriter, r *http.Request, v visitor) {
	snap, err := s.cache.get(r.Context())
	if err != nil {
		s.renderUnavailable(w, r, v, err)
		return
	}
	body := buildOverview(snap.status, snap.events, s.cache.samples(r.Context()), time.Now())
	body.Examines = s.checks.check != nil
	p := s.newPage(v, snap.status)
	p.Title, p.Live, p.Body = body.Headline+" · "+snap.status.Cluster, refreshSeconds, body
	if v.session == "" { // embedded in another member's page
		p.Base = "https://" + r.Host
	}
	s.render(w, http.StatusOK, "overview", p)
}

// newPage returns a page with the visitor and cluster fields set.
func (s *Server) newPage(v visitor, st api.Status) page {
	p := page{Health: healthClass(st.Health), User: v.Name}
	for _, m := range st.Members {
		switch {
		case m.Name == st.SeenBy || m.API == "":
		case m.Role == cluster.RoleWitness: // cannot verify the data nodes' tokens
			p.Witnesses = append(p.Witnesses, link{m.Name, "https://" + m.API})
		default:
			p.Members = append(p.Members, link{m.Name, "https://" + m.API})
		}
	}
	if v.session != "" {
		p.Token = v.csrfToken()
		p.Pass, _ = s.access.SignSession(api.Caller{Name: v.Name}, viewTokenTTL) // on failure, other members are only linked
	}
	return p
}

// renderUnavailable serves the error page for a failed daemon request.
func (s *Server) renderUnavailable(w http.ResponseWriter, r *http.Request, v visitor, err error) {
	if r.Context().Err() != nil {
		return // the client disconnected
	}
	s.log.Warn("cannot read the status for the page", "err", err)
	p := s.newPage(v, s.cache.lastStatus())
	text := "This node cannot determine the cluster's status. Try another node, or find the cause: pgha logs."
	if refusal, ok := errors.AsType[*cluster.Error](err); ok {
		text = formatSentence(refusal.Message)
	}
	p.Title, p.Body = "Status unknown", text
	p.Health, p.Live = "unknown", refreshSeconds
	s.render(w, http.StatusServiceUnavailable, "message", p)
}

// lastStatus returns the last successfully read status, or the zero value.
func (c *statusCache) lastStatus() api.Status {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.lastGood
}
