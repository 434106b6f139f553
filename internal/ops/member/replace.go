package member

import (
	"context"
	"fmt"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// offerPlace makes the token; the rest happens when it is used.
func (ms *Members) offerPlace(ctx context.Context, _ *node.Node, o *ops.Run, req api.MemberReplaceRequest) (api.TokenAnswer, error) {
	seen, err := ms.observeReplace(ctx, req.Name)
	if err != nil {
		return api.TokenAnswer{}, err
	}
	seen.as = req.Role
	if err := decideReplace(seen); err != nil {
		return api.TokenAnswer{}, err
	}
	o.Report("%s does not answer: whoever joins with this token takes its place", req.Name)
	return ms.newToken(ctx, api.TokenRequest{Role: seen.role, TTL: req.TTL, Replaces: req.Name}, o.Actor())
}

// replace is what a data node does when a node joins with such a token. It asks
// everything anew, for that may be a day later.
func (ms *Members) replace(ctx context.Context, r cluster.Replacement) error {
	seen, err := ms.observeReplace(ctx, r.Old)
	if err != nil {
		return err
	}
	if seen.token == r.Token {
		return nil // it has been done, and this is who has joined
	}
	seen.as = r.New.Role
	if err := decideReplace(seen); err != nil {
		return err
	}
	if r.DryRun {
		return nil
	}
	return ms.TakeOut(ctx, Departure{Name: r.Old, Member: seen.etcd, By: r.By, Why: fmt.Sprintf("%s at %s took its place", r.New.Name, r.New.Addr), Token: r.Token, Heir: r.New.Name})
}

// observeReplace looks at a node whose place another is to take.
func (ms *Members) observeReplace(ctx context.Context, name string) (replaceObservation, error) {
	seen, m, err := ms.observeRemove(ctx, name)
	if err != nil {
		return replaceObservation{}, err
	}
	o := replaceObservation{
		leaveObservation: seen.leaveObservation, name: name, known: seen.known, self: seen.self, joining: seen.joining,
		answers: !seen.silent, role: m.Role, etcd: seen.etcd, token: m.TokenID,
	}
	l, err := ms.n.Leadership(ctx)
	if err != nil {
		return o, err
	}
	o.owner = l.View.Leader == name || l.Record.Owner == name
	if m.Role == cluster.RoleData && !o.answers {
		// PostgreSQL and Patroni outlive pgha.
		o.answers = ms.n.PostgresReport(ctx, m.Addr, m.Ports.Patroni).State != node.StatePatroniUnreachable
	}
	return o, nil
}
