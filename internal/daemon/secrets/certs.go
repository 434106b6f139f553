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
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/node"
)

// Renew replaces the certificates that are past two thirds of their lifetime, or whose names no longer match the member list, and
// has every component reload them without a restart.
func (n *Manager) Renew(ctx context.Context, w node.World) error {
	due, err := n.dueCertificates(w, time.Now())
	if err == nil && len(due) > 0 {
		err = n.reissue(ctx, w, due)
	}
	return errors.Join(err, n.reloadCerts(ctx))
}

// dueCertificates returns the roles to renew, each with its reason. That includes a certificate issued while the clock was
// behind, which peers could mistake for that of a replaced host.
func (n *Manager) dueCertificates(w node.World, now time.Time) (map[pki.Role]string, error) {
	specs := n.leafSpecs(w)
	trust, err := n.PKI.TrustPEM()
	if err != nil {
		return nil, err
	}
	due := map[pki.Role]string{}
	for role, spec := range specs {
		b, err := n.PKI.Bundle(role)
		if role == pki.RolePooler && errors.Is(err, fs.ErrNotExist) {
			err = nil // the pooler was just enabled
		}
		if err != nil {
			return nil, fmt.Errorf("read certificate %s: %w", role, err)
		}
		if ok, reason := pki.NeedsRenewal(b, spec, trust, now); ok {
			due[role] = reason
		} else if self := w.Members[n.selfIndex(w)]; self.TokenID == n.State.TokenID &&
			!now.Before(self.JoinedAt) && node.IssuedBeforeJoin(b.Leaf, self) {
			due[role] = "it is older than this node's membership: the clock was behind when it was made"
		}
	}
	return due, nil
}

// leafSpecs returns the specifications of this node's certificates, or nil until the node is in the member list.
func (n *Manager) leafSpecs(w node.World) map[pki.Role]pki.LeafSpec {
	i := n.selfIndex(w)
	if i < 0 {
		return nil
	}
	return cluster.LeafSpecs(n.State.Identity(), w.Members[i], w.Members, w.Settings)
}

// selfIndex returns this node's index in the member list, or -1.
func (n *Manager) selfIndex(w node.World) int {
	return slices.IndexFunc(w.Members, func(m cluster.Member) bool { return m.Name == n.Config.Name })
}

// reissue creates a new key and certificate for each role in due.
func (n *Manager) reissue(ctx context.Context, w node.World, due map[pki.Role]string) error {
	n.renewMu.Lock()
	defer n.renewMu.Unlock()
	keys, csrs := map[pki.Role][]byte{}, map[pki.Role][]byte{}
	for role := range due {
		key, csr, err := pki.NewKeyAndCSR(string(role))
		if err != nil {
			return fmt.Errorf("make key for %s: %w", role, err)
		}
		keys[role], csrs[role] = key, csr
	}
	signed, ca, err := n.sign(ctx, w, csrs)
	if err != nil {
		return err
	}
	var errs []error
	for _, role := range slices.Sorted(maps.Keys(due)) {
		b := pki.Bundle{KeyPEM: keys[role], CertPEM: signed[role], CAPEM: ca}
		if err := n.PKI.WriteBundle(role, b); err != nil {
			errs = append(errs, fmt.Errorf("write certificate %s: %w", role, err))
			continue
		}
		n.Log.Info("certificate renewed", "role", role, "why", due[role])
		if n.pendingReload == nil {
			n.pendingReload = map[pki.Role]bool{}
		}
		n.pendingReload[role] = true
	}
	return errors.Join(errs...)
}

// reloadCerts makes the processes load their renewed certificates. Failures stay pending, because a valid file does not prove
// that it is being served.
func (n *Manager) reloadCerts(ctx context.Context) error {
	n.renewMu.Lock()
	defer n.renewMu.Unlock()
	var errs []error
	for _, role := range slices.Sorted(maps.Keys(n.pendingReload)) {
		if err := n.host.Programs.ReloadCert(ctx, role); err != nil {
			errs = append(errs, fmt.Errorf("load new certificate %s: %w", role, err))
			continue
		}
		delete(n.pendingReload, role)
	}
	return errors.Join(errs...)
}

// sign signs the CSRs locally if this node has the CA key, or else through a data node. It returns the certificates and the CA
// certificate.
func (n *Manager) sign(ctx context.Context, w node.World, csrs map[pki.Role][]byte) (certs map[pki.Role][]byte, caPEM []byte, err error) {
	if n.EncryptionKey == nil {
		return n.renewRemotely(ctx, w, csrs)
	}
	ca, err := n.CA()
	if err != nil {
		return nil, nil, err
	}
	specs := n.leafSpecs(w)
	out := map[pki.Role][]byte{}
	for role, csr := range csrs {
		if out[role], err = ca.Sign(csr, specs[role], time.Now()); err != nil {
			return nil, nil, fmt.Errorf("sign certificate %s: %w", role, err)
		}
	}
	return out, ca.CertPEM(), nil
}

// CA loads the signing CA, whose key is stored encrypted on data nodes.
func (n *Manager) CA() (*pki.CA, error) {
	if n.EncryptionKey == nil {
		return nil, errors.New("a witness holds no CA key: ask a data node")
	}
	cert, err := n.PKI.CACert()
	if err != nil {
		return nil, err
	}
	encrypted, err := os.ReadFile(n.Paths.SealedCAKey())
	if err != nil {
		return nil, fmt.Errorf("read CA key: %w", err)
	}
	key, err := cluster.DecryptCAKey(*n.EncryptionKey, n.State.ClusterID, encrypted)
	if err != nil {
		return nil, fmt.Errorf("open CA key: %w", err)
	}
	return pki.LoadCA(cert, key)
}

// renewRemotely has a data node sign this node's requests.
func (n *Manager) renewRemotely(
	ctx context.Context, w node.World, csrs map[pki.Role][]byte,
) (certs map[pki.Role][]byte, caPEM []byte, err error) {
	localCA, err := n.PKI.CACert()
	if err != nil {
		return nil, nil, err
	}
	errs := []error{errors.New("renew certificates: no data node signs")}
	for _, m := range w.Members {
		if m.Role != cluster.RoleData {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		var resp cluster.RenewResponse
		err := n.Peers.Call(ctx, http.MethodPost, m.APIAddr(), "/v1/renew", cluster.RenewRequest{CSRs: csrs}, &resp)
		cancel()
		if err == nil && !bytes.Equal(resp.CAPEM, localCA) {
			err = errors.New("it signs with an unexpected CA: a rotation is in progress") // retried later
		}
		if err == nil {
			return resp.Certs, resp.CAPEM, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", m.Name, err))
	}
	return nil, nil, errors.Join(errs...)
}

func (n *Manager) renewHandler(w http.ResponseWriter, r *http.Request) {
	api.Reply(w, struct{}{}, n.renewAll(r.Context()))
}

// renewAll replaces every certificate of this node immediately.
func (n *Manager) renewAll(ctx context.Context) error {
	w := n.World()
	due := map[pki.Role]string{}
	for role := range n.leafSpecs(w) {
		due[role] = "asked for"
	}
	if len(due) == 0 {
		return n.NotReadyError()
	}
	return errors.Join(n.reissue(ctx, w, due), n.reloadCerts(ctx))
}
