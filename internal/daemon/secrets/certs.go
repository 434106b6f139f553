package secrets

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
)

// Renew replaces the certificates that are past two thirds of their lifetime, or whose names no longer match the member list, and
// has every component reload them without a restart.
func (m *Manager) Renew(ctx context.Context, w node.World) error {
	due, err := m.certificatesToRenew(ctx, w)
	if err == nil && len(due) > 0 {
		err = m.reissue(ctx, w, due)
	}
	return errors.Join(err, m.reloadCerts(ctx))
}

// dueCertificates returns the roles to renew, each with its reason. That includes a certificate issued while the clock was
// behind, which peers could mistake for that of a replaced host.
func (m *Manager) dueCertificates(w node.World, now time.Time) (map[pki.Role]string, error) {
	specs := m.leafSpecs(w)
	trust, err := m.n.PKI.TrustPEM()
	if err != nil {
		return nil, err
	}
	due := map[pki.Role]string{}
	for role, spec := range specs {
		b, err := m.n.PKI.Bundle(role)
		if role == pki.RolePooler && errors.Is(err, fs.ErrNotExist) {
			err = nil // the pooler was just enabled
		}
		if err != nil {
			return nil, fmt.Errorf("read certificate %s: %w", role, err)
		}
		if ok, reason := pki.NeedsRenewal(b, spec, trust, now); ok {
			due[role] = reason
		} else if self := w.Members[m.selfIndex(w)]; self.TokenID == m.n.State.TokenID &&
			node.CanIssueAfterJoin(self, now) && node.IssuedBeforeJoin(b.Leaf, self) {
			due[role] = "it is older than this node's membership: the clock was behind when it was made"
		} else if b.Leaf.NotAfter.Sub(now) > pki.UsualLifetime(b.Leaf)+24*time.Hour && m.n.Clock().State == clocks.Confirmed {
			due[role] = "it is valid for too long: the clock was ahead when it was made"
		}
	}
	return due, nil
}

// leafSpecs returns the specifications of this node's certificates, or nil until the node is in the member list.
func (m *Manager) leafSpecs(w node.World) map[pki.Role]pki.LeafSpec {
	i := m.selfIndex(w)
	if i < 0 {
		return nil
	}
	return cluster.LeafSpecs(m.n.State.Identity(), w.Members[i], w.Members, w.Settings)
}

// selfIndex returns this node's index in the member list, or -1.
func (m *Manager) selfIndex(w node.World) int {
	return slices.IndexFunc(w.Members, func(member cluster.Member) bool { return member.Name == m.n.Config.Name })
}

// reissue creates a new key and certificate for each role in due.
func (m *Manager) reissue(ctx context.Context, w node.World, due map[pki.Role]string) error {
	m.renewMu.Lock()
	defer m.renewMu.Unlock()
	keys, csrs := map[pki.Role][]byte{}, map[pki.Role][]byte{}
	for role := range due {
		key, csr, err := pki.NewKeyAndCSR(string(role))
		if err != nil {
			return fmt.Errorf("make key for %s: %w", role, err)
		}
		keys[role], csrs[role] = key, csr
	}
	signed, ca, err := m.sign(ctx, w, csrs)
	if err != nil {
		return err
	}
	var errs []error
	for _, role := range slices.Sorted(maps.Keys(due)) {
		b := pki.Bundle{KeyPEM: keys[role], CertPEM: signed[role], CAPEM: ca}
		if err := m.n.PKI.WriteBundle(role, b); err != nil {
			errs = append(errs, fmt.Errorf("write certificate %s: %w", role, err))
			continue
		}
		if path := m.n.PKI.BundlePath(role); m.n.Paths.ReadSpare(path) != nil {
			m.n.Paths.UpdateSpare(path) // the old key may have been exposed, and must not come back
		}
		m.n.Log.Info("certificate renewed", "role", role, "why", due[role])
		if m.pendingReload == nil {
			m.pendingReload = map[pki.Role]bool{}
		}
		m.pendingReload[role] = true
	}
	return errors.Join(errs...)
}

