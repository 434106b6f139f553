package pki

import (
	"crypto/x509"
	"testing"
	"time"
)

const year = 365 * 24 * time.Hour

func TestUndatedVerificationIgnoresOnlyDates(t *testing.T) {
	now := time.Now()
	ca := newCA(t, clusterA, now)
	m := newReloader(t, newDir(t, ca, nil, RoleNode), RoleNode).current()
	n2 := specFor(clusterA, "n2", RoleNode)
	for name, c := range map[string]struct {
		bundle Bundle
		want   bool
	}{
		"valid":         {issue(t, ca, n2, now), true},
		"expired":       {issue(t, ca, n2, now.Add(-year)), true},
		"not yet valid": {issue(t, ca, n2, now.Add(year)), true},
		"another CA":    {issue(t, newCA(t, clusterA, now), n2, now), false},
		"another node":  {issue(t, ca, specFor(clusterA, "n3", RoleNode), now), false},
		"another role":  {issue(t, ca, specFor(clusterA, "n2", RolePostgres), now), false},
	} {
		if err := m.verifyUndated([]*x509.Certificate{c.bundle.Leaf}, "n2"); (err == nil) != c.want {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestExtendedCertificateSuitsBothClocks(t *testing.T) {
	now := time.Now()
	ca, spec := newCA(t, clusterA, now), specFor(clusterA, "n1", RoleNode)
	spec.Include = ValidityOf(issue(t, ca, spec, now).Leaf)
	for _, wrong := range []time.Time{now.Add(2 * year), now.Add(-2 * year)} {
		b := issue(t, ca, spec, wrong)
		for _, at := range []time.Time{now, wrong} {
			if due, why := NeedsRenewal(b, spec, ca.CertPEM(), at); due {
				t.Errorf("issued at %s, due at %s: %s", wrong, at, why)
			}
		}
		if due, _ := NeedsRenewal(b, spec, ca.CertPEM(), b.Leaf.NotAfter.Add(-LeafLifetime/3)); !due {
			t.Errorf("issued at %s: not renewed in time", wrong)
		}
	}
	late := now.Add(CALifetime - 24*time.Hour)
	if due, why := NeedsRenewal(issue(t, ca, spec, late), spec, ca.CertPEM(), late); due {
		t.Errorf("due at once on the CA's last day: %s", why)
	}
}
