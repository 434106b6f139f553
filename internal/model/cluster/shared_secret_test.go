package cluster

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"pgha/internal/base/limit"
	"pgha/internal/model/pki"
	"pgha/tests/kit/freeport"
)

func TestParseSharedSecret(t *testing.T) {
	text := must[string](t)(GenerateSharedSecret())
	want := must[SharedSecret](t)(ParseSharedSecret(text))
	for name, input := range map[string]string{"an end of line": text + "\n", "folded": text[:20] + "\n" + text[20:] + "\n",
		"quotes": `"` + text + "\"\n", "spaces": "  " + text + " "} {
		if got, err := ParseSharedSecret(input); err != nil || got.ID != want.ID || got.token != want.token {
			t.Errorf("%s: %v", name, err)
		}
	}
	if other := must[SharedSecret](t)(ParseSharedSecret(text + "x")); other.ID == want.ID ||
		other.token == want.token || string(other.key) == string(want.key) {
		t.Error("another secret gives the same keys")
	}
	for text, wantMsg := range map[string]string{
		"": "empty", "correct horse battery": "too short: it has 19", strings.Repeat("abc", 20): "only 3 different",
		strings.Repeat("0123456789ab", 1000): "too long",
		"pgha1_ahuwu3aq2er7svucn5iv":         "--token-file", "${random_password.join_secret.result}": "not filled in",
		"{{ lookup('password', 'join_secret') }}": "not filled in",
	} {
		_, err := ParseSharedSecret(text)
		if !errors.Is(err, ErrTokenMalformed) || !strings.Contains(err.Error(), wantMsg) {
			t.Errorf("%.20q: %v, want %q", text, err, wantMsg)
		}
		if len(text) > 12 && strings.Contains(err.Error(), text[:12]) {
			t.Errorf("the error repeats the secret: %v", err)
		}
	}
}

func TestParseSharedSecretRejectsNonSecrets(t *testing.T) {
	const secret = "0123456789abcdefghijklmnopqrstuvwxyz"
	for _, tc := range [][2]string{
		{"# data nodes\n" + secret, "a comment"},
		{secret + " # data nodes", "a comment"},
		{"ERROR: the session has expired, sign in again.", "an error message"},
		{"An error occurred while reading the stored value", "an error message"},
		{"cat: /srv/join.secret: No such file or directory", "an error message"},
		{"@Microsoft.KeyVault(VaultName=shop;SecretName=join)", "reference"},
		{"https://vault.example.com/secrets/join", "reference"},
		{`"$(cat /srv/provisioning/secrets/join)"`, "unexpanded"},
		{"$PRODUCTION_DATABASE_CLUSTER_JOIN_SECRET", "unexpanded"},
	} {
		if _, err := ParseSharedSecret(tc[0] + "\n"); !errors.Is(err, ErrTokenMalformed) || !strings.Contains(err.Error(), tc[1]) {
			t.Errorf("%q: got %v, want %q", tc[0], err, tc[1])
		}
		if _, err := ParseUsedSharedSecret(tc[0]); err != nil {
			t.Errorf("%q on an existing node: %v", tc[0], err)
		}
	}
}

func TestRandomSecretsStayValid(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for range 2000 {
		text := make([]byte, 40)
		for i := range text {
			text[i] = byte('!' + random.IntN('~'-'!'+1))
		}
		want, errUsed := ParseUsedSharedSecret(string(text))
		if got, err := ParseSharedSecret(string(text) + "\n"); errUsed == nil && got.ID != want.ID {
			t.Errorf("%s: %v", text, err)
		}
	}
}

