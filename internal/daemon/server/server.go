package server

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"

	"pgha/api"
	"pgha/internal/node"
)

// Server answers who asks this node's daemon.
type Server struct {
	// Page is what browsers are shown; nil: nothing.
	Page http.Handler

	n      *node.Node
	log    *slog.Logger
	bundle func(context.Context, io.Writer) error

	doors  doorkeeper // who was refused
	guests guests     // who has logged in to the page
	links  openLinks  // to it

	logReaders atomic.Int32 // over the network
	bundling   sync.Mutex   // one part of a report at a time
}

// New makes the server of a node. log is for those who name themselves in it, and bundle
// writes what this node has to say in a report; nil: it has none.
func New(n *node.Node, log *slog.Logger, bundle func(context.Context, io.Writer) error) *Server {
	s := &Server{n: n, log: log, bundle: bundle}
	s.doors.slow, s.doors.pace = make(chan struct{}, 1), rate.NewLimiter(checksASecond, checksBurst)
	_, _ = rand.Read(s.doors.key[:]) // it never fails
	return s
}

// Endpoints are what the server itself answers.
func (s *Server) Endpoints() []node.Endpoint {
	return []node.Endpoint{
		node.Browsers.Allow("GET /{$}", s.servePage),
		node.Browsers.Allow("GET "+api.PagePath, s.servePage),
		node.Browsers.Allow("POST "+api.PagePath, s.servePage),
		node.DataMembers.Allow("GET "+api.PathLogs, s.serveLogs),
		node.DataMembers.Allow("GET "+api.PathBundle, s.serveBundle),
		node.Operator.Allow("GET /v1/events", s.serveEvents),
		node.Operator.Allow("POST "+api.PathCredentials+"{kind}", s.serveCredential),
		node.Operator.Allow("POST "+api.PathPageLink, api.Answers(s.pageLink)),
	}
}

// ServeLocal answers the command line on the unix socket, until ctx ends. Who may open
// the socket, root alone, may do everything.
func (s *Server) ServeLocal(ctx context.Context, all []node.Endpoint) error {
	path := s.n.Paths.Socket()
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		return fmt.Errorf("remove old socket: %w", err)
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "unix", path)
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	if err := os.Chmod(path, 0o600); err != nil {
		return fmt.Errorf("set mode of socket: %w", err)
	}
	return api.Serve(ctx, l, Local(all), s.log)
}

// Local has the endpoints of the unix socket.
func Local(all []node.Endpoint) http.Handler {
	mux := http.NewServeMux()
	for _, e := range all {
		if e.Access == node.Operator {
			mux.Handle(e.Pattern, e.Handler)
		}
	}
	return mux
}

// ServeRemote answers peers, people and joining nodes over TLS, until ctx ends.
func (s *Server) ServeRemote(ctx context.Context, all []node.Endpoint) error {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", net.JoinHostPort("", fmt.Sprint(s.n.Config.Ports.API)))
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	l = tls.NewListener(&crowd{Listener: l, who: s.whoConnects}, s.n.Certs.ServerConfig(tls.VerifyClientCertIfGiven))
	return api.Serve(ctx, l, s.Remote(all), s.log)
}

// Remote has the endpoints that can be asked over the network, each for those alone who
// may ask.
func (s *Server) Remote(all []node.Endpoint) http.Handler {
	mux := http.NewServeMux()
	for _, e := range all {
		if e.Access != node.Operator {
			mux.Handle(e.Pattern, s.guard(e))
		}
	}
	return mux
}
