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

// Why the API has refused somebody, for the count of them.
const (
	refusedUnauthenticated = "unauthenticated" // no or wrong credentials
	refusedForbidden       = "forbidden"       // they are for something else
	refusedRateLimited     = "rate_limited"    // too many wrong ones before
)

// Refusal says why somebody is not let in. It is a [*cluster.Error] to errors.As.
type Refusal struct {
	Code    cluster.Code // CodeUnauthenticated, CodeForbidden or CodeTooManyAttempts
	Message string       // for who asks; it holds no secret
	// RetryAfter is how long he has to wait, after CodeTooManyAttempts.
	RetryAfter time.Duration
	// Missing is set where nothing was presented that could be wrong.
	Missing bool
}

// Error implements error.
func (r *Refusal) Error() string { return r.Message }

// Unwrap gives what the API answers with.
func (r *Refusal) Unwrap() error { return &cluster.Error{Code: r.Code, Message: r.Message} }

// Passwords that are checked at a time, by all callers together: each takes a tenth
// of a second of a processor, which the gate needs more than they do.
const (
	checksASecond = 4
	checksBurst   = 8
)

// doorkeeper remembers who was refused, and what was right.
type doorkeeper struct {
	fails limit.Failures // wrong secrets, which hold up who has tried them
	told  limit.Failures // refusals of any kind, for the log alone
	slow  chan struct{}  // held while a password is checked
	pace  *rate.Limiter
	key   [sha256.Size]byte // of this process alone

	mu      sync.Mutex
	right   [sha256.Size]byte // of the password that was right last, by key
	refused map[string]uint64 // by reason
}

// print recognizes a password that was right against a hash.
func (d *doorkeeper) print(hash, password string) (out [sha256.Size]byte) {
	mac := hmac.New(sha256.New, d.key[:])
	_, _ = fmt.Fprintf(mac, "%d %s%s", len(hash), hash, password) // a hash takes everything
	copy(out[:], mac.Sum(nil))
	return out
}

func (d *doorkeeper) wasRight(print [sha256.Size]byte) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return hmac.Equal(d.right[:], print[:])
}

// Refusals are how many callers were refused, by reason.
func (s *Server) Refusals() map[string]uint64 {
	s.doors.mu.Lock()
	defer s.doors.mu.Unlock()
	out := map[string]uint64{refusedUnauthenticated: 0, refusedForbidden: 0, refusedRateLimited: 0}
	maps.Copy(out, s.doors.refused)
	return out
}

// turnedAway counts a refusal, and logs it if its source was not refused lately.
func (s *Server) turnedAway(from netip.Addr, err error) {
	reason := refusedForbidden
	switch {
	case errors.Is(err, cluster.ErrUnauthenticated):
		reason = refusedUnauthenticated
	case errors.Is(err, cluster.ErrTooManyAttempts):
		reason = refusedRateLimited
	}
	s.doors.mu.Lock()
	if s.doors.refused == nil {
		s.doors.refused = map[string]uint64{}
	}
	s.doors.refused[reason]++
	s.doors.mu.Unlock()
	if s.doors.told.Record(from, time.Now()) {
		s.n.Log.Warn("refused a caller of the API; more from there is counted, not logged", "remote", from, "reason", err)
	}
}

// remoteAddr is where a request comes from.
func remoteAddr(r *http.Request) netip.Addr {
	ap, _ := netip.ParseAddrPort(r.RemoteAddr) // without one, it shares its limits with its like
	return ap.Addr().Unmap()
}

// Authenticate tells which person a request is from: by the operator's certificate,
// or by user and password. The error is a [*Refusal]; a wrong password is counted,
// logged and holds up its source.
func (s *Server) Authenticate(r *http.Request) (api.Caller, error) {
	if c, ok := s.byCertificate(r); ok {
		return c, nil
	}
	if user, password, ok := r.BasicAuth(); ok {
		return s.CheckPassword(r.Context(), remoteAddr(r), user, password)
	}
	return api.Caller{}, &Refusal{
		Code: cluster.CodeUnauthenticated, Missing: true,
		Message: fmt.Sprintf("this needs user %s and the password that pgha admin-password shows on a data node, or the operator's certificate", cluster.AdminUser),
	}
}

// byCertificate takes the operator's certificate of a data node that is a member.
func (s *Server) byCertificate(r *http.Request) (api.Caller, bool) {
	if r.TLS == nil {
		return api.Caller{}, false
	}
	id, err := pki.PeerIdentity(*r.TLS)
	if err != nil || id.ClusterID != s.n.State.ClusterID || id.Role != pki.RoleAdmin || !s.onRoster(id.Node) || s.n.CheckNotReplaced(r, id.Node) != nil {
		return api.Caller{}, false
	}
	return api.Caller{Name: "root@" + id.Node, Admin: true, Operator: true}, true
}

// CheckPassword tells who logs in from addr. The error is a [*Refusal], or ctx's. A
// wrong password is counted, logged and holds up its source: ten at once, then one
// in six seconds.
func (s *Server) CheckPassword(ctx context.Context, addr netip.Addr, user, password string) (api.Caller, error) {
	err := s.checkPassword(ctx, addr, user, password)
	if err == nil {
		return api.Caller{Name: cluster.AdminUser, Admin: true}, nil
	}
	if refusal := (*Refusal)(nil); errors.As(err, &refusal) {
		s.turnedAway(addr, err)
	}
	return api.Caller{}, err
}

func (s *Server) checkPassword(ctx context.Context, addr netip.Addr, user, password string) error {
	c := s.n.World().Credentials[cluster.CredentialAdmin]
	if c.Hash == "" {
		return &Refusal{Code: cluster.CodeUnauthenticated, Message: "there is no password yet: pgha admin-password on a data node makes one"}
	}
	print := s.doors.print(c.Hash, password)
	if user == cluster.AdminUser && s.doors.wasRight(print) {
		return nil
	}
	select {
	case s.doors.slow <- struct{}{}:
		defer func() { <-s.doors.slow }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if wait := s.doors.fails.RetryAfter(addr, time.Now()); wait > 0 {
		return tooMany(wait)
	}
	if !s.doors.pace.Allow() {
		return &Refusal{Code: cluster.CodeTooManyAttempts, Message: "too many are logging in at once: wait a second", RetryAfter: time.Second}
	}
	if right := c.Matches(password); !right || user != cluster.AdminUser {
		s.doors.fails.Record(addr, time.Now())
		return &Refusal{Code: cluster.CodeUnauthenticated, Message: fmt.Sprintf("wrong user or password: the user is %s, and pgha admin-password shows the password on a data node", cluster.AdminUser)}
	}
	s.doors.mu.Lock()
	s.doors.right = print
	s.doors.mu.Unlock()
	return nil
}

func tooMany(wait time.Duration) *Refusal {
	wait = wait.Round(time.Second) + time.Second
	return &Refusal{Code: cluster.CodeTooManyAttempts, Message: fmt.Sprintf("too many wrong attempts from this address: wait %s", wait), RetryAfter: wait}
}

// checkScraper takes the token of monitoring systems. A right one is never held up.
func (s *Server) checkScraper(addr netip.Addr, token string) error {
	if s.n.World().Credentials[cluster.CredentialScrape].Matches(token) {
		return nil
	}
	if wait := s.doors.fails.RetryAfter(addr, time.Now()); wait > 0 {
		return tooMany(wait)
	}
	s.doors.fails.Record(addr, time.Now())
	return &Refusal{Code: cluster.CodeUnauthenticated, Message: "wrong token: pgha scrape-token shows the present one on a data node"}
}