// registerSharedSecret generates a secret and stores its token.
func registerSharedSecret(t *testing.T, s *testServer, spec TokenSpec) SharedSecret {
	t.Helper()
	secret := must[SharedSecret](t)(ParseSharedSecret(must[string](t)(GenerateSharedSecret())))
	tok := must[SharedToken](t)(secret.Token(s.key, s.id.ID, spec, time.Now()))
	for range 2 { // idempotent
		if err := s.store.PutSharedToken(testContext(t), tok, "node1", time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	return secret
}

func TestJoinBySharedSecret(t *testing.T) {
	s := newTestServer(t)
	ctx := testContext(t)
	secret := registerSharedSecret(t, s, TokenSpec{Role: RoleData})
	tok, err := secret.FindToken(ctx, RoleData, []string{"127.0.0.1:1", s.addr}, noRetry)
	if err != nil {
		t.Fatal(err)
	}
	if tok.Pin != s.pin || tok.ClusterID != s.id.ID || tok.Addrs[0] != s.addr || len(tok.Addrs) != 2 {
		t.Errorf("%v: pin %x, %v", tok, tok.Pin, tok.Addrs)
	}
	if _, err := secret.FindToken(ctx, RoleWitness, []string{s.addr}, noRetry); !errors.Is(err, ErrTokenRole) ||
		!strings.Contains(err.Error(), "for a data node") {
		t.Errorf("as a witness: %v", err)
	}
	if _, err := join(t, tok, newJoinRequest(t, "node2", RoleData, 2)); err != nil {
		t.Fatal(err)
	}
	// Like any token, it is single-use, listed and revocable.
	if again, err := secret.FindToken(ctx, RoleData, []string{s.addr}, noRetry); err != nil {
		t.Errorf("a join cannot be repeated: %v", err)
	} else if _, err := join(t, again, newJoinRequest(t, "node3", RoleData, 3)); !errors.Is(err, ErrTokenUsed) {
		t.Errorf("another node: %v", err)
	}
	list, err := s.store.Tokens(ctx)
	if err != nil || len(list) != 1 || !list[0].Shared || list[0].State != TokenUsed || list[0].ID != secret.ID {
		t.Errorf("%+v, %v", list, err)
	}
}

func TestSharedSecretIsRevoked(t *testing.T) {
	s := newTestServer(t)
	secret := registerSharedSecret(t, s, TokenSpec{Role: RoleWitness})
	if err := s.store.RevokeToken(testContext(t), secret.ID); err != nil {
		t.Fatal(err)
	}
	tok, err := secret.FindToken(testContext(t), RoleWitness, []string{s.addr}, noRetry)
	if err == nil {
		_, err = join(t, tok, newJoinRequest(t, "w", RoleWitness, 2))
	}
	if !errors.Is(err, ErrTokenRevoked) {
		t.Errorf("a revoked secret: %v", err)
	}
}

// Polling until the cluster knows the secret must not count as guessing.
func TestFindTokenWaitsForUnknownSecret(t *testing.T) {
	s := newTestServer(t)
	secret := must[SharedSecret](t)(ParseSharedSecret(must[string](t)(GenerateSharedSecret())))
	for range 3 * limit.Burst {
		if _, err := secret.FindToken(testContext(t), RoleData, []string{s.addr}, noRetry); !errors.Is(err, ErrTokenUnknown) {
			t.Fatalf("an unknown secret: %v", err)
		}
	}
	retries := 0
	waitOpts := JoinOptions{RetryTimeout: time.Minute, RetryInterval: time.Millisecond, WaitForCluster: true, Progress: func(string) {
		if retries++; retries == 2 {
			tok := must[SharedToken](t)(secret.Token(s.key, s.id.ID, TokenSpec{Role: RoleData}, time.Now()))
			if err := s.store.PutSharedToken(testContext(t), tok, "node1", time.Now()); err != nil {
				t.Error(err)
			}
		}
	}}
	tok, err := secret.FindToken(testContext(t), RoleData, []string{s.addr}, waitOpts)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := join(t, tok, newJoinRequest(t, "node2", RoleData, 2)); err != nil {
		t.Errorf("after waiting: %v", err)
	}
}

func TestSharedSecretManInTheMiddle(t *testing.T) {
	s := newTestServer(t)
	secret := registerSharedSecret(t, s, TokenSpec{Role: RoleData})
	evil := *s.fixture
	evil.ca = must[*pki.CA](t)(pki.NewCA(s.id.ID, s.id.Name, time.Now()))
	var posts atomic.Int32
	for name, respond := range map[string]func(*http.Request) (any, error){
		"passes on what the member has proved": func(r *http.Request) (any, error) {
			id, nonce := parseChallenge(r)
			return s.srv.HelloFor(r.Context(), netip.Addr{}, id, nonce)
		},
		"makes a proof of its own": func(*http.Request) (any, error) {
			h := s.srv.Hello()
			var err error
			h.Statement, err = signStatement(make([]byte, 32), make([]byte, nonceLen), evil.pin,
				Statement{Node: "node1", ClusterID: s.id.ID, Role: RoleData, Expires: time.Now().Add(time.Hour)})
			return h, err
		},
	} {
		ts := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet || strings.Contains(fmt.Sprint(r.URL, r.Header), secret.token) {
				posts.Add(1)
			}
			v, err := respond(r)
			if err == nil {
				err = json.NewEncoder(w).Encode(v)
			}
			if err != nil {
				t.Error(err)
			}
		}))
		ts.TLS = &tls.Config{Certificates: []tls.Certificate{nodeCert(t, &evil, s.self)}, MinVersion: tls.VersionTLS13}
		ts.StartTLS()
		addr := ts.Listener.Addr().String()
		if _, err := secret.FindToken(testContext(t), RoleData, []string{addr}, noRetry); !errors.Is(err, ErrPinMismatch) ||
			!strings.Contains(err.Error(), "man-in-the-middle") {
			t.Errorf("%s: %v", name, err)
		}
		// The man in the middle does not keep the host from finding a reachable member.
		if tok, err := secret.FindToken(testContext(t), RoleData, []string{addr, s.addr}, noRetry); err != nil || tok.Pin != s.pin {
			t.Errorf("%s, and a member answers: %v", name, err)
		}
		ts.Close()
	}
	if posts.Load() != 0 {
		t.Error("the secret was sent to the man in the middle")
	}
}

