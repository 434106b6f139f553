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
	// pageLinkLife is for how long a link to the page can be opened, once.
	pageLinkLife = 2 * time.Minute
	// pageLinks is how many are open at a time.
	pageLinks = 32
)

// openLinks are links that nobody has opened yet, by their key.
type openLinks struct {
	mu  sync.Mutex
	all map[string]openLink
}

type openLink struct {
	who  api.Caller
	ends time.Time
}

func (o *openLinks) add(key string, l openLink, now time.Time) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	maps.DeleteFunc(o.all, func(_ string, l openLink) bool { return now.After(l.ends) })
	if len(o.all) >= pageLinks {
		return cluster.Refusal(cluster.CodeTooManyAttempts, "%d links to the page wait to be opened: use one of them, or wait %s", pageLinks, pageLinkLife)
	}
	if o.all == nil {
		o.all = map[string]openLink{}
	}
	o.all[key] = l
	return nil
}

func (o *openLinks) take(key string, now time.Time) (api.Caller, bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	l, ok := o.all[key]
	delete(o.all, key)
	return l.who, ok && now.Before(l.ends)
}

// pageLink makes a link for root on a data node, who may do everything here.
func (s *Server) pageLink(_ context.Context, req api.PageLinkRequest) (l api.PageLink, err error) {
	if err := s.n.RequireDataNode("lets nobody operate the cluster from its page"); err != nil {
		return l, err
	}
	key, now := rand.Text(), time.Now()
	l = api.PageLink{URL: "https://" + s.ownAPI() + api.PageEnter + "?key=" + url.QueryEscape(key), Ends: now.Add(pageLinkLife)}
	return l, s.links.add(key, openLink{api.Caller{Name: req.By, Admin: true, Operator: true}, l.Ends}, now)
}

// ownAPI is where the others, and browsers, reach this node.
func (s *Server) ownAPI() string {
	for _, m := range s.n.World().Members {
		if m.Name == s.n.Config.Name {
			return m.APIAddr()
		}
	}
	return net.JoinHostPort(s.n.Config.Name, strconv.Itoa(int(s.n.Config.Ports.API)))
}

// TakePageLink tells for whom a link was made. It works once.
func (s *Server) TakePageLink(key string) (api.Caller, error) {
	c, ok := s.links.take(key, time.Now())
	if !ok {
		return api.Caller{}, &Refusal{Code: cluster.CodeUnauthenticated, Message: "the link was used, or is too old: pgha page makes a new one"}
	}
	return c, nil
}
