package server

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// ForgedCredentials names those that no data node has made.
func ForgedCredentials(kinds []cluster.CredentialKind) error {
	commands := map[cluster.CredentialKind]string{cluster.CredentialAdmin: "pgha admin-password --new", cluster.CredentialScrape: "pgha scrape-token --new"}
	var errs []error
	for _, k := range kinds {
		how := commands[k]
		if how == "" {
			continue // of a later version
		}
		errs = append(errs, fmt.Errorf("etcd holds a secret that no data node has made, so it lets nobody in: %s replaces it. Whoever is root on a voter can write such a thing: look at the witness first (SECURITY.md)", how))
	}
	return errors.Join(errs...)
}

// serveCredential shows a secret to root on a data node.
func (s *Server) serveCredential(w http.ResponseWriter, r *http.Request) {
	var req api.CredentialRequest
	err := api.Read(w, r, &req)
	if err == nil {
		err = s.n.RequireDataNode("can check passwords and tokens, and knows none")
	}
	var a api.CredentialAnswer
	if err == nil {
		a, err = s.credential(r.Context(), cluster.CredentialKind(r.PathValue("kind")), req)
	}
	api.Reply(w, a, err)
}

func (s *Server) credential(ctx context.Context, kind cluster.CredentialKind, req api.CredentialRequest) (api.CredentialAnswer, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	if !req.New {
		c, err := s.presentCredential(ctx, kind)
		if err != nil {
			return api.CredentialAnswer{}, err
		}
		if c.Hash != "" {
			secret, err := cluster.OpenCredential(*s.n.EncryptionKey, s.n.State.ClusterID, c)
			return credentialAnswer(kind, secret, c), err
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
		s.n.Event(api.EventSecrets, "", actor, "a new password of %s for the web page: former ones, and who has logged in with them, are let in no more", cluster.AdminUser)
	case cluster.CredentialScrape:
		s.n.Event(api.EventSecrets, "", actor, "a new token for monitoring systems: a former one is let in no more")
	}
	s.n.Wake()
	for s.n.World().Credentials[kind].Hash != c.Hash { // so that it is good here when it is shown
		if !node.Sleep(ctx, 20*time.Millisecond) {
			break // it stands in etcd: each node follows
		}
	}
	a := credentialAnswer(kind, secret, c)
	a.Made = true
	return a, nil
}

// presentCredential is the newest that etcd holds, or without a quorum the last
// that this node has seen; it is empty if there is none.
func (s *Server) presentCredential(ctx context.Context, kind cluster.CredentialKind) (cluster.Credential, error) {
	known := s.n.World().Credentials
	store, err := s.n.Store()
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		var now map[cluster.CredentialKind]cluster.Credential
		if now, _, err = store.Credentials(ctx); err == nil {
			known = now
		}
	}
	c := known[kind]
	if c.Hash != "" {
		err = nil
	}
	return c, err
}

func credentialAnswer(kind cluster.CredentialKind, secret string, c cluster.Credential) api.CredentialAnswer {
	a := api.CredentialAnswer{Secret: secret, MadeAt: c.MadeAt}
	if kind == cluster.CredentialAdmin {
		a.User = cluster.AdminUser
	}
	return a
}
