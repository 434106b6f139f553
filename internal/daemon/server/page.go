package server

import (
	"maps"
	"net/http"
	"net/netip"
	"slices"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

const (
	// guestStays is for how long an address counts as a guest's after the last sight
	// of a session.
	guestStays = 10 * time.Minute
	// guestsKnown is how many such addresses are remembered.
	guestsKnown = 256
)

// guests are the addresses of browsers that have logged in to the page. Their
// connections do not compete with strangers'.
type guests struct {
	mu   sync.Mutex
	seen map[netip.Addr]time.Time
}

func (g *guests) note(a netip.Addr, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.seen == nil {
		g.seen = map[netip.Addr]time.Time{}
	}
	if _, known := g.seen[a]; !known && len(g.seen) >= guestsKnown {
		maps.DeleteFunc(g.seen, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) > guestStays })
		if len(g.seen) >= guestsKnown {
			return // it goes on as a stranger
		}
	}
	g.seen[a] = now
}

func (g *guests) knows(a netip.Addr, now time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	at, ok := g.seen[a]
	return ok && now.Sub(at) <= guestStays
}

// whoConnects tells the listener how to count a source.
func (s *Server) whoConnects(a netip.Addr) standing {
	switch {
	case slices.ContainsFunc(s.n.World().Members, func(m cluster.Member) bool { return m.Addr == a }):
		return member
	case s.guests.knows(a, time.Now()):
		return guest
	}
	return stranger
}

// servePage hands a browser to the page, which looks itself who asks. A stranger's
// connection ends with the answer: the places for strangers are few.
func (s *Server) servePage(w http.ResponseWriter, r *http.Request) {
	if s.Page == nil {
		http.NotFound(w, r)
		return
	}
	if c, err := r.Cookie(api.SessionCookie); err == nil {
		_, err = s.OpenSession(c.Value)
		if err == nil {
			s.guests.note(remoteAddr(r), time.Now())
			s.Page.ServeHTTP(w, r)
			return
		}
	}
	once(s.Page.ServeHTTP).ServeHTTP(w, r)
}
