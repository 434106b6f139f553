package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
)

// ForgedCredentialsError reports credentials in etcd that no data node created.
func ForgedCredentialsError(kinds []cluster.CredentialKind) error {
	commands := map[cluster.CredentialKind]string{cluster.CredentialAdmin: "pgha admin-password --new",
		cluster.CredentialScrape: "pgha scrape-token --new"}
	var errs []error
	for _, k := range kinds {
		command := commands[k]
		if command == "" {
			continue // a kind from a later version
		}
		errs = append(errs, fmt.Errorf("etcd holds a secret that no data node created, so it grants no access: %s replaces it. "+
			"Root on any voter can forge such an entry: check the witness first (SECURITY.md)", command))
	}
	return errors.Join(errs...)
}

// serveCredential shows a secret to root on a data node.
func (s *Server) serveCredential(w http.ResponseWriter, r *http.Request) {
	var req api.CredentialRequest
	err := api.Read(w, r, &req)
	if err == nil {
		err = s.n.RequireDataNode("can verify passwords and tokens, but cannot show them")
	}
	var a api.CredentialAnswer
	if err == nil {
		a, err = s.getOrCreateCredential(r.Context(), cluster.CredentialKind(r.PathValue("kind")), req)
	}
	api.Reply(w, a, err)
}

func (s *Server) getOrCreateCredential(
	ctx context.Context, kind cluster.CredentialKind, req api.CredentialRequest,
) (api.CredentialAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if !req.New {
		c, err := s.currentCredential(ctx, kind)
		if err != nil {
			return api.CredentialAnswer{}, err
		}
		if c.Hash != "" {
			secret, err := cluster.DecryptCredential(*s.n.EncryptionKey, s.n.State.ClusterID, c)
			return credentialResponse(kind, secret, c), err
		}
	}
	store, err := s.n.Store()
	if err != nil {
		return api.CredentialAnswer{}, err
	}
	secret, c, err := store.NewCredential(ctx, kind, s.n.Config.Name, time.Now())
	if err != nil {
		return api.CredentialAnswer{}, err
	}
	actor := s.n.Config.Name
	if req.By != "" {
		actor = req.By + "@" + s.n.Config.Name
	}
	switch kind {
	case cluster.CredentialAdmin:
		s.n.Event(api.EventSecrets, "", actor,
			"a new password of %s for the web page: old passwords and their sessions are no longer valid", cluster.AdminUser)
	case cluster.CredentialScrape:
		s.n.Event(api.EventSecrets, "", actor, "a new token for monitoring systems: the old token is no longer valid")
	}
	s.n.Wake()
	// It should work on this node once it is shown. It is in etcd, so every node will apply it even if the wait ends.
	poll.Holds(ctx, 20*time.Millisecond, 0, func() bool { return s.n.World().Credentials[kind].Hash == c.Hash })
	a := credentialResponse(kind, secret, c)
	a.Made = true
	return a, nil
}

// currentCredential returns the credential in etcd or, without a quorum, the cached one. It is empty if none exists.
func (s *Server) currentCredential(ctx context.Context, kind cluster.CredentialKind) (cluster.Credential, error) {
	known := s.n.World().Credentials
	store, err := s.n.Store()
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		var latest map[cluster.CredentialKind]cluster.Credential
		if latest, _, err = store.Credentials(ctx); err == nil {
			known = latest
		}
	}
	c := known[kind]
	if c.Hash != "" {
		err = nil
	}
	return c, err
}

func credentialResponse(kind cluster.CredentialKind, secret string, c cluster.Credential) api.CredentialAnswer {
	a := api.CredentialAnswer{Secret: secret, MadeAt: c.MadeAt}
	if kind == cluster.CredentialAdmin {
		a.User = cluster.AdminUser
	}
	return a
}
