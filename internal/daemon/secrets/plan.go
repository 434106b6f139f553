package secrets

import (
	"context"
	"fmt"
	"strings"

	"pgha/api"
	"pgha/internal/node"
)

func (m *Manager) planPasswords(context.Context, *node.Node, node.None) (api.Plan, error) {
	return api.Plan{
		Title: "Rotate the passwords that the nodes use internally",
		Steps: []string{"Each node applies them automatically. The old passwords stay valid until unreachable nodes are back."},
	}, nil
}

func (m *Manager) planCA(ctx context.Context, _ *node.Node, req api.RotateCARequest) (api.Plan, error) {
	store, err := m.n.Store()
	if err != nil {
		return api.Plan{}, err
	}
	decision, err := m.evaluateRotation(ctx, store, req)
	if err != nil {
		return api.Plan{}, err
	}
	p := api.Plan{Title: "Replace the cluster's CA"}
	switch decision.action {
	case caAwait:
		p.Steps = []string{"The command waits until every member has applied the step: " + node.DescribeCA(decision.state) + "."}
	case caStart:
		p.Steps = []string{"A new CA is created, and all services on all nodes trust both CAs."}
	case caSign:
		p.Steps = []string{"All services get certificates from the new CA."}
		p.Clients = "Clients that verify the server with only the old CA can no longer connect (--back undoes this)."
	case caRollBack:
		p.Steps = []string{"All services get certificates from the old CA again."}
	case caDrop:
		p.Steps = []string{"Only one CA stays trusted.", "Client certificates that were issued under the other CA stop working."}
		p.Warning = "This cannot be undone."
	}
	return p, nil
}

func (m *Manager) planCerts(ctx context.Context, _ *node.Node, req api.RenewOrder) (api.Plan, error) {
	targets, err := m.renewalTargets(req)
	if err == nil {
		err = m.checkRenewable(ctx, targets)
	}
	if err != nil {
		return api.Plan{}, err
	}
	return api.Plan{Title: "Renew certificates", Steps: []string{fmt.Sprintf("%s: all certificates are reissued by the same CA.",
		strings.Join(node.MemberNames(targets), ", "))}, Clients: "Sessions stay connected."}, nil
}