// reloadCerts makes the processes load their renewed certificates. Failures stay pending, because a valid file does not prove
// that it is being served.
func (m *Manager) reloadCerts(ctx context.Context) error {
	m.renewMu.Lock()
	defer m.renewMu.Unlock()
	var errs []error
	for _, role := range slices.Sorted(maps.Keys(m.pendingReload)) {
		if err := m.deps.Programs.ReloadCert(ctx, role); err != nil {
			errs = append(errs, fmt.Errorf("load new certificate %s: %w", role, err))
			continue
		}
		delete(m.pendingReload, role)
	}
	return errors.Join(errs...)
}

// sign signs the CSRs locally if this node has the CA key, or else through a data node. It returns the certificates and the CA
// certificate.
func (m *Manager) sign(ctx context.Context, w node.World, csrs map[pki.Role][]byte) (certs map[pki.Role][]byte, caPEM []byte, err error) {
	if m.n.EncryptionKey == nil {
		return m.renewRemotely(ctx, w, csrs)
	}
	ca, err := m.CA()
	if err != nil {
		return nil, nil, err
	}
	specs := m.leafSpecs(w)
	out := map[pki.Role][]byte{}
	survey := m.n.Clocks() // one reading serves the verdict and the dates, in case the clock steps meanwhile
	verdict := survey.Decide(m.n.Config.Name)
	for role, csr := range csrs {
		spec, wanted := specs[role]
		if old, err := m.n.PKI.Bundle(role); err == nil && wanted && verdict.State != clocks.Confirmed {
			spec.Include = inheritedValidity(old.Leaf, w.Members[m.selfIndex(w)])
		}
		out[role], err = ca.Sign(csr, spec, verdict.Correct(survey.Times[m.n.Config.Name]))
		if err != nil {
			return nil, nil, fmt.Errorf("sign certificate %s: %w", role, err)
		}
	}
	return out, ca.CertPEM(), nil
}

// CA loads the signing CA, whose key is stored encrypted on data nodes.
func (m *Manager) CA() (*pki.CA, error) {
	if m.n.EncryptionKey == nil {
		return nil, errors.New("a witness holds no CA key: ask a data node")
	}
	cert, err := m.n.PKI.CACert()
	if err != nil {
		return nil, err
	}
	encrypted, err := os.ReadFile(m.n.Paths.SealedCAKey())
	if err != nil {
		return nil, fmt.Errorf("read CA key: %w", err)
	}
	key, err := cluster.DecryptCAKey(*m.n.EncryptionKey, m.n.State.ClusterID, encrypted)
	if err != nil {
		return nil, fmt.Errorf("open CA key: %w", err)
	}
	return pki.LoadCA(cert, key)
}

// renewRemotely has a data node sign this node's requests.
func (m *Manager) renewRemotely(
	ctx context.Context, w node.World, csrs map[pki.Role][]byte,
) (certs map[pki.Role][]byte, caPEM []byte, err error) {
	localCA, err := m.n.PKI.CACert()
	if err != nil {
		return nil, nil, err
	}
	errs := []error{errors.New("renew certificates: no data node signs")}
	for _, member := range w.Members {
		if member.Role != cluster.RoleData {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		var resp cluster.RenewResponse
		err := m.n.Peers.Call(ctx, http.MethodPost, member.APIAddr(), "/v1/renew", cluster.RenewRequest{CSRs: csrs}, &resp)
		cancel()
		if err == nil && !bytes.Equal(resp.CAPEM, localCA) {
			err = errors.New("it signs with an unexpected CA: a rotation is in progress") // retried later
		}
		if err == nil {
			return resp.Certs, resp.CAPEM, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", member.Name, err))
	}
	return nil, nil, errors.Join(errs...)
}

func (m *Manager) renewHandler(w http.ResponseWriter, r *http.Request) {
	api.Reply(w, struct{}{}, m.renewAll(r.Context()))
}

// renewAll replaces every certificate of this node immediately.
func (m *Manager) renewAll(ctx context.Context) error {
	if err := m.n.RequireClock(ctx); err != nil {
		return err
	}
	w := m.n.World()
	due := map[pki.Role]string{}
	for role := range m.leafSpecs(w) {
		due[role] = "asked for"
	}
	if len(due) == 0 {
		return m.n.NotReadyError()
	}
	return errors.Join(m.reissue(ctx, w, due), m.reloadCerts(ctx))
}
