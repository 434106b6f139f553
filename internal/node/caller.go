package node

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
)

// Caller tells which node of this cluster asks, by its certificate alone: it
// may be on the roster no more.
func (n *Node) Caller(r *http.Request) (pki.Identity, error) {
	id, err := pki.PeerIdentity(*r.TLS)
	if err == nil {
		err = n.IsPeer(id)
	}
	if err != nil {
		return pki.Identity{}, NoPeer(err)
	}
	return id, nil
}

// NoPeer refuses who is no node of this cluster, or none any more.
func NoPeer(err error) error {
	return cluster.Refusal(cluster.CodeNoMember, "this needs the certificate of a node of this cluster: %s", err)
}

// lifeSlack is by how much a node's certificate may be older than its entry in
// the roster, for clocks that are set.
const lifeSlack = 5 * time.Minute

// OfFormerLife says whether a certificate was made before the member of its name has joined.
func OfFormerLife(leaf *x509.Certificate, m cluster.Member) bool {
	return pki.IssuedAt(leaf).Add(lifeSlack).Before(m.JoinedAt)
}

// OfThisLife refuses the certificate of a node that has left, after another has
// joined under its name.
func (n *Node) OfThisLife(r *http.Request, name string) error {
	for _, m := range n.World().Members {
		if m.Name != name || len(r.TLS.VerifiedChains) == 0 {
			continue
		}
		if leaf := r.TLS.VerifiedChains[0][0]; OfFormerLife(leaf, m) {
			return NoPeer(fmt.Errorf("the certificate of %s is of %s, and the node of that name has joined at %s: this host was replaced",
				name, pki.IssuedAt(leaf).UTC().Format(time.RFC3339), m.JoinedAt.UTC().Format(time.RFC3339)))
		}
	}
	return nil
}
