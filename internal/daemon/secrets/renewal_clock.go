package secrets

import (
	"context"
	"crypto/x509"
	"maps"
	"slices"
	"time"

	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
)

// lastMoment is how long before its expiry a certificate is renewed even under a suspect clock.
const lastMoment = time.Hour

// certificatesToRenew returns the due certificates, except those that a wrong or disputed clock must leave alone.
func (m *Manager) certificatesToRenew(ctx context.Context, w node.World) (map[pki.Role]string, error) {
	due, err := m.dueCertificates(w, m.n.Now())
	if err != nil || len(due) == 0 {
		return nil, err
	}
	if m.n.Clock().State == clocks.Unconfirmed { // as after a start
		m.n.CheckClock(ctx)
	}
	survey := m.n.Clocks()
	if !survey.Decide(m.n.Config.Name).Suspect() {
		return m.dueCertificates(w, survey.Times[m.n.Config.Name])
	}
	trust, err := m.n.PKI.TrustPEM()
	if err != nil {
		return nil, err
	}
	specs := m.leafSpecs(w)
	maps.DeleteFunc(due, func(role pki.Role, _ string) bool {
		b, err := m.n.PKI.Bundle(role)
		return err == nil && pki.Mismatch(b, specs[role], trust) == "" &&
			decideKeep(pki.ValidityOf(b.Leaf), survey.Credible(m.n.Config.Name))
	})
	return due, nil
}

// decideKeep reports whether a certificate is valid, and not about to expire, by any clock that may be right.
func decideKeep(v pki.Validity, credible []time.Time) bool {
	return slices.ContainsFunc(credible, func(t time.Time) bool { return !v.Excludes(t) && !v.Excludes(t.Add(lastMoment)) })
}

// inheritedValidity returns the period that the successor of old must include if no majority confirms the clock. Clients and peers that
// accept the old certificate then accept the new one, however wrong the clock is.
func inheritedValidity(old *x509.Certificate, self cluster.Member) pki.Validity {
	v := pki.ValidityOf(old)
	if node.IssuedBeforeJoin(old, self) { // peers would take the successor for that of a replaced host
		v.NotBefore = time.Time{}
	}
	return v
}
