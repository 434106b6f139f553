package server

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"pgha/api"
	"pgha/internal/base/limit"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
)

// Reasons by which refusals are counted.
const (
	refusedUnauthenticated = "unauthenticated" // no or wrong credentials
	refusedForbidden       = "forbidden"       // the credentials do not grant this access
	refusedRateLimited     = "rate_limited"    // too many failed attempts
)

// Refusal explains why a caller was denied access. It unwraps to a [*cluster.Error].
type Refusal struct {
	Code    cluster.Code // CodeUnauthenticated, CodeForbidden or CodeTooManyAttempts
	Message string       // for the caller; contains no secret
	// RetryAfter is how long the caller must wait after CodeTooManyAttempts.
	RetryAfter time.Duration
	// NoCredentials is set if the request presented none.
	NoCredentials bool
}

// Error implements error.
func (r *Refusal) Error() string { return r.Message }

// Unwrap returns the error that the API sends.
func (r *Refusal) Unwrap() error { return &cluster.Error{Code: r.Code, Message: r.Message} }

// The rate limit for password checks, across all callers. Each takes 100 ms of CPU, which must not starve the gate.
const (
	passwordChecksPerSecond = 4
	passwordCheckBurst      = 8
)

// authState holds the rate limiters, the refusal counts and the last verified password's HMAC.
type authState struct {
	failures     limit.Failures // wrong secrets, to rate-limit their source
	logLimiter   limit.Failures // all refusals, only to limit logging
	checkSem     chan struct{}  // held while a password is checked
	checkLimiter *rate.Limiter
	key          [sha256.Size]byte // random per process

	mu          sync.Mutex
	verifiedMAC [sha256.Size]byte // of the last correct password
	refused     map[string]uint64 // by reason
}

// passwordMAC returns an HMAC of a password and its hash, to cache a successful check.
func (a *authState) passwordMAC(hash, password string) (out [sha256.Size]byte) {
	mac := hmac.New(sha256.New, a.key[:])
	_, _ = fmt.Fprintf(mac, "%d %s%s", len(hash), hash, password) // hash writes never fail
	copy(out[:], mac.Sum(nil))
	return out
}

func (a *authState) isVerified(mac [sha256.Size]byte) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return hmac.Equal(a.verifiedMAC[:], mac[:])
}

// RefusalCounts returns the number of refused requests by reason.
func (s *Server) RefusalCounts() map[string]uint64 {
	s.auth.mu.Lock()
	defer s.auth.mu.Unlock()
	out := map[string]uint64{refusedUnauthenticated: 0, refusedForbidden: 0, refusedRateLimited: 0}
	maps.Copy(out, s.auth.refused)
	return out
}

// recordRefusal counts a refusal, and logs it unless its source was refused recently.
func (s *Server) recordRefusal(from netip.Addr, err error) {
	reason := refusedForbidden
	switch {
	case errors.Is(err, cluster.ErrUnauthenticated):
		reason = refusedUnauthenticated
	case errors.Is(err, cluster.ErrTooManyAttempts):
		reason = refusedRateLimited
	}
	s.auth.mu.Lock()
	if s.auth.refused == nil {
		s.auth.refused = map[string]uint64{}
	}
	s.auth.refused[reason]++
	s.auth.mu.Unlock()
	if s.auth.logLimiter.Record(from, time.Now()) {
		s.n.Log.Warn("refused a caller of the API; more from there is counted, not logged", "remote", from, "reason", err)
	}
}

func remoteAddr(r *http.Request) netip.Addr {
	ap, _ := netip.ParseAddrPort(r.RemoteAddr) // requests without an address share one limit
	return ap.Addr().Unmap()
}

// Authenticate identifies the user of a request by the operator's certificate, or by user name and password. The error is a
// [*Refusal]. A wrong password is counted, logged and rate-limited by source.
func (s *Server) Authenticate(r *http.Request) (api.Caller, error) {
	if c, ok := s.authenticateCert(r); ok {
		return c, nil
	}
	if user, password, ok := r.BasicAuth(); ok {
		return s.CheckPassword(r.Context(), remoteAddr(r), user, password)
	}
	return api.Caller{}, &Refusal{
		Code: cluster.CodeUnauthenticated, NoCredentials: true,
		Message: fmt.Sprintf("this needs user %s and the password that pgha admin-password shows on a data node, or the operator's certificate", cluster.AdminUser),
	}
}

