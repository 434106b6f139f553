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
	"pgha/tests/kit/must"
)

var members = []cluster.Member{{Name: "n1", Role: cluster.RoleData}, {Name: "n2", Role: cluster.RoleData}}

// newTestServer returns the server of a data node, without listeners.
func newTestServer(t *testing.T) *Server {
	t.Helper()
	key, err := cluster.NewSealingKey()
	if err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.DiscardHandler)
	n := node.New(config.Paths{}, config.File{Name: "n1", Role: cluster.RoleData},
		config.State{ClusterID: "6ba7b810-9dad-11d1-80b4-00c04fd430c8"}, log, node.Deps{})
	n.EncryptionKey = &key
	return New(n, log, nil)
}

func tokenSum(s string) string {
	sum := sha256.Sum256([]byte(s))
	return hex.EncodeToString(sum[:])
}

// setCredentials gives the servers the same credentials, hashed at minimal cost.
func setCredentials(t *testing.T, password, token string, servers ...*Server) {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range servers {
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
		s := newTestServer(t)
		a, b := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
		login := func(from netip.Addr, user, password string) error {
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
		if err := login(a, "admin", ""); !errors.Is(err, cluster.ErrUnauthenticated) ||
			!strings.Contains(err.Error(), "pgha admin-password") {
			t.Errorf("before there is a password: %v", err)
		}
		setCredentials(t, "sesame", "token", s)
		s.auth.checkLimiter.SetLimit(rate.Inf)
		for user, password := range map[string]string{"admin": "swordfish", "root": "sesame", "": ""} {
			if err := login(a, user, password); !errors.Is(err, cluster.ErrUnauthenticated) {
				t.Errorf("%q with %q: %v", user, password, err)
			}
		}
		for range limit.Burst - 3 {
			_ = login(a, "admin", "swordfish")
		}
		err := login(a, "admin", "sesame")
		if refusal := (*Refusal)(nil); !errors.As(err, &refusal) || !errors.Is(err, cluster.ErrTooManyAttempts) || refusal.RetryAfter <= 0 {
			t.Errorf("after %d wrong ones: %v", limit.Burst, err)
		}
		if err := login(b, "admin", "sesame"); err != nil {
			t.Errorf("another address is held up too: %v", err)
		}
		// A cached correct password is not rate-limited by failures from the same address, such as behind a proxy.
		if err := login(a, "admin", "sesame"); err != nil {
			t.Errorf("a known password: %v", err)
		}
		if err := login(a, "root", "sesame"); err == nil {
			t.Error("a known password lets another user in")
		}
		setCredentials(t, "next", "token", s)
		if err := login(b, "admin", "sesame"); !errors.Is(err, cluster.ErrUnauthenticated) {
			t.Errorf("the former password: %v", err)
		}
		if r := s.RefusalCounts(); r[refusedUnauthenticated] != limit.Burst+2 || r[refusedRateLimited] != 2 || r[refusedForbidden] != 0 {
			t.Errorf("refusals are counted as %v", r)
		}
	})
}

func TestSessions(t *testing.T) {
	s, other := newTestServer(t), newTestServer(t)
	other.n.EncryptionKey = s.n.EncryptionKey // another data node
	witness := newTestServer(t)
	witness.n.EncryptionKey = nil
	setCredentials(t, "sesame", "token", s, other, witness)
	sign := func(s *Server, ttl time.Duration) string {
		t.Helper()
		token, err := s.SignSession(api.Caller{Name: "admin", Admin: true}, ttl)
		if err != nil {
			t.Fatal(err)
		}
		return token
	}
	good := sign(s, time.Hour)
	for name, c := range map[string]struct {
		server *Server
		token  string
		want   bool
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
		if caller, err := c.server.VerifySession(c.token); (err == nil) != c.want || caller.Admin != c.want ||
			err != nil && !errors.Is(err, cluster.ErrUnauthenticated) {
			t.Errorf("%s: %+v, %v", name, caller, err)
		}
	}
	setCredentials(t, "next", "token", s, other)
	for _, server := range []*Server{s, other} {
		if _, err := server.VerifySession(good); err == nil {
			t.Error("a session outlives the password")
		}
	}
}

func TestRequireReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newTestServer(t)
		s.n.SetWorld(node.World{Members: members})
		setCredentials(t, "sesame", "token", s)
		cert := func(role pki.Role) *tls.ConnectionState { return connectionOf(t, s, role, time.Now()) }
		basicAuth := func(user, password string) func(*http.Request) {
			return func(r *http.Request) { r.SetBasicAuth(user, password) }
		}
		token := func(s string) func(*http.Request) { return func(r *http.Request) { r.Header.Set("Authorization", s) } }
		h := func(w http.ResponseWriter, _ *http.Request) { api.Reply(w, "read", nil) }
		for _, c := range []struct {
			name                 string
			tls                  *tls.ConnectionState
			auth                 func(*http.Request)
			status, scrapeStatus int
		}{
			{"nobody", nil, nil, 401, 401},
			{"a member", cert(pki.RoleNode), nil, 200, 200},
			{"the operator", cert(pki.RoleAdmin), nil, 200, 200},
			{"Patroni", cert(pki.RolePatroni), nil, 401, 401},
			{"Patroni's certificate with the password", cert(pki.RolePatroni), basicAuth("admin", "sesame"), 200, 200},
			{"the password", nil, basicAuth("admin", "sesame"), 200, 200},
			{"a wrong one", nil, basicAuth("admin", "swordfish"), 401, 401},
			{"the token", nil, token("Bearer token"), 401, 200},
			{"the token, in other words", nil, token("bearer  token"), 401, 200},
			{"the token as a password", nil, basicAuth("admin", "token"), 401, 401},
			{"a wrong token", nil, token("Bearer tokem"), 401, 401},
			{"no token", nil, token("Bearer"), 401, 401},
			{"a member with a wrong token", cert(pki.RoleNode), token("Bearer tokem"), 200, 200},
		} {
			for scrapers, want := range map[bool]int{false: c.status, true: c.scrapeStatus} {
				r := httptest.NewRequest(http.MethodGet, "/x", nil)
				if r.TLS = c.tls; c.tls == nil {
					r.TLS = &tls.ConnectionState{}
				}
				if c.auth != nil {
					c.auth(r)
				}
				w := httptest.NewRecorder()
				s.requireReader(h, scrapers).ServeHTTP(w, r)
				if w.Code != want || (w.Code == 401) != (w.Header().Get("WWW-Authenticate") != "") {
					t.Errorf("%s, scrapers %v: %d %s %v, want %d", c.name, scrapers, w.Code, w.Body, w.Header(), want)
				}
			}
		}
		// Repeated wrong tokens are rate-limited. The correct token and members are not.
		get := func(state *tls.ConnectionState, auth string) *httptest.ResponseRecorder {
			r := httptest.NewRequest(http.MethodGet, "/x", nil)
			r.TLS = state
			r.Header.Set("Authorization", auth)
			w := httptest.NewRecorder()
			s.requireReader(h, true).ServeHTTP(w, r)
			return w
		}
		for range limit.Burst {
			get(&tls.ConnectionState{}, "Bearer wrong")
		}
		if w := get(&tls.ConnectionState{}, "Bearer wrong"); w.Code != 429 || w.Header().Get("Retry-After") == "" {
			t.Errorf("after many wrong tokens: %d %v", w.Code, w.Header())
		}
		if w := get(&tls.ConnectionState{}, "Bearer token"); w.Code != 200 {
			t.Errorf("the right token is held up: %d %s", w.Code, w.Body)
		}
		if w := get(cert(pki.RoleNode), "Bearer wrong"); w.Code != 200 {
			t.Errorf("a member is held up: %d %s", w.Code, w.Body)
		}
		// The operator's certificate of a former member grants no access.
		s.n.SetWorld(node.World{Members: members[1:]})
		if w := get(cert(pki.RoleAdmin), ""); w.Code != 401 {
			t.Errorf("the operator's certificate of a former member: %d", w.Code)
		}
	})
}

func TestSessionFromFastClockEnds(t *testing.T) {
	issued := time.Now()
	claims := sessionClaims{Begins: issued.Unix(), Ends: issued.Add(time.Hour).Unix()}
	if !claims.isValid(issued.Add(-time.Second)) || claims.isValid(issued.AddDate(-1, 0, 0)) {
		t.Error("a session must survive a small correction of the clock, and end with a large one")
	}
}

// connectionOf returns a verified connection with a new certificate of n1.
func connectionOf(t *testing.T, s *Server, role pki.Role, issued time.Time) *tls.ConnectionState {
	t.Helper()
	id := pki.Identity{ClusterID: s.n.State.ClusterID, Node: "n1", Role: role}
	ca, err := pki.NewCA(id.ClusterID, "shop", issued)
	must.Succeed(t, err)
	_, csr, err := pki.NewKeyAndCSR(id.Node)
	must.Succeed(t, err)
	signed, err := ca.Sign(csr, pki.LeafSpec{Identity: id, CommonName: id.Node}, issued)
	must.Succeed(t, err)
	block, _ := pem.Decode(signed)
	leaf, err := x509.ParseCertificate(block.Bytes)
	must.Succeed(t, err)
	return &tls.ConnectionState{PeerCertificates: []*x509.Certificate{leaf}, VerifiedChains: [][]*x509.Certificate{{leaf}}}
}

func TestCertificateMustFitMember(t *testing.T) {
	joined := time.Now()
	earlier := joined.Add(-time.Hour)
	for _, tc := range []struct {
		name   string
		role   pki.Role
		issued time.Time
		listed cluster.NodeRole
		access node.Access
		want   bool
	}{
		{"a data node", pki.RoleNode, joined, cluster.RoleData, node.DataMembers, true},
		{"a witness", pki.RoleWitness, joined, cluster.RoleWitness, node.Members, true},
		{"a witness listed as a data node", pki.RoleWitness, joined, cluster.RoleData, node.DataMembers, false},
		{"a data node listed as a witness", pki.RoleNode, joined, cluster.RoleWitness, node.DataMembers, false},
		{"a replaced host", pki.RoleNode, earlier, cluster.RoleData, node.Members, false},
		{"the operator", pki.RoleAdmin, joined, cluster.RoleData, node.Readers, true},
		{"the operator of a replaced host", pki.RoleAdmin, earlier, cluster.RoleData, node.Readers, false},
	} {
		s := newTestServer(t)
		s.n.SetWorld(node.World{Members: []cluster.Member{{Name: "n1", Role: tc.listed, JoinedAt: joined}}})
		served := false
		endpoint := tc.access.Allow("GET /x", func(http.ResponseWriter, *http.Request) { served = true })
		w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/x", nil)
		r.TLS = connectionOf(t, s, tc.role, tc.issued)
		s.withAccessControl(endpoint).ServeHTTP(w, r)
		if served != tc.want {
			t.Errorf("%s: %d %s", tc.name, w.Code, w.Body)
		}
	}
}
