package member

import (
	"context"
	"fmt"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// createReplaceToken only creates the token. The node is replaced when the token is used.
func (m *Manager) createReplaceToken(
	ctx context.Context, _ *node.Node, o *ops.Run, req api.MemberReplaceRequest,
) (api.TokenAnswer, error) {
	obs, err := m.observeReplace(ctx, req.Name)
	if err != nil {
		return api.TokenAnswer{}, err
	}
	obs.newRole = req.Role
	if err := decideReplace(obs); err != nil {
		return api.TokenAnswer{}, err
	}
	o.Report("%s does not answer: the host that joins with this token replaces it", req.Name)
	return m.newToken(ctx, api.TokenRequest{Role: obs.role, TTL: req.TTL, Replaces: req.Name}, o.Actor())
}

// replace evicts the old node when its replacement joins. It repeats all checks, because the token may be a day old.
func (m *Manager) replace(ctx context.Context, r cluster.Replacement) error {
	obs, err := m.observeReplace(ctx, r.Old)
	if err != nil {
		return err
	}
	if obs.tokenID == r.Token {
		return nil // already done: this member is the replacement
	}
	obs.newRole = r.New.Role
	if err := decideReplace(obs); err != nil {
		return err
	}
	if r.DryRun {
		return nil
	}
	return m.Evict(ctx, Eviction{Name: r.Old, EtcdID: obs.etcdID, Actor: r.By,
		Reason: fmt.Sprintf("%s at %s took its place", r.New.Name, r.New.Addr), ReplacementToken: r.Token, ReplacementName: r.New.Name})
}

func (m *Manager) observeReplace(ctx context.Context, name string) (replaceObservation, error) {
	obs, member, err := m.observeRemove(ctx, name)
	if err != nil {
		return replaceObservation{}, err
	}
	o := replaceObservation{
		leaveObservation: obs.leaveObservation, name: name, known: obs.known, self: obs.self, joining: obs.joining,
		reachable: !obs.unreachable, role: member.Role, etcdID: obs.etcdID, tokenID: member.TokenID,
	}
	l, err := m.n.Leadership(ctx)
	if err != nil {
		return o, err
	}
	o.owner = l.View.Leader == name || l.Record.Owner == name
	if member.Role == cluster.RoleData && !o.reachable {
		// PostgreSQL and Patroni outlive pgha.
		o.reachable = m.n.PostgresReport(ctx, member.Addr, member.Ports.Patroni).State != node.StatePatroniUnreachable
	}
	return o, nil
}
