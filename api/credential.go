package api

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"pgha/internal/model/cluster"
)

// PathCredentials is the endpoint for login and monitoring credentials. It requires root on a data node.
const PathCredentials = "/v1/credentials/"

// CredentialRequest asks for a secret, which is created if missing.
type CredentialRequest struct {
	New bool   `json:"new,omitempty"` // replace the existing secret
	By  string `json:"by,omitempty"`  // requester, as identified by the CLI
}

// CredentialAnswer is the response to a [CredentialRequest].
type CredentialAnswer struct {
	User   string    `json:"user,omitempty"` // login name; "" for a token
	Secret string    `json:"secret"`
	MadeAt time.Time `json:"made_at"`
	Made   bool      `json:"made"` // created by this request
}

// Credential returns a login or monitoring secret, creating it if missing. req.New replaces and revokes the existing secret. It
// fails on a witness, which holds no such secrets.
func (l *Local) Credential(ctx context.Context, kind cluster.CredentialKind, req CredentialRequest) (CredentialAnswer, error) {
	return fetch[CredentialAnswer](ctx, l, http.MethodPost, PathCredentials+url.PathEscape(string(kind)), req)
}

// ScrapeToken returns the bearer token for /metrics on every node, creating it if missing. It fails on a witness.
func (l *Local) ScrapeToken(ctx context.Context) (string, error) {
	a, err := l.Credential(ctx, cluster.CredentialScrape, CredentialRequest{})
	return a.Secret, err
}
