package server

import (
	"context"
	"crypto/rand"
	"maps"
	"net"
	"net/url"
	"strconv"
	"sync"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
)

const (
	// pageLinkTTL is the lifetime of a single-use login link.
	pageLinkTTL = 2 * time.Minute
	// maxPageLinks limits the number of unused links.
	maxPageLinks = 32
)

// pendingLinks holds the login links that have not been used yet.
type pendingLinks struct {
	mu    sync.Mutex
	byKey map[string]pendingLink
}

type pendingLink struct {
	caller  api.Caller
	expires time.Time
}

func (p *pendingLinks) add(key string, l pendingLink, now time.Time) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	maps.DeleteFunc(p.byKey, func(_ string, l pendingLink) bool { return now.After(l.expires) })
	if len(p.byKey) >= maxPageLinks {
		return cluster.Errorf(cluster.CodeTooManyAttempts, "%d links to the page wait to be opened: use one of them, or wait %s",
			maxPageLinks, pageLinkTTL)
	}
	if p.byKey == nil {
		p.byKey = map[string]pendingLink{}
	}
	p.byKey[key] = l
	return nil
}

func (p *pendingLinks) redeem(key string, now time.Time) (api.Caller, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	l, ok := p.byKey[key]
	delete(p.byKey, key)
	return l.caller, ok && now.Before(l.expires)
}

// createPageLink creates a login link for root on a data node, with root's full access.
func (s *Server) createPageLink(_ context.Context, req api.PageLinkRequest) (l api.PageLink, err error) {
	if err := s.n.RequireDataNode("cannot operate the cluster from its web page"); err != nil {
		return l, err
	}
	key, now := rand.Text(), time.Now()
	l = api.PageLink{URL: "https://" + s.advertisedAddr() + api.PageEnter + "?key=" + url.QueryEscape(key), Ends: now.Add(pageLinkTTL)}
	return l, s.links.add(key, pendingLink{api.Caller{Name: req.By, Admin: true, Operator: true}, l.Ends}, now)
}

// advertisedAddr returns the address at which peers and browsers reach this node's API.
func (s *Server) advertisedAddr() string {
	for _, m := range s.n.World().Members {
		if m.Name == s.n.Config.Name {
			return m.APIAddr()
		}
	}
	return net.JoinHostPort(s.n.Config.Name, strconv.Itoa(int(s.n.Config.Ports.API)))
}

// RedeemPageLink returns the caller that a login link was created for, and invalidates the link.
func (s *Server) RedeemPageLink(key string) (api.Caller, error) {
	c, ok := s.links.redeem(key, time.Now())
	if !ok {
		return api.Caller{}, &Refusal{Code: cluster.CodeUnauthenticated,
			Message: "the link was used, or is too old: pgha page makes a new one"}
	}
	return c, nil
}
