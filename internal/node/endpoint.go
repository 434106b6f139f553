package node

import (
	"context"
	"net/http"

	"pgha/api"
)

// Access is the class of callers that an API endpoint accepts.
type Access int

const (
	// Operator is root on this host, through the unix socket only.
	Operator Access = iota
	// Anyone needs no certificate: a joining host has none yet.
	Anyone
	// Nodes hold a node certificate of this cluster. That includes former members, which must learn of their removal, so the
	// handler checks the caller.
	Nodes
	// Members are the nodes in the member list.
	Members
	// DataMembers are the members other than witnesses.
	DataMembers
	// Readers are members, and users with the admin password or the operator's certificate. Their endpoints are read-only.
	Readers
	// Scrapers are readers, and monitoring systems with their token.
	Scrapers
	// Browsers are authenticated by the web page itself, which exposes little before login.
	Browsers
)

// Endpoint is an API route of a daemon component. Routes that are not restricted to members must be lightweight: unknown hosts
// can reach them while a join token is valid.
type Endpoint struct {
	Pattern string // in [http.ServeMux] syntax
	Access  Access
	Handler http.HandlerFunc
}

// Allow returns an endpoint that accepts callers of class a.
func (a Access) Allow(pattern string, handler http.HandlerFunc) Endpoint {
	return Endpoint{Pattern: pattern, Access: a, Handler: handler}
}

// Replies returns the handler of a request without a body.
func Replies[Out any](n *Node, answer func(context.Context, *Node) (Out, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		out, err := answer(r.Context(), n)
		api.Reply(w, out, err)
	}
}