func TestSignedStatementCannotBeReplayed(t *testing.T) {
	secret := must[SharedSecret](t)(ParseSharedSecret(must[string](t)(GenerateSharedSecret())))
	nonce, pin := must[[]byte](t)(newNonce()), [32]byte{1}
	signed := must[*SignedStatement](t)(signStatement(secret.key, nonce, pin, Statement{Node: "n1"}))
	if _, ok := secret.verifyStatement(*signed, nonce, pin); !ok {
		t.Fatal("a proof does not hold")
	}
	changed := *signed
	changed.Text = []byte(`{"node":"n2"}`)
	if _, ok := secret.verifyStatement(changed, nonce, pin); ok {
		t.Error("another text has the same proof")
	}
	if _, ok := secret.verifyStatement(*signed, must[[]byte](t)(newNonce()), pin); ok {
		t.Error("an old answer is taken")
	}
	if _, ok := secret.verifyStatement(*signed, nonce, [32]byte{2}); ok {
		t.Error("the answer of another CA is taken")
	}
}

// A witness can neither recover a shared secret from etcd nor sign with it.
func TestWitnessCannotSignStatement(t *testing.T) {
	s := newTestServer(t)
	secret := registerSharedSecret(t, s, TokenSpec{Role: RoleData})
	witness := &Server{Store: NewStore(etcd, s.id.ID), Identity: s.id, Node: "w", Version: "1.2.0",
		Membership: s.members, KnownMembers: func() []Member { return []Member{s.self} }}
	h, err := witness.HelloFor(context.Background(), netip.MustParseAddr("::ffff:127.0.0.1"), secret.ID, make([]byte, nonceLen))
	if err != nil || h.Statement != nil || h.CallerName != "node1" {
		t.Errorf("%+v, %v", h, err)
	}
	for key, value := range dumpEtcd(t) {
		if strings.Contains(value, secret.token) || strings.Contains(value, string(secret.key)) {
			t.Errorf("%s holds the secret", key)
		}
	}
}

func TestWaitingServer(t *testing.T) {
	secret, other := must[SharedSecret](t)(ParseSharedSecret(must[string](t)(GenerateSharedSecret()))),
		must[SharedSecret](t)(ParseSharedSecret(must[string](t)(GenerateSharedSecret())))
	w := &WaitingServer{Node: "n2", Plan: "main n1 n2", Version: "1.2.0", Secrets: []SharedSecret{secret}}
	addr := fmt.Sprintf("127.0.0.1:%d", freeport.Next(t))
	if err := w.Start(must[net.Listener](t)(net.Listen("tcp", addr))); err != nil {
		t.Fatal(err)
	}
	result, err := secret.Probe(testContext(t), addr, JoinOptions{})
	if err != nil || result.Verified == nil || *result.Verified != (Statement{Node: "n2", Plan: "main n1 n2"}) || !result.Waiting {
		t.Errorf("%+v, %v", result, err)
	}
	if result, err := other.Probe(testContext(t), addr, JoinOptions{}); err != nil || result.Verified != nil || !result.Waiting {
		t.Errorf("asked with another secret: %+v, %v", result, err)
	}
	if _, err := secret.FindToken(testContext(t), RoleData, []string{addr}, noRetry); !errors.Is(err, ErrTokenUnknown) ||
		!strings.Contains(err.Error(), "n2 is also waiting") {
		t.Errorf("a token of who waits: %v", err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if err := must[net.Listener](t)(net.Listen("tcp", addr)).Close(); err != nil { // the node needs the port
		t.Error(err)
	}
}
