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
func (m *Manager) TrustedCAs() []api.CAReport {
	trust, err := m.n.PKI.TrustPEM()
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

func (m *Manager) certsHandler(w http.ResponseWriter, r *http.Request) {
	api.Reply(w, m.fetchCertReports(r.Context()), nil)
}

// fetchCertReports asks every member for its certificates.
func (m *Manager) fetchCertReports(ctx context.Context) []api.CertsReport {
	w := m.n.World()
	reports := m.n.Peers.FetchReports(ctx, w.Members)
	reports[m.n.Config.Name] = m.n.Report(ctx)
	if len(w.Members) == 0 { // not read yet
		w.Members = []cluster.Member{{Name: m.n.Config.Name}}
	}
	var out []api.CertsReport
	for _, member := range w.Members {
		r, ok := reports[member.Name]
		out = append(out, api.CertsReport{Node: member.Name, Reachable: ok, Trusted: r.Trusted, Certs: r.Certs})
	}
	return out
}

// pathCertificates renews all of a member's certificates (POST), or lists the cluster's (GET).
const pathCertificates = "/v1/certificates"

// renewalTargets returns the members that req names, or all if it names none.
func (m *Manager) renewalTargets(req api.RenewOrder) ([]cluster.Member, error) {
	members := m.n.World().Members
	for _, name := range req.Nodes {
		if known := node.MemberNames(members); !slices.Contains(known, name) {
			return nil, &cluster.Error{Code: cluster.CodeNoMember,
				Message: fmt.Sprintf("the cluster has no member %q: it has %s", name, strings.Join(known, ", "))}
		}
	}
	return slices.DeleteFunc(slices.Clone(members),
		func(member cluster.Member) bool {
			return len(req.Nodes) > 0 && !slices.Contains(req.Nodes, member.Name)
		}), nil
}

// checkRenewable refuses a renewal that a wrong clock or an invalid certificate rules out, and names the remedy.
func (m *Manager) checkRenewable(ctx context.Context, targets []cluster.Member) error {
	if err := m.n.RequireClock(ctx); err != nil {
		return err
	}
	m.n.Peers.FetchReports(ctx, targets)
	suspect, lockedOut, now := node.ClockConditions(m.n.Clocks()), m.n.LockedOut(), m.n.Now()
	for _, member := range targets {
		if own := suspect.On(member.Name); len(own) > 0 {
			return cluster.Errorf(cluster.CodeClockSkew, "%s", own[0].String())
		}
		if validity := lockedOut[member.Name]; validity.Excludes(now) {
			invalid := api.InvalidNodeCertificate(member.Name, member.Role.Own(), validity, now)
			return cluster.Errorf(cluster.CodeConflict, "%s", invalid.String())
		}
	}
	return nil
}

// renewMemberCerts implements pgha cert renew.
func (m *Manager) renewMemberCerts(ctx context.Context, _ *node.Node, o *ops.Run, req api.RenewOrder) ([]api.CertsReport, error) {
	targets, err := m.renewalTargets(req)
	if err != nil {
		return nil, err
	}
	if err := m.checkRenewable(ctx, targets); err != nil {
		return nil, err
	}
	var unreachable []string
	for _, member := range targets {
		o.IfAborted("the certificates of the nodes named above are renewed; the others are unchanged and still valid")
		callCtx, cancel := context.WithTimeout(ctx, time.Minute)
		var err error
		if member.Name == m.n.Config.Name {
			err = m.renewAll(callCtx)
		} else {
			err = m.n.Peers.Call(callCtx, http.MethodPost, member.APIAddr(), pathCertificates, nil, nil)
		}
		cancel()
		var refusal *cluster.Error
		switch {
		case err == nil:
			o.Report("%s: its certificates are renewed; open sessions stay connected", member.Name)
			m.n.Event(api.EventSecrets, member.Name, o.Actor(), "the certificates of %s are renewed", member.Name)
		case errors.As(err, &refusal):
			return nil, &cluster.Error{Code: refusal.Code,
				Message: fmt.Sprintf("renew the certificates of %s: %s", member.Name, refusal.Message)}
		default:
			o.Report("%s: it does not answer: %v", member.Name, err)
			unreachable = append(unreachable, member.Name)
		}
	}
	if len(unreachable) > 0 {
		return nil, &cluster.Error{Code: cluster.CodeUnavailable,
			Message: fmt.Sprintf("%s did not answer; its certificates are unchanged and renew automatically in time: "+
				"start it and repeat pgha cert renew %s",
				strings.Join(unreachable, " and "), unreachable[0])}
	}
	return m.fetchCertReports(ctx), nil
}
