package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
)

// probeClock reads the clock of a member whose report could not be fetched, because a wrong clock on either side breaks TLS. The
// request is anonymous, and only the response's Date header is used, which every version sends even while it has no etcd.
func (p *Peers) probeClock(ctx context.Context, m cluster.Member, fetchErr error) {
	if p.n.Certs == nil {
		return // no answer could be verified
	}
	var netErr *net.OpError
	if errors.As(fetchErr, &netErr) && netErr.Op == "dial" || errors.Is(fetchErr, context.DeadlineExceeded) {
		return // the member is down, and a second attempt would only delay the caller
	}
	ctx, cancel := context.WithTimeout(ctx, PeerTimeout+SiteDelay)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodHead, "https://"+m.APIAddr()+cluster.PathHello, nil)
	if err != nil {
		return
	}
	transport := &http.Transport{
		TLSClientConfig: p.n.Certs.UndatedConfig(m.Name), TLSHandshakeTimeout: PeerTimeout + SiteDelay, DisableKeepAlives: true,
	}
	sent := time.Now()
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return // the clock stays unknown
	}
	_ = resp.Body.Close()
	if shown, err := http.ParseTime(resp.Header.Get("Date")); err == nil {
		shown = shown.Add(time.Second / 2) // the header is rounded down
		p.storeClock(m.Name, sent, clockReading{shown: shown, certificate: pki.ValidityOf(resp.TLS.PeerCertificates...)})
	}
}

// LockedOut returns the members that run, but cannot talk to this node because one side rejects the dates of the other's certificate.
// The values are the periods of the members' certificates.
func (n *Node) LockedOut() map[string]pki.Validity {
	out := map[string]pki.Validity{}
	for name, shown := range n.Clocks().Times {
		n.Peers.mu.Lock()
		theirs := n.Peers.clocks[name].certificate
		n.Peers.mu.Unlock()
		if !theirs.NotAfter.IsZero() && (theirs.Excludes(time.Now()) || n.Certs.Validity().Excludes(shown)) {
			out[name] = theirs
		}
	}
	return out
}
