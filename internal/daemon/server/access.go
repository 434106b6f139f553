package server

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
)

// nonMemberWriteTimeout bounds building and sending a response to a non-member.
const nonMemberWriteTimeout = time.Minute

// withAccessControl wraps an endpoint's handler in the check for its access level.
func (s *Server) withAccessControl(e node.Endpoint) http.Handler {
	switch e.Access {
	case node.Browsers:
		return e.Handler
	case node.Anyone:
		return closeIfAnonymous(e.Handler)
	case node.Readers, node.Scrapers:
		return s.requireReader(e.Handler, e.Access == node.Scrapers)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.authorizeNode(r, e.Access); err != nil {
			s.recordRefusal(remoteAddr(r), err)
			api.Reply(w, nil, err)
			return
		}
		if err := s.n.CheckCallerGeneration(r); err != nil && e.Access != node.Nodes { // those endpoints tell the caller
			api.Reply(w, nil, err)
			return
		}
		e.Handler(w, r)
	})
}

// authorizeNode returns an error unless the client certificate grants the access level: any node, member or data member.
func (s *Server) authorizeNode(r *http.Request, access node.Access) error {
	id, err := s.n.Caller(r)
	if err != nil || access == node.Nodes {
		return err
	}
	if !s.isMember(id.Node) {
		return node.NotPeerError(fmt.Errorf("node %q is not a member of this cluster", id.Node))
	}
	if err := s.n.CheckNotReplaced(r, id.Node); err != nil || access == node.Members {
		return err
	}
	// Only the certificate proves the data role, because any voter could write the member list.
	if id.Role != pki.RoleNode || !slices.Contains(s.n.DataNodes(), id.Node) {
		return cluster.Errorf(cluster.CodeNoMember, "only a data node may make this request, and %s is not one", id.Node)
	}
	return nil
}

// requireReader admits members and authenticated users, and with allowScrapers also the scrape token.
func (s *Server) requireReader(h http.HandlerFunc, allowScrapers bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.authorizeNode(r, node.Members) == nil {
			h(w, r)
			return
		}
		setWriteDeadline(w)
		token, hasToken := bearerToken(r)
		if hasToken && allowScrapers {
			err := s.checkScrapeToken(remoteAddr(r), token)
			if err == nil {
				h(w, r)
				return
			}
			s.recordRefusal(remoteAddr(r), err)
			writeRefusal(w, err)
			return
		}
		_, err := s.Authenticate(r)
		if err == nil {
			h(w, r)
			return
		}
		if refusal := (*Refusal)(nil); errors.As(err, &refusal) && refusal.NoCredentials {
			s.recordRefusal(remoteAddr(r), err) // a wrong password is already recorded
		}
		writeRefusal(w, err)
	})
}

func writeRefusal(w http.ResponseWriter, err error) {
	refusal := (*Refusal)(nil)
	if errors.As(err, &refusal) && refusal.RetryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(refusal.RetryAfter.Seconds()))))
	}
	if errors.Is(err, cluster.ErrUnauthenticated) {
		w.Header().Add("WWW-Authenticate", `Basic realm="pgha", charset="UTF-8"`)
		w.Header().Add("WWW-Authenticate", `Bearer realm="pgha metrics"`)
	}
	api.Reply(w, nil, err)
}

func bearerToken(r *http.Request) (string, bool) {
	scheme, token, ok := strings.Cut(r.Header.Get("Authorization"), " ")
	return strings.TrimSpace(token), ok && strings.EqualFold(scheme, "Bearer")
}

// isMember reports whether name is in the member list. Until the list has been read, the certificate alone is trusted.
func (s *Server) isMember(name string) bool {
	members := s.n.World().Members
	return len(members) == 0 || node.HasMember(members, name)
}

// closeIfAnonymous closes a connection without a client certificate after the response. Few anonymous connections are allowed,
// and a joining host makes only two requests.
func closeIfAnonymous(h http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil && len(r.TLS.PeerCertificates) == 0 {
			setWriteDeadline(w)
			w.Header().Set("Connection", "close")
		}
		h(w, r)
	})
}

// setWriteDeadline disconnects a client that does not read its response. Members have their own timeouts, because some of their
// requests are slow.
func setWriteDeadline(w http.ResponseWriter) {
	// httptest's recorder does not support deadlines.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(nonMemberWriteTimeout))
}
