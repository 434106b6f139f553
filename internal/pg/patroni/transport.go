package patroni

import (
	"crypto/tls"
	"net/http"
	"time"
)

const (
	// keepAliveHeader asks the launcher's pgha_keepalive to keep the connection open. An unpatched Patroni ignores it.
	keepAliveHeader = "Pgha-Keep-Alive"
	// idleConnTimeout is shorter than that of the launcher.
	idleConnTimeout  = 10 * time.Second
	handshakeTimeout = 10 * time.Second
)

// transport keeps connections for reads. A change gets a new one, because it could not be repeated if a kept one turned out closed.
type transport struct{ reads, changes *http.Transport }

func newTransport(c *tls.Config) transport {
	return transport{
		reads:   &http.Transport{TLSClientConfig: c, TLSHandshakeTimeout: handshakeTimeout, IdleConnTimeout: idleConnTimeout},
		changes: &http.Transport{TLSClientConfig: c, TLSHandshakeTimeout: handshakeTimeout, DisableKeepAlives: true},
	}
}

// RoundTrip implements [http.RoundTripper].
func (t transport) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Method != http.MethodGet {
		return t.changes.RoundTrip(r)
	}
	kept := r.Clone(r.Context())
	kept.Header.Set(keepAliveHeader, "1")
	resp, err := t.reads.RoundTrip(kept)
	if err != nil || !isOutOfDate(resp.TLS, time.Now()) {
		return resp, err
	}
	// A kept connection must not hide that all new ones fail, as after a step of the clock.
	_ = resp.Body.Close()
	return t.changes.RoundTrip(r)
}

// isOutOfDate reports whether the server's certificate is not valid at a time.
func isOutOfDate(s *tls.ConnectionState, now time.Time) bool {
	if s == nil || len(s.PeerCertificates) == 0 {
		return false
	}
	leaf := s.PeerCertificates[0]
	return now.Before(leaf.NotBefore) || now.After(leaf.NotAfter)
}