// authenticateCert accepts the operator's certificate of a current data member.
func (s *Server) authenticateCert(r *http.Request) (api.Caller, bool) {
	if r.TLS == nil {
		return api.Caller{}, false
	}
	id, err := pki.PeerIdentity(*r.TLS)
	if err != nil || id.ClusterID != s.n.State.ClusterID || id.Role != pki.RoleAdmin ||
		!s.isMember(id.Node) || s.n.CheckNotReplaced(r, id.Node) != nil {
		return api.Caller{}, false
	}
	return api.Caller{Name: "root@" + id.Node, Admin: true, Operator: true}, true
}

// CheckPassword authenticates a login from addr. The error is a [*Refusal] or ctx's error. A wrong password is counted, logged
// and rate-limited by source: a burst of ten, then one every six seconds.
func (s *Server) CheckPassword(ctx context.Context, addr netip.Addr, user, password string) (api.Caller, error) {
	err := s.checkPassword(ctx, addr, user, password)
	if err == nil {
		return api.Caller{Name: cluster.AdminUser, Admin: true}, nil
	}
	if refusal := (*Refusal)(nil); errors.As(err, &refusal) {
		s.recordRefusal(addr, err)
	}
	return api.Caller{}, err
}

func (s *Server) checkPassword(ctx context.Context, addr netip.Addr, user, password string) error {
	c := s.n.World().Credentials[cluster.CredentialAdmin]
	if c.Hash == "" {
		return &Refusal{Code: cluster.CodeUnauthenticated,
			Message: "there is no password yet: pgha admin-password on a data node makes one"}
	}
	// The cache precedes the rate limit, so that wrong attempts cannot lock the operator out. The password is random and too long to guess.
	mac := s.auth.passwordMAC(c.Hash, password)
	if user == cluster.AdminUser && s.auth.isVerified(mac) {
		return nil
	}
	select {
	case s.auth.checkSem <- struct{}{}:
		defer func() { <-s.auth.checkSem }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if wait := s.auth.failures.RetryAfter(addr, time.Now()); wait > 0 {
		return rateLimitRefusal(wait)
	}
	if !s.auth.checkLimiter.Allow() {
		return &Refusal{Code: cluster.CodeTooManyAttempts,
			Message: "too many concurrent logins: wait a second", RetryAfter: time.Second}
	}
	if matches := c.Matches(password); !matches || user != cluster.AdminUser {
		s.auth.failures.Record(addr, time.Now())
		return &Refusal{Code: cluster.CodeUnauthenticated,
			Message: fmt.Sprintf("wrong user or password: the user is %s, and pgha admin-password shows the password on a data node", cluster.AdminUser)}
	}
	s.auth.mu.Lock()
	s.auth.verifiedMAC = mac
	s.auth.mu.Unlock()
	return nil
}

func rateLimitRefusal(wait time.Duration) *Refusal {
	wait = wait.Round(time.Second) + time.Second
	return &Refusal{Code: cluster.CodeTooManyAttempts,
		Message: fmt.Sprintf("too many wrong attempts from this address: wait %s", wait), RetryAfter: wait}
}

// checkScrapeToken verifies the monitoring token. A correct token is never rate-limited.
func (s *Server) checkScrapeToken(addr netip.Addr, token string) error {
	if s.n.World().Credentials[cluster.CredentialScrape].Matches(token) {
		return nil
	}
	if wait := s.auth.failures.RetryAfter(addr, time.Now()); wait > 0 {
		return rateLimitRefusal(wait)
	}
	s.auth.failures.Record(addr, time.Now())
	return &Refusal{Code: cluster.CodeUnauthenticated, Message: "wrong token: pgha scrape-token shows the present one on a data node"}
}
