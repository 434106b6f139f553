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

// answerTime is for making an answer for no member, and having it read.
const answerTime = time.Minute

// guard lets those alone through to an endpoint who may ask.
func (s *Server) guard(e node.Endpoint) http.Handler {
	switch e.Access {
	case node.Browsers:
		return e.Handler
	case node.Anyone:
		return once(e.Handler)
	case node.Readers, node.Scrapers:
		return s.readersOnly(e.Handler, e.Access == node.Scrapers)
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := s.certified(r, e.Access); err != nil {
			s.turnedAway(remoteAddr(r), err)
			api.Reply(w, nil, err)
			return
		}
		e.Handler(w, r)
	})
}

// certified refuses whose certificate does not give the access of nodes, members or
// data members.
func (s *Server) certified(r *http.Request, who node.Access) error {
	id, err := s.n.Caller(r)
	if err != nil || who == node.Nodes {
		return err
	}
	if !s.onRoster(id.Node) {
		return node.NotPeerError(fmt.Errorf("node %q is not a member of this cluster", id.Node))
	}
	if err := s.n.CheckNotReplaced(r, id.Node); err != nil || who == node.Members {
		return err
	}
	// The certificate says who is a data node: every voter could write the roster.
	if id.Role != pki.RoleNode || !slices.Contains(s.n.DataNodes(), id.Node) {
		return cluster.Refusal(cluster.CodeNoMember, "only a data node may ask for this, and %s is none", id.Node)
	}
	return nil
}

// readersOnly admits members and people, and with the token monitoring systems
// where scrapers is set.
func (s *Server) readersOnly(h http.HandlerFunc, scrapers bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if s.certified(r, node.Members) == nil {
			h(w, r)
			return
		}
		mustRead(w)
		token, hasToken := bearer(r)
		if hasToken && scrapers {
			err := s.checkScraper(remoteAddr(r), token)
			if err == nil {
				h(w, r)
				return
			}
			s.turnedAway(remoteAddr(r), err)
			deny(w, err)
			return
		}
		_, err := s.Authenticate(r)
		if err == nil {
			h(w, r)
			return
		}
		if refusal := (*Refusal)(nil); errors.As(err, &refusal) && refusal.Missing {
			s.turnedAway(remoteAddr(r), err) // of a wrong password that was done
		}
		deny(w, err)
	})
}

// deny answers who is not let in.
func deny(w http.ResponseWriter, err error) {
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

// bearer returns the token of a request, if it has one.
func bearer(r *http.Request) (string, bool) {
	scheme, token, ok := strings.Cut(r.Header.Get("Authorization"), " ")
	return strings.TrimSpace(token), ok && strings.EqualFold(scheme, "Bearer")
}

// onRoster tells whether the cluster has a node of that name. A node that has
// not read the roster yet believes the certificate.
func (s *Server) onRoster(name string) bool {
	members := s.n.World().Members
	return len(members) == 0 || node.HasMember(members, name)
}

// once has a stranger's connection end with the answer: the places for strangers
// are few, and a host that joins asks twice.
func once(h http.HandlerFunc) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil && len(r.TLS.PeerCertificates) == 0 {
			mustRead(w)
			w.Header().Set("Connection", "close")
		}
		h(w, r)
	})
}

// mustRead ends the connection of somebody who does not read his answer. Members
// have their own limits: some of what they ask takes long.
func mustRead(w http.ResponseWriter) {
	// A test's recorder knows no deadline.
	_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(answerTime))
}
