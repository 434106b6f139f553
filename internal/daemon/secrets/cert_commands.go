package secrets

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// TrustedCAs describes the CAs that this node trusts.
func (n *Manager) TrustedCAs() []api.CAReport {
	trust, err := n.PKI.TrustPEM()
	if err != nil {
		return nil // the file's users report the error
	}
	cas, err := pki.TrustedCAs(trust)
	if err != nil {
		return nil
	}
	var out []api.CAReport
	for _, ca := range cas {
		out = append(out, api.CAReport{Fingerprint: ca.Fingerprint, NotAfter: ca.NotAfter})
	}
	return out
}

func (n *Manager) certsHandler(w http.ResponseWriter, r *http.Request) {
	api.Reply(w, n.fetchCertReports(r.Context()), nil)
}

// fetchCertReports asks every member for its certificates.
func (n *Manager) fetchCertReports(ctx context.Context) []api.CertsReport {
	w := n.World()
	reports := n.Peers.FetchReports(ctx, w.Members)
	reports[n.Config.Name] = n.Report(ctx)
	if len(w.Members) == 0 { // not read yet
		w.Members = []cluster.Member{{Name: n.Config.Name}}
	}
	var out []api.CertsReport
	for _, m := range w.Members {
		r, ok := reports[m.Name]
		out = append(out, api.CertsReport{Node: m.Name, Reachable: ok, Trusted: r.Trusted, Certs: r.Certs})
	}
	return out
}

// pathCertificates renews all of a member's certificates (POST), or lists the cluster's (GET).
const pathCertificates = "/v1/certificates"

// renewalTargets returns the members that req names, or all if it names none.
func (n *Manager) renewalTargets(req api.RenewOrder) ([]cluster.Member, error) {
	members := n.World().Members
	for _, name := range req.Nodes {
		if known := node.MemberNames(members); !slices.Contains(known, name) {
			return nil, &cluster.Error{Code: cluster.CodeNoMember,
				Message: fmt.Sprintf("the cluster has no member %q: it has %s", name, strings.Join(known, ", "))}
		}
	}
	return slices.DeleteFunc(slices.Clone(members),
		func(m cluster.Member) bool { return len(req.Nodes) > 0 && !slices.Contains(req.Nodes, m.Name) }), nil
}

// renewMemberCerts implements pgha cert renew.
func (n *Manager) renewMemberCerts(ctx context.Context, _ *node.Node, o *ops.Run, req api.RenewOrder) ([]api.CertsReport, error) {
	targets, err := n.renewalTargets(req)
	if err != nil {
		return nil, err
	}
	var unreachable []string
	for _, m := range targets {
		o.IfAborted("the certificates of the nodes named above are renewed; the others are unchanged and still valid")
		callCtx, cancel := context.WithTimeout(ctx, time.Minute)
		var err error
		if m.Name == n.Config.Name {
			err = n.renewAll(callCtx)
		} else {
			err = n.Peers.Call(callCtx, http.MethodPost, m.APIAddr(), pathCertificates, nil, nil)
		}
		cancel()
		var refusal *cluster.Error
		switch {
		case err == nil:
			o.Report("%s: its certificates are renewed; open sessions stay connected", m.Name)
			n.Event(api.EventSecrets, m.Name, o.Actor(), "the certificates of %s are renewed", m.Name)
		case errors.As(err, &refusal):
			return nil, &cluster.Error{Code: refusal.Code,
				Message: fmt.Sprintf("renew the certificates of %s: %s", m.Name, refusal.Message)}
		default:
			o.Report("%s: it does not answer: %v", m.Name, err)
			unreachable = append(unreachable, m.Name)
		}
	}
	if len(unreachable) > 0 {
		return nil, &cluster.Error{Code: cluster.CodeUnavailable,
			Message: fmt.Sprintf("%s did not answer; its certificates are unchanged and renew automatically in time: "+
				"start it and repeat pgha cert renew %s",
				strings.Join(unreachable, " and "), unreachable[0])}
	}
	return n.fetchCertReports(ctx), nil
}
