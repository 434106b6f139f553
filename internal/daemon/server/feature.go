package server

import (
	"context"
	"net/http/pprof"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares the two API servers and their own endpoints. all returns the endpoints of every feature.
func (s *Server) Feature(all func() []node.Endpoint) ops.Feature {
	return ops.Feature{
		Endpoints: []node.Endpoint{
			node.Browsers.Allow("GET /{$}", s.servePage),
			node.Browsers.Allow("GET "+api.PagePath, s.servePage),
			node.Browsers.Allow("POST "+api.PagePath, s.servePage),
			node.DataMembers.Allow("GET "+api.PathLogs, s.serveLogs),
			node.DataMembers.Allow("GET "+api.PathBundle, s.serveBundle),
			node.Operator.Allow("GET /debug/pprof/", pprof.Index),
			node.Operator.Allow("GET /debug/pprof/profile", pprof.Profile),
			node.Operator.Allow("GET /debug/pprof/trace", pprof.Trace),
			node.Operator.Allow("GET /v1/events", s.serveEvents),
			node.Operator.Allow("POST "+api.PathCredentials+"{kind}", s.serveCredential),
			node.Operator.Allow("POST "+api.PathPageLink, api.Answers(s.createPageLink)),
		},
		Loops: ops.Loops{
			"serve local API": func(ctx context.Context) error { return s.ServeLocal(ctx, all()) },
			"serve API":       func(ctx context.Context) error { return s.ServeRemote(ctx, all()) },
		},
	}
}
