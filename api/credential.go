package api

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"pgha/internal/model/cluster"
)

// PathCredentials is where root on a data node asks for what lets people and
// monitoring systems in.
const PathCredentials = "/v1/credentials/"

// CredentialRequest asks for a secret; it is made if there is none.
type CredentialRequest struct {
	New bool   `json:"new,omitempty"` // replace the one that there is
	By  string `json:"by,omitempty"`  // who asks, as the command line knows it
}

// CredentialAnswer shows a secret.
type CredentialAnswer struct {
	User   string    `json:"user,omitempty"` // who logs in with it; "" for a token
	Secret string    `json:"secret"`
	MadeAt time.Time `json:"made_at"`
	Made   bool      `json:"made"` // just now
}

// Credential returns a secret that lets people or monitoring systems in. It is made
// if there is none yet, or if a new one is asked for, which ends the former one. A
// witness refuses: it knows none.
func (l *Local) Credential(ctx context.Context, kind cluster.CredentialKind, req CredentialRequest) (CredentialAnswer, error) {
	var a CredentialAnswer
	return a, l.Call(ctx, http.MethodPost, PathCredentials+url.PathEscape(string(kind)), req, &a)
}

// ScrapeToken returns the bearer token for /metrics on every node, and makes it if
// there is none yet. A witness refuses.
func (l *Local) ScrapeToken(ctx context.Context) (string, error) {
	a, err := l.Credential(ctx, cluster.CredentialScrape, CredentialRequest{})
	return a.Secret, err
}
