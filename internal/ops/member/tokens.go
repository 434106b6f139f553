package member

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/ops"
)

func (m *Manager) createToken(ctx context.Context, req api.TokenRequest) (api.TokenAnswer, error) {
	if req.Replaces != "" {
		return api.TokenAnswer{}, cluster.Errorf(cluster.CodeBadRequest, "a token that replaces a member is made with pgha member replace")
	}
	return m.newToken(ctx, req, m.n.Config.Name)
}

func (m *Manager) newToken(ctx context.Context, req api.TokenRequest, actor string) (api.TokenAnswer, error) {
	if m.n.Config.Role != cluster.RoleData {
		return api.TokenAnswer{}, cluster.Errorf(cluster.CodeBadRequest, "a witness cannot admit new nodes: create the token on %s",
			api.OrList(m.n.DataNodes()))
	}
	if err := m.n.RequireClock(ctx); err != nil {
		return api.TokenAnswer{}, err
	}
	store, err := m.n.Store()
	if err != nil {
		return api.TokenAnswer{}, err
	}
	ca, err := m.n.PKI.CACert()
	if err != nil {
		return api.TokenAnswer{}, err
	}
	pin, err := pki.PinOf(ca)
	if err != nil {
		return api.TokenAnswer{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	members, _, err := store.Members(ctx)
	if err != nil {
		return api.TokenAnswer{}, err
	}
	// Only data nodes can sign certificates. This node comes first.
	addrs := []string{}
	for _, member := range members {
		isDataMember := member.Role == cluster.RoleData && member.State == cluster.StateMember
		if !isDataMember || member.Name == req.Replaces {
			continue
		}
		if member.Name == m.n.Config.Name {
			addrs = append([]string{member.APIAddr()}, addrs...)
		} else {
			addrs = append(addrs, member.APIAddr())
		}
	}
	if len(addrs) == 0 {
		return api.TokenAnswer{}, errors.New("create token: no data node is a full member yet: wait a moment and repeat")
	}
	spec := cluster.TokenSpec{Role: req.Role, Name: req.Name, TTL: req.TTL, Uses: req.Uses, Replaces: req.Replaces}
	w := m.n.World()
	spec.Site = cmp.Or(req.Site, w.SiteOf(req.Replaces), w.Settings.ActiveSite())
	if spec.Site != cluster.DefaultSite { // an older pgha may not know sites
		if err := node.RequireOneVersion(members); err != nil {
			return api.TokenAnswer{}, err
		}
	}
	t, text, err := store.CreateToken(ctx, spec, pin, addrs, actor, time.Now())
	if err != nil {
		return api.TokenAnswer{}, err
	}
	m.n.Wake() // the firewall opens the API's port to joining nodes
	return api.TokenAnswer{Token: text, ID: t.ID, Role: t.Role, Expires: t.Expires}, nil
}

func (m *Manager) serveTokens(w http.ResponseWriter, r *http.Request) {
	store, err := m.n.Store()
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
	defer cancel()
	tokens, err := store.Tokens(ctx)
	if tokens == nil {
		tokens = []cluster.TokenInfo{}
	}
	api.Reply(w, tokens, err)
}

func (m *Manager) serveRevoke(w http.ResponseWriter, r *http.Request) {
	store, err := m.n.Store()
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), 5*time.Second)
	defer cancel()
	err = store.RevokeToken(ctx, r.PathValue("id"))
	m.n.Wake()
	api.Reply(w, struct{}{}, err)
}

const tokenPurgeInterval = 10 * time.Minute

// purgeTokens deletes expired tokens, and those that a fast clock has dated far ahead, which would become valid on that date.
// It does nothing while the nodes disagree about the time.
func (m *Manager) purgeTokens(ctx context.Context) error {
	store, err := m.n.Store()
	if err != nil || !m.n.IsTimeAgreed() {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, ops.QuorumTimeout)
	defer cancel()
	return store.PurgeTokens(ctx, m.n.Now())
}
