package node

import (
	"crypto/x509"
	"fmt"
	"net/http"
	"time"

	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
)

// Caller identifies the requesting node by its certificate alone. The node may no longer be a member.
func (n *Node) Caller(r *http.Request) (pki.Identity, error) {
	id, err := pki.PeerIdentity(*r.TLS)
	if err == nil {
		err = n.VerifyPeer(id)
	}
	if err != nil {
		return pki.Identity{}, NotPeerError(err)
	}
	return id, nil
}

// NotPeerError returns the refusal for a caller that is not, or is no longer, a node of this cluster.
func NotPeerError(err error) error {
	return cluster.Errorf(cluster.CodeNoMember, "this needs the certificate of a node of this cluster: %s", err)
}

// joinClockSkew is how far a node's certificate may predate its join time, to allow for clock adjustments.
const joinClockSkew = 5 * time.Minute

// IssuedBeforeJoin reports whether leaf was issued before m joined.
func IssuedBeforeJoin(leaf *x509.Certificate, m cluster.Member) bool {
	return pki.IssuedAt(leaf).Add(joinClockSkew).Before(m.JoinedAt)
}

// CanIssueAfterJoin reports whether a certificate issued now would pass [IssuedBeforeJoin]. If the join is dated in the future, this
// becomes true minutes before peers begin to check it.
func CanIssueAfterJoin(m cluster.Member, now time.Time) bool {
	return m.JoinedAt.Sub(now) < joinClockSkew-clocks.Tolerance
}

// isJoinPostdated reports whether m joined under a fast clock that was corrected since. Every valid certificate predates such a join.
func (n *Node) isJoinPostdated(m cluster.Member) bool {
	return m.JoinedAt.Sub(n.Now()) > 2*clocks.Tolerance && n.IsTimeAgreed()
}

// CheckNotReplaced rejects the certificate of a former member after another node has joined under its name.
func (n *Node) CheckNotReplaced(r *http.Request, name string) error {
	for _, m := range n.World().Members {
		if m.Name != name || len(r.TLS.VerifiedChains) == 0 {
			continue
		}
		if leaf := r.TLS.VerifiedChains[0][0]; IssuedBeforeJoin(leaf, m) && !n.isJoinPostdated(m) {
			return NotPeerError(fmt.Errorf("the certificate of %s was issued at %s, but the node of that name joined at %s: "+
				"this host was replaced",
				name, pki.IssuedAt(leaf).UTC().Format(time.RFC3339), m.JoinedAt.UTC().Format(time.RFC3339)))
		}
	}
	return nil
}
