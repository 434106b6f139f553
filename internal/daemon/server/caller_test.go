package server

import (
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/crypto/bcrypt"
	"golang.org/x/time/rate"

	"pgha/api"
	"pgha/internal/base/limit"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/node"
)

var members = []cluster.Member{{Name: "n1", Role: cluster.RoleData}, {Name: "n2", Role: cluster.RoleData}}

// bare is the server of a data node that listens nowhere.
func bare(t *testing.T) *Server {
	t.Helper()
	key, err := cluster.NewSealingKey()
	if err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	n := node.New(config.Paths{}, config.File{Name: "n1", Role: cluster.RoleData}, config.State{ClusterID: "6ba7b810-9dad-11d1-80b4-00c04fd430c8"}, log, node.Host{})
	n.EncryptionKey = &key
	return New(n, log, nil)
}

func tokenSum(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:])
}

// withPassword gives nodes the credentials of a cluster, cheap ones to check.
func withPassword(t *testing.T, password, token string, all ...*Server) {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		w := s.n.World()
		w.Credentials = map[cluster.CredentialKind]cluster.Credential{
			cluster.CredentialAdmin:  {Kind: cluster.CredentialAdmin, Hash: string(hash)},
			cluster.CredentialScrape: {Kind: cluster.CredentialScrape, Hash: tokenSum(token)},
		}
		s.n.SetWorld(w)
	}
}

func TestCheckPassword(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := bare(t)
		a, b := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
		try := func(from netip.Addr, user, password string) error {
			t.Helper()
			c, err := s.CheckPassword(t.Context(), from, user, password)
			if (err == nil) != c.Admin {
				t.Errorf("%s is %+v, %v", user, c, err)
			}
			if err != nil && password != "" && strings.Contains(err.Error(), password) {
				t.Errorf("the error holds the password: %v", err)
			}
			return err
		}
		if err := try(a, "admin", ""); !errors.Is(err, cluster.ErrUnauthenticated) || !strings.Contains(err.Error(), "pgha admin-password") {
			t.Errorf("before there is a password: %v", err)
		}
		withPassword(t, "sesame", "token", s)
		s.doors.pace.SetLimit(rate.Inf)
		for user, password := range map[string]string{"admin": "swordfish", "root": "sesame", "": ""} {
			if err := try(a, user, password); !errors.Is(err, cluster.ErrUnauthenticated) {
				t.Errorf("%q with %q: %v", user, password, err)
			}
		}
		for range limit.Burst - 3 {
			_ = try(a, "admin", "swordfish")
		}
		err := try(a, "admin", "sesame")
		if refusal := (*Refusal)(nil); !errors.As(err, &refusal) || !errors.Is(err, cluster.ErrTooManyAttempts) || refusal.RetryAfter <= 0 {
			t.Errorf("after %d wrong ones: %v", limit.Burst, err)
		}
		if err := try(b, "admin", "sesame"); err != nil {
			t.Errorf("another address is held up too: %v", err)
		}
		// What was right is not held up, whatever else comes from there, as through a proxy.
		if err := try(a, "admin", "sesame"); err != nil {
			t.Errorf("a known password: %v", err)
		}
		if err := try(a, "root", "sesame"); err == nil {
			t.Error("a known password lets another user in")
		}
		withPassword(t, "next", "token", s)
		if err := try(b, "admin", "sesame"); !errors.Is(err, cluster.ErrUnauthenticated) {
			t.Errorf("the former password: %v", err)
		}
		if r := s.Refusals(); r[refusedUnauthenticated] != limit.Burst+2 || r[refusedRateLimited] != 2 || r[refusedForbidden] != 0 {
			t.Errorf("refusals are counted as %v", r)
		}
	})
}

