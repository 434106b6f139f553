package api

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/url"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// ErrNotRunning means that this host's daemon is not listening.
var ErrNotRunning = errors.New("the daemon is not running on this host")

// Local is a client for this host's daemon, reached over its Unix socket.
type Local struct{ http *http.Client }

// NewLocal returns a client; it does not connect yet.
func NewLocal(p config.Paths) *Local {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		var d net.Dialer
		return d.DialContext(ctx, "unix", p.Socket())
	}
	return &Local{http: &http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}}
}

// Call sends a request to an endpoint that has no dedicated method.
func (l *Local) Call(ctx context.Context, method, path string, in, out any) error {
	return localError(Call(ctx, l.http, method, "http://pgha"+path, in, out))
}

// fetch sends a request to the daemon and returns its answer.
func fetch[T any](ctx context.Context, l *Local, method, path string, in any) (T, error) {
	var out T
	err := l.Call(ctx, method, path, in, &out)
	return out, err
}

// Status returns the cluster's status as this node sees it.
func (l *Local) Status(ctx context.Context) (Status, error) {
	return fetch[Status](ctx, l, http.MethodGet, "/v1/status", nil)
}

// CreateToken creates a join token.
func (l *Local) CreateToken(ctx context.Context, req TokenRequest) (TokenAnswer, error) {
	return fetch[TokenAnswer](ctx, l, http.MethodPost, "/v1/tokens", req)
}

// Tokens lists the join tokens, without their secrets.
func (l *Local) Tokens(ctx context.Context) ([]cluster.TokenInfo, error) {
	return fetch[[]cluster.TokenInfo](ctx, l, http.MethodGet, "/v1/tokens", nil)
}

// RevokeToken revokes a join token.
func (l *Local) RevokeToken(ctx context.Context, id string) error {
	return l.Call(ctx, http.MethodDelete, "/v1/tokens/"+url.PathEscape(id), nil, nil)
}

// RenewCertificates replaces all certificates of this node.
func (l *Local) RenewCertificates(ctx context.Context) error {
	return l.Call(ctx, http.MethodPost, "/v1/certificates", nil, nil)
}
