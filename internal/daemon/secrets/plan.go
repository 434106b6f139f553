package secrets

import (
	"context"
	"fmt"
	"strings"

	"pgha/api"
	"pgha/internal/node"
)

func (n *Manager) planPasswords(context.Context, *node.Node, node.None) (api.Plan, error) {
	return api.Plan{
		Title: "Replace the passwords by which the nodes speak with each other",
		Steps: []string{"Each node follows by itself, one that is away when it is back: the former ones are good until then."},
	}, nil
}

func (n *Manager) planCA(ctx context.Context, _ *node.Node, req api.RotateCARequest) (api.Plan, error) {
	store, err := n.Store()
	if err != nil {
		return api.Plan{}, err
	}
	action, state, _, err := n.evaluateRotation(ctx, store, req)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: "Replace the cluster's CA"}
	switch action {
	case caAwait:
		p.Steps = []string{"It is waited until every member has followed: " + node.DescribeCA(state) + "."}
	case caStart:
		p.Steps = []string{"A new CA is made, and every part of every node trusts both."}
	case caSign:
		p.Steps = []string{"Every part gets certificates of the new CA."}
		p.Clients = "Those that check the server and have only the former CA cannot connect from then on (--back undoes it)."
	case caRollBack:
		p.Steps = []string{"Every part gets certificates of the former CA again."}
	case caDrop:
		p.Steps = []string{"One CA alone is trusted.", "Client certificates that were issued under the other CA stop working."}
		p.Warning = "This cannot be undone."
	}
	return p, nil
}

func (n *Manager) planCerts(_ context.Context, _ *node.Node, req api.RenewOrder) (api.Plan, error) {
	targets, err := n.renewalTargets(req)
	if err != nil {
		return api.Plan{}, err
	}
	return api.Plan{Title: "Renew certificates", Steps: []string{fmt.Sprintf("%s: all of them, by the same CA.",
		strings.Join(node.MemberNames(targets), ", "))}, Clients: "Sessions go on."}, nil
}