func TestSessions(t *testing.T) {
	s, other := bare(t), bare(t)
	other.n.EncryptionKey = s.n.EncryptionKey // another data node
	witness := bare(t)
	witness.n.EncryptionKey = nil
	withPassword(t, "sesame", "token", s, other, witness)
	sign := func(s *Server, lasts time.Duration) string {
		t.Helper()
		token, err := s.SignSession(api.Caller{Name: "admin", Admin: true}, lasts)
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	good := sign(s, time.Hour)
	for name, c := range map[string]struct {
		at    *Server
		token string
		want  bool
	}{
		"where it was made":       {s, good, true},
		"on the other data node":  {other, good, true},
		"on a witness":            {witness, good, false},
		"a witness's on itself":   {witness, sign(witness, time.Hour), true},
		"a witness's elsewhere":   {s, sign(witness, time.Hour), false},
		"one that has ended":      {s, sign(s, -time.Second), false},
		"nothing":                 {s, "", false},
		"no token":                {s, "?", false},
		"a changed signature":     {s, "AAAA" + good[4:], false},
		"a changed text":          {s, good[:len(good)-4] + "AAAA", false},
		"a text without anything": {s, good[:42], false},
	} {
		if who, err := c.at.OpenSession(c.token); (err == nil) != c.want || who.Admin != c.want || err != nil && !errors.Is(err, cluster.ErrUnauthenticated) {
			t.Errorf("%s: %+v, %v", name, who, err)
		}
	}
	withPassword(t, "next", "token", s, other)
	for _, at := range []*Server{s, other} {
		if _, err := at.OpenSession(good); err == nil {
			t.Error("a session outlives the password")
		}
	}
}

// Who may read, and what the others are told.
func TestReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := bare(t)
		s.n.SetWorld(node.World{Members: members})
		withPassword(t, "sesame", "token", s)
		ca, err := pki.NewCA(s.n.State.ClusterID, "shop", time.Now())
		if err != nil {
			t.Fatal(err)
		}
		cert := func(role pki.Role) *tls.ConnectionState {
			id := pki.Identity{ClusterID: s.n.State.ClusterID, Node: "n1", Role: role}
			_, csr, err := pki.NewKeyAndCSR(id.Node)
			if err != nil {
				t.Fatal(err)
			}
			signed, err := ca.Sign(csr, pki.LeafSpec{Identity: id, CommonName: id.Node}, time.Now())
			if err != nil {
				t.Fatal(err)
			}
			block, _ := pem.Decode(signed)
			leaf, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				t.Fatal(err)
			}
			return &tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}, VerifiedChains: [][]*x509.Certificate{{leaf}}}
		}
		as := func(user, password string) func(*http.Request) {
			return func(r *http.Request) { r.SetBasicAuth(user, password) }
		}
		token := func(s string) func(*http.Request) { return func(r *http.Request) { r.Header.Set("Authorization", s) } }
		h := func(w http.ResponseWriter, _ *http.Request) { api.Reply(w, "read", nil) }
		for _, c := range []struct {
			name             string
			tls              *tls.ConnectionState
			with             func(*http.Request)
			status, toScrape int
		}{
			{"nobody", nil, nil, 401, 401},
			{"a member", cert(pki.RoleNode), nil, 200, 200},
			{"the operator", cert(pki.RoleAdmin), nil, 200, 200},
			{"Patroni", cert(pki.RolePatroni), nil, 401, 401},
			{"Patroni's certificate with the password", cert(pki.RolePatroni), as("admin", "sesame"), 200, 200},
			{"the password", nil, as("admin", "sesame"), 200, 200},
			{"a wrong one", nil, as("admin", "swordfish"), 401, 401},
			{"the token", nil, token("Bearer token"), 401, 200},
			{"the token, in other words", nil, token("bearer  token"), 401, 200},
			{"the token as a password", nil, as("admin", "token"), 401, 401},
			{"a wrong token", nil, token("Bearer tokem"), 401, 401},
			{"no token", nil, token("Bearer"), 401, 401},
			{"a member with a wrong token", cert(pki.RoleNode), token("Bearer tokem"), 200, 200},
		} {
			for scrapers, want := range map[bool]int{false: c.status, true: c.toScrape} {
				r := httptest.NewRequest(http.MethodGet, "/x", nil)
				if r.TLS = c.tls; c.tls == nil {
					r.TLS = &tls.ConnectionState{}
				}
				if c.with != nil {
					c.with(r)
				}
				w := httptest.NewRecorder()
				s.readersOnly(h, scrapers).ServeHTTP(w, r)
				if w.Code != want || (w.Code == 401) != (w.Header().Get("WWW-Authenticate") != "") {
					t.Errorf("%s, scrapers %v: %d %s %v, want %d", c.name, scrapers, w.Code, w.Body, w.Header(), want)
				}
			}
		}
		// Who goes on with wrong ones is told to wait. The right token and members go on.
		ask := func(state *tls.ConnectionState, with string) *httptest.ResponseRecorder {
			r := httptest.NewRequest(http.MethodGet, "/x", nil)
			r.TLS = state
			r.Header.Set("Authorization", with)
			w := httptest.NewRecorder()
			s.readersOnly(h, true).ServeHTTP(w, r)
			return w
		}
		for range limit.Burst {
			ask(&tls.ConnectionState{}, "Bearer wrong")
		}
		if w := ask(&tls.ConnectionState{}, "Bearer wrong"); w.Code != 429 || w.Header().Get("Retry-After") == "" {
			t.Errorf("after many wrong tokens: %d %v", w.Code, w.Header())
		}
		if w := ask(&tls.ConnectionState{}, "Bearer token"); w.Code != 200 {
			t.Errorf("the right token is held up: %d %s", w.Code, w.Body)
		}
		if w := ask(cert(pki.RoleNode), "Bearer wrong"); w.Code != 200 {
			t.Errorf("a member is held up: %d %s", w.Code, w.Body)
		}
		// The operator's certificate of a host that is no member any more opens nothing.
		s.n.SetWorld(node.World{Members: members[1:]})
		if w := ask(cert(pki.RoleAdmin), ""); w.Code != 401 {
			t.Errorf("the operator's certificate of a former member: %d", w.Code)
		}
	})
}
