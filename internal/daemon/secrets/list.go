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

// Trusted describes the CAs that this node believes.
func (n *Secrets) Trusted() []api.CAReport {
	trust, err := n.PKI.Trust()
	if err != nil {
		return nil // whoever uses it says so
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

func (n *Secrets) certsHandler(w http.ResponseWriter, r *http.Request) {
	api.Reply(w, n.allCerts(r.Context()), nil)
}

// allCerts asks every member for its certificates.
func (n *Secrets) allCerts(ctx context.Context) []api.CertsReport {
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

// pathRenewNow has a member renew all its certificates.
const pathRenewNow = "/v1/certificates"

// renewed are the members that an order means.
func (n *Secrets) renewed(req api.RenewOrder) ([]cluster.Member, error) {
	roster := n.World().Members
	for _, name := range req.Nodes {
		if known := node.MemberNames(roster); !slices.Contains(known, name) {
			return nil, &cluster.Error{Code: cluster.CodeNoMember, Message: fmt.Sprintf("the cluster has no member %q: it has %s", name, strings.Join(known, ", "))}
		}
	}
	return slices.DeleteFunc(slices.Clone(roster), func(m cluster.Member) bool { return len(req.Nodes) > 0 && !slices.Contains(req.Nodes, m.Name) }), nil
}

// renewCertsOf is the operation behind pgha cert renew.
func (n *Secrets) renewCertsOf(ctx context.Context, _ *node.Node, o *ops.Run, req api.RenewOrder) ([]api.CertsReport, error) {
	who, err := n.renewed(req)
	if err != nil {
		return nil, err
	}
	var silent []string
	for _, m := range who {
		o.Leaves("the certificates of the nodes named above are renewed, the others' are as they were; both are good")
		try, cancel := context.WithTimeout(ctx, time.Minute)
		var err error
		if m.Name == n.Config.Name {
			err = n.renewNow(try)
		} else {
			err = n.Peers.Call(try, http.MethodPost, m.APIAddr(), pathRenewNow, nil, nil)
		}
		cancel()
		var refusal *cluster.Error
		switch {
		case err == nil:
			o.Say("%s: its certificates are renewed; open sessions go on", m.Name)
			n.Event(api.EventSecrets, m.Name, o.Actor(), "the certificates of %s are renewed", m.Name)
		case errors.As(err, &refusal):
			return nil, &cluster.Error{Code: refusal.Code, Message: fmt.Sprintf("renew the certificates of %s: %s", m.Name, refusal.Message)}
		default:
			o.Say("%s: it does not answer: %v", m.Name, err)
			silent = append(silent, m.Name)
		}
	}
	if len(silent) > 0 {
		return nil, &cluster.Error{Code: cluster.CodeUnavailable, Message: fmt.Sprintf("%s did not answer; its certificates are as they were, and it renews them by itself in time: start it and repeat pgha cert renew %s", strings.Join(silent, " and "), silent[0])}
	}
	return n.allCerts(ctx), nil
}
