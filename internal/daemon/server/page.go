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
	// sessionAddrTTL is how long an address is remembered after its last request with a session.
	sessionAddrTTL  = 10 * time.Minute
	maxSessionAddrs = 256
)

// sessionAddrs holds the addresses of logged-in browsers. Their connections do not compete with anonymous ones.
type sessionAddrs struct {
	mu       sync.Mutex
	lastSeen map[netip.Addr]time.Time
}

func (s *sessionAddrs) add(a netip.Addr, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lastSeen == nil {
		s.lastSeen = map[netip.Addr]time.Time{}
	}
	if _, known := s.lastSeen[a]; !known && len(s.lastSeen) >= maxSessionAddrs {
		maps.DeleteFunc(s.lastSeen, func(_ netip.Addr, at time.Time) bool { return now.Sub(at) > sessionAddrTTL })
		if len(s.lastSeen) >= maxSessionAddrs {
			return // the address stays anonymous
		}
	}
	s.lastSeen[a] = now
}

func (s *sessionAddrs) contains(a netip.Addr, now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.lastSeen[a]
	return ok && now.Sub(at) <= sessionAddrTTL
}

func (s *Server) classifySource(a netip.Addr) sourceClass {
	switch {
	case slices.ContainsFunc(s.n.World().Members, func(m cluster.Member) bool { return m.Addr == a }):
		return classMember
	case s.sessionAddrs.contains(a, time.Now()):
		return classSession
	}
	return classAnonymous
}

// servePage passes a request to the web page, which does its own authentication. An anonymous connection is closed after the
// response, because few are allowed.
func (s *Server) servePage(w http.ResponseWriter, r *http.Request) {
	if s.Page == nil {
		http.NotFound(w, r)
		return
	}
	if c, err := r.Cookie(api.SessionCookie); err == nil {
		_, err = s.VerifySession(c.Value)
		if err == nil {
			s.sessionAddrs.add(remoteAddr(r), time.Now())
			s.Page.ServeHTTP(w, r)
			return
		}
	}
	closeIfAnonymous(s.Page.ServeHTTP).ServeHTTP(w, r)
}
