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

// Server serves the daemon's API.
type Server struct {
	// Page, if set, serves the web page.
	Page http.Handler

	n           *node.Node
	log         *slog.Logger
	writeBundle func(context.Context, io.Writer) error

	auth         authState
	sessionAddrs sessionAddrs
	links        pendingLinks

	logReaders atomic.Int32 // active remote readers
	bundleMu   sync.Mutex   // one support report at a time
}

// New returns the server of a node. log must have no "component" attribute. bundle, if not nil, writes this node's part of a
// support report.
func New(n *node.Node, log *slog.Logger, bundle func(context.Context, io.Writer) error) *Server {
	s := &Server{n: n, log: log, writeBundle: bundle}
	s.auth.checkSem, s.auth.checkLimiter = make(chan struct{}, 1), rate.NewLimiter(passwordChecksPerSecond, passwordCheckBurst)
	_, _ = rand.Read(s.auth.key[:]) // it never fails
	return s
}

// ServeLocal serves the CLI on the unix socket until ctx ends. Only root can open the socket, and has full access.
func (s *Server) ServeLocal(ctx context.Context, endpoints []node.Endpoint) error {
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
	return api.Serve(ctx, l, s.afterEtcdRestart(LocalHandler(endpoints)), s.log)
}

// afterEtcdRestart delays the requests that arrive during a planned restart of etcd, because most commands would fail without it.
func (s *Server) afterEtcdRestart(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		s.n.AwaitEtcdRestart(r.Context())
		next.ServeHTTP(w, r)
	})
}

// LocalHandler returns the handler for the endpoints of the unix socket.
func LocalHandler(endpoints []node.Endpoint) http.Handler {
	mux := http.NewServeMux()
	for _, e := range endpoints {
		if e.Access == node.Operator {
			mux.Handle(e.Pattern, e.Handler)
		}
	}
	return mux
}

// ServeRemote serves peers, users and joining nodes over TLS until ctx ends.
func (s *Server) ServeRemote(ctx context.Context, endpoints []node.Endpoint) error {
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", net.JoinHostPort("", fmt.Sprint(s.n.Config.Ports.API)))
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	l = tls.NewListener(&limitListener{Listener: l, classify: s.classifySource}, s.n.Certs.ServerConfig(tls.VerifyClientCertIfGiven))
	return api.Serve(ctx, l, s.RemoteHandler(endpoints), s.log)
}

// RemoteHandler returns the handler for the network endpoints, with access control.
func (s *Server) RemoteHandler(endpoints []node.Endpoint) http.Handler {
	mux := http.NewServeMux()
	for _, e := range endpoints {
		if e.Access != node.Operator {
			mux.Handle(e.Pattern, s.withAccessControl(e))
		}
	}
	return mux
}
