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

// Renew replaces the certificates that are past two thirds of
// their life, or whose names no longer match the roster, and has every part
// load them without a restart.
func (n *Secrets) Renew(ctx context.Context, w node.World) error {
	due, err := n.dueCertificates(w, time.Now())
	if err == nil && len(due) > 0 {
		err = n.reissue(ctx, w, due)
	}
	return errors.Join(err, n.load(ctx))
}

// dueCertificates returns the roles to renew, each with its reason. One that was made while
// the clock was behind may look to the others like that of a host that was replaced.
func (n *Secrets) dueCertificates(w node.World, now time.Time) (map[pki.Role]string, error) {
	specs := n.leafSpecs(w)
	trust, err := n.PKI.Trust()
	if err != nil {
		return nil, err
	}
	due := map[pki.Role]string{}
	for role, spec := range specs {
		b, err := n.PKI.Bundle(role)
		if role == pki.RolePooler && errors.Is(err, fs.ErrNotExist) {
			err = nil // it was just switched on
		}
		if err != nil {
			return nil, fmt.Errorf("read certificate %s: %w", role, err)
		}
		if ok, why := pki.NeedsRenewal(b, spec, trust, now); ok {
			due[role] = why
		} else if self := w.Members[n.onRoster(w)]; self.TokenID == n.State.TokenID && !now.Before(self.JoinedAt) && node.IssuedBeforeJoin(b.Leaf, self) {
			due[role] = "it is older than this node's membership: the clock was behind when it was made"
		}
	}
	return due, nil
}

// leafSpecs says what this node's certificates must look like; it is empty
// until the roster names this node.
func (n *Secrets) leafSpecs(w node.World) map[pki.Role]pki.LeafSpec {
	i := n.onRoster(w)
	if i < 0 {
		return nil
	}
	return cluster.LeafSpecs(n.State.Identity(), w.Members[i], w.Members, w.Settings)
}

// onRoster is where the roster names this node, or -1.
func (n *Secrets) onRoster(w node.World) int {
	return slices.IndexFunc(w.Members, func(m cluster.Member) bool { return m.Name == n.Config.Name })
}

// reissue makes a new key and has a new certificate signed for each role.
func (n *Secrets) reissue(ctx context.Context, w node.World, due map[pki.Role]string) error {
	n.renewing.Lock()
	defer n.renewing.Unlock()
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
		if n.unloaded == nil {
			n.unloaded = map[pki.Role]bool{}
		}
		n.unloaded[role] = true
	}
	return errors.Join(errs...)
}

// load has renewed certificates read by those that use them, until each has done it: a
// file that is fine says nothing of what is served.
func (n *Secrets) load(ctx context.Context) error {
	n.renewing.Lock()
	defer n.renewing.Unlock()
	var errs []error
	for _, role := range slices.Sorted(maps.Keys(n.unloaded)) {
		if err := n.host.Programs.LoadCert(ctx, role); err != nil {
			errs = append(errs, fmt.Errorf("load new certificate %s: %w", role, err))
			continue
		}
		delete(n.unloaded, role)
	}
	return errors.Join(errs...)
}

// sign has requests signed: by this node where it holds the CA's key, and by
// a data node otherwise. It returns the certificates and that of the CA.
func (n *Secrets) sign(ctx context.Context, w node.World, csrs map[pki.Role][]byte) (certs map[pki.Role][]byte, caPEM []byte, err error) {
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

// CA opens the CA's key, which stands sealed on data nodes.
func (n *Secrets) CA() (*pki.CA, error) {
	if n.EncryptionKey == nil {
		return nil, errors.New("a witness holds no CA key: ask a data node")
	}
	cert, err := n.PKI.CACert()
	if err != nil {
		return nil, err
	}
	sealed, err := os.ReadFile(n.Paths.SealedCAKey())
	if err != nil {
		return nil, fmt.Errorf("read CA key: %w", err)
	}
	key, err := cluster.OpenCAKey(*n.EncryptionKey, n.State.ClusterID, sealed)
	if err != nil {
		return nil, fmt.Errorf("open CA key: %w", err)
	}
	return pki.LoadCA(cert, key)
}

// renewRemotely has a data node sign this node's requests.
func (n *Secrets) renewRemotely(ctx context.Context, w node.World, csrs map[pki.Role][]byte) (certs map[pki.Role][]byte, caPEM []byte, err error) {
	own, err := n.PKI.CACert()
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
		if err == nil && !bytes.Equal(resp.CAPEM, own) {
			err = errors.New("it signs with another CA than this node expects: it is just changing") // and so is tried again
		}
		if err == nil {
			return resp.Certs, resp.CAPEM, nil
		}
		errs = append(errs, fmt.Errorf("%s: %w", m.Name, err))
	}
	return nil, nil, errors.Join(errs...)
}

func (n *Secrets) renewHandler(w http.ResponseWriter, r *http.Request) {
	api.Reply(w, struct{}{}, n.renewNow(r.Context()))
}

// renewNow replaces every certificate of this node at once.
func (n *Secrets) renewNow(ctx context.Context) error {
	w := n.World()
	due := map[pki.Role]string{}
	for role := range n.leafSpecs(w) {
		due[role] = "asked for"
	}
	if len(due) == 0 {
		return n.NotReadyError()
	}
	return errors.Join(n.reissue(ctx, w, due), n.load(ctx))
}
