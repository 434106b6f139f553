package secrets

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/run"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// serverCertTask returns the revision of the server certificate that a data node has applied.
var serverCertTask = node.Task[node.None, int64]{Name: "server-certificate", Timeout: 10 * time.Second}

// registerTasks registers the tasks that the operations run on other nodes.
func (m *Manager) registerTasks() {
	serverCertTask.Register(m.n, func(context.Context, node.None) (int64, error) {
		m.n.Wake()
		return m.server.applied.Load(), nil
	})
}

// serverCertChange is a checked request.
type serverCertChange struct {
	store    *cluster.Store
	from, to cluster.ServerCert
	nodes    []cluster.Member // the data nodes that answer
	down     []string
}

func (m *Manager) checkServerCert(ctx context.Context, req api.ServerCertRequest) (c serverCertChange, err error) {
	c.store, err = m.n.Store()
	if err != nil {
		return c, err
	}
	c.from, err = c.store.ServerCert(ctx, *m.n.EncryptionKey)
	if err != nil {
		return c, err
	}
	if !req.Remove {
		c.to, err = m.parseServerCert(ctx, req, c.from.Hosts)
		if err != nil {
			return c, cluster.Errorf(cluster.CodeConflict, "the server certificate was not installed: %s", err)
		}
	}
	results := serverCertTask.RunOnAll(ctx, m.n, node.None{})
	for _, member := range m.n.World().Members {
		var refusal *cluster.Error
		switch result, asked := results[member.Name]; {
		case !asked:
		case result.Err == nil:
			c.nodes = append(c.nodes, member)
		case !req.Remove && (c.from.Chain == nil || errors.As(result.Err, &refusal) && refusal.Code == cluster.CodeBadRequest):
			// An older pgha could no longer replicate.
			return c, cluster.Errorf(cluster.CodeConflict, "%s did not confirm that it supports a server certificate (%s): "+
				"start that node, or finish pgha upgrade", member.Name, result.Err)
		default:
			c.down = append(c.down, member.Name)
		}
	}
	return c, nil
}

func (m *Manager) parseServerCert(ctx context.Context, req api.ServerCertRequest, hosts []string) (c cluster.ServerCert, err error) {
	chain, key, err := pki.ParseServerCert([]byte(req.PEM), m.n.Now())
	if err != nil {
		return c, err
	}
	isWildcard := func(name string) bool { return strings.Contains(name, "*") }
	if len(req.Hosts) > 0 {
		hosts = req.Hosts
	} else if len(hosts) == 0 {
		hosts = slices.DeleteFunc(slices.Clone(chain[0].DNSNames), isWildcard)
	}
	const remedy = "pass each name that clients connect to with --host"
	if len(hosts) == 0 || slices.ContainsFunc(hosts, isWildcard) {
		return c, errors.New("clients cannot connect to a wildcard name: " + remedy)
	}
	for _, host := range hosts {
		if chain[0].VerifyHostname(host) != nil {
			return c, fmt.Errorf("the certificate covers %q, but not %.260q: use another certificate, or %s", chain[0].DNSNames, host, remedy)
		}
	}
	return cluster.ServerCert{Chain: chain.PEM(), Key: key, Hosts: hosts}, m.verifyAsReplica(ctx, chain)
}

// verifyAsReplica checks the chain with OpenSSL, whose rules differ from Go's. PostgreSQL's packages depend on the openssl program.
func (m *Manager) verifyAsReplica(ctx context.Context, chain pki.Chain) error {
	trust, err := pki.ServerTrust(nil, nil, chain)
	if err != nil {
		return err
	}
	f, err := os.CreateTemp(m.n.Paths.Run, "server-trust")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(f.Name()) }()
	_, err = f.Write(trust)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	cmd := run.Command(ctx, "openssl", "verify", "-auth_level", "2", "-purpose", "sslserver", "-trusted", f.Name())
	cmd.Stdin = bytes.NewReader(chain.PEM())
	if _, err := run.Capture(cmd); err != nil {
		return fmt.Errorf("openssl verify: %w: request a server certificate with only DNS names and IP addresses", err)
	}
	return nil
}

func (m *Manager) planServerCert(ctx context.Context, _ *node.Node, req api.ServerCertRequest) (api.Plan, error) {
	c, err := m.checkServerCert(ctx, req)
	return c.plan(), err
}

func (c serverCertChange) plan() api.Plan {
	p := api.Plan{Title: "Install the server certificate for clients", Clients: "Sessions stay connected.",
		Steps: []string{"All data nodes present the certificate for " + strings.Join(c.to.Hosts, ", ") + "."}}
	switch {
	case c.to.Chain == nil:
		p.Title, p.Steps = "Remove the server certificate", []string{"All data nodes present certificates of pgha's CA."}
		p.Warning = "Clients that verify the server need pgha's CA (pgha cert ca), and a node's address or a name in the setting san."
	case c.from.Chain == nil:
		p.Warning = "Clients that trust only pgha's CA, or that verify another name or address, can no longer connect. " +
			"See pgha help server-certificate."
	}
	return p
}

func (m *Manager) changeServerCert(ctx context.Context, _ *node.Node, o *ops.Run, req api.ServerCertRequest) ([]api.CertReport, error) {
	c, err := m.checkServerCert(ctx, req)
	if err != nil {
		return nil, err
	}
	if warning := c.plan().Warning; warning != "" {
		o.Report("%s", warning) // --yes skips the plan
	}
	o.IfAborted("the nodes may present the old or the new certificate: see pgha cert list, and repeat the command")
	// The nodes accept both certificates for as long as any node may present either.
	accept, present, stored := c.from, c.to, c.from
	accept.Other, present.Other = c.to.Chain, c.from.Chain
	for _, state := range []cluster.ServerCert{accept, present, c.to} {
		if err := c.store.PutServerCert(ctx, *m.n.EncryptionKey, state, stored.Revision); err != nil {
			return nil, err
		}
		if stored, err = c.store.ServerCert(ctx, *m.n.EncryptionKey); err != nil {
			return nil, err
		}
		if err := m.awaitServerCert(ctx, o, c.nodes, stored.Revision); err != nil {
			return nil, err
		}
	}
	for _, name := range c.down {
		o.Report("%s does not answer, and applies the change when it returns", name)
	}
	done := "the server certificate for " + strings.Join(c.to.Hosts, ", ") + " is installed"
	if req.Remove {
		done = "the server certificate is removed"
	}
	m.n.Event(api.EventSecrets, "", o.Actor(), "%s", done)
	o.Report("%s; pgha db url DATABASE prints the connection strings", done)
	return append([]api.CertReport{}, m.ServerCertReports()...), nil
}

func (m *Manager) awaitServerCert(ctx context.Context, o *ops.Run, nodes []cluster.Member, revision int64) error {
	return poll.Report(ctx, o, 500*time.Millisecond, "apply the server certificate", func(ctx context.Context) (string, bool, error) {
		for _, member := range nodes {
			if applied, err := serverCertTask.RunOn(ctx, m.n, member, node.None{}); err != nil || applied < revision {
				return "for " + member.Name + " to apply the change", false, err
			}
		}
		return "", true, nil
	})
}
