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
	"pgha/tests/freeport"
)

func TestParseSharedSecret(t *testing.T) {
	text := must[string](t)(NewSharedText())
	want := must[SharedSecret](t)(ParseSharedSecret(text))
	for name, as := range map[string]string{"an end of line": text + "\n", "folded": text[:20] + "\n" + text[20:] + "\n", "quotes": `"` + text + "\"\n", "spaces": "  " + text + " "} {
		if got, err := ParseSharedSecret(as); err != nil || got.ID != want.ID || got.token != want.token {
			t.Errorf("%s: %v", name, err)
		}
	}
	if other := must[SharedSecret](t)(ParseSharedSecret(text + "x")); other.ID == want.ID || other.token == want.token || string(other.key) == string(want.key) {
		t.Error("another secret gives the same keys")
	}
	for text, says := range map[string]string{
		"": "empty", "correct horse battery": "too short: it has 19", strings.Repeat("abc", 20): "only 3 different", strings.Repeat("0123456789ab", 1000): "too long",
		"pgha1_ahuwu3aq2er7svucn5iv": "--token-file", "${random_password.join_secret.result}": "not filled in", "{{ lookup('password', 'join_secret') }}": "not filled in",
	} {
		_, err := ParseSharedSecret(text)
		if !errors.Is(err, ErrTokenMalformed) || !strings.Contains(err.Error(), says) {
			t.Errorf("%.20q: %v, want %q", text, err, says)
		}
		if len(text) > 12 && strings.Contains(err.Error(), text[:12]) {
			t.Errorf("the error repeats the secret: %v", err)
		}
	}
}

func TestTextThatIsNoSecret(t *testing.T) {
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

// offered makes a secret, and has the cluster know it.
func offered(t *testing.T, s *site, spec TokenSpec) SharedSecret {
	t.Helper()
	secret := must[SharedSecret](t)(ParseSharedSecret(must[string](t)(NewSharedText())))
	tok := must[SharedToken](t)(secret.Token(s.key, s.id.ID, spec, time.Now()))
	for range 2 { // again it changes nothing
		if err := s.store.PutSharedToken(testContext(t), tok, "node1", time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	return secret
}

func TestJoinBySharedSecret(t *testing.T) {
	s := newSite(t)
	ctx := testContext(t)
	secret := offered(t, s, TokenSpec{Role: RoleData})
	tok, err := secret.FindToken(ctx, RoleData, []string{"127.0.0.1:1", s.addr}, oneRound)
	if err != nil {
		t.Fatal(err)
	}
	if tok.Pin != s.pin || tok.ClusterID != s.id.ID || tok.Addrs[0] != s.addr || len(tok.Addrs) != 2 {
		t.Errorf("%v: pin %x, %v", tok, tok.Pin, tok.Addrs)
	}
	if _, err := secret.FindToken(ctx, RoleWitness, []string{s.addr}, oneRound); !errors.Is(err, ErrTokenRole) || !strings.Contains(err.Error(), "for a data node") {
		t.Errorf("as a witness: %v", err)
	}
	if _, err := join(t, tok, request(t, "node2", RoleData, 2)); err != nil {
		t.Fatal(err)
	}
	// It is a token like others: for one node, listed, revocable.
	if again, err := secret.FindToken(ctx, RoleData, []string{s.addr}, oneRound); err != nil {
		t.Errorf("a join cannot be repeated: %v", err)
	} else if _, err := join(t, again, request(t, "node3", RoleData, 3)); !errors.Is(err, ErrTokenUsed) {
		t.Errorf("another node: %v", err)
	}
	list, err := s.store.Tokens(ctx)
	if err != nil || len(list) != 1 || !list[0].Shared || list[0].State != TokenUsed || list[0].ID != secret.ID {
		t.Errorf("%+v, %v", list, err)
	}
}

func TestSharedSecretIsRevoked(t *testing.T) {
	s := newSite(t)
	secret := offered(t, s, TokenSpec{Role: RoleWitness})
	if err := s.store.RevokeToken(testContext(t), secret.ID); err != nil {
		t.Fatal(err)
	}
	tok, err := secret.FindToken(testContext(t), RoleWitness, []string{s.addr}, oneRound)
	if err == nil {
		_, err = join(t, tok, request(t, "w", RoleWitness, 2))
	}
	if !errors.Is(err, ErrTokenRevoked) {
		t.Errorf("a revoked secret: %v", err)
	}
}

// Hosts wait for the cluster to know their secret: that must not look like guessing.
func TestUnknownSecretIsWaitedFor(t *testing.T) {
	s := newSite(t)
	secret := must[SharedSecret](t)(ParseSharedSecret(must[string](t)(NewSharedText())))
	for range 3 * limit.Burst {
		if _, err := secret.FindToken(testContext(t), RoleData, []string{s.addr}, oneRound); !errors.Is(err, ErrTokenUnknown) {
			t.Fatalf("an unknown secret: %v", err)
		}
	}
	rounds := 0
	patient := JoinOptions{RetryFor: time.Minute, RetryEvery: time.Millisecond, Patient: true, Progress: func(string) {
		if rounds++; rounds == 2 {
			tok := must[SharedToken](t)(secret.Token(s.key, s.id.ID, TokenSpec{Role: RoleData}, time.Now()))
			if err := s.store.PutSharedToken(testContext(t), tok, "node1", time.Now()); err != nil {
				t.Error(err)
			}
		}
	}}
	tok, err := secret.FindToken(testContext(t), RoleData, []string{s.addr}, patient)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := join(t, tok, request(t, "node2", RoleData, 2)); err != nil {
		t.Errorf("after waiting: %v", err)
	}
}

func TestSharedSecretManInTheMiddle(t *testing.T) {
	s := newSite(t)
	secret := offered(t, s, TokenSpec{Role: RoleData})
	evil := *s.fixture
	evil.ca = must[*pki.CA](t)(pki.NewCA(s.id.ID, s.id.Name, time.Now()))
	var posts atomic.Int32
	for name, answer := range map[string]func(*http.Request) (any, error){
		"passes on what the member has proved": func(r *http.Request) (any, error) {
			id, nonce := question(r)
			return s.srv.HelloTo(r.Context(), netip.Addr{}, id, nonce)
		},
		"makes a proof of its own": func(*http.Request) (any, error) {
			h := s.srv.Hello()
			var err error
			h.Said, err = swear(make([]byte, 32), make([]byte, nonceLen), evil.pin, Statement{Node: "node1", ClusterID: s.id.ID, Role: RoleData, Expires: time.Now().Add(time.Hour)})
			return h, err
		},
	} {
		ts := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet || strings.Contains(fmt.Sprint(r.URL, r.Header), secret.token) {
				posts.Add(1)
			}
			v, err := answer(r)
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
		if _, err := secret.FindToken(testContext(t), RoleData, []string{addr}, oneRound); !errors.Is(err, ErrPinMismatch) || !strings.Contains(err.Error(), "someone in the middle") {
			t.Errorf("%s: %v", name, err)
		}
		// He does not keep the host from a member that it reaches.
		if tok, err := secret.FindToken(testContext(t), RoleData, []string{addr, s.addr}, oneRound); err != nil || tok.Pin != s.pin {
			t.Errorf("%s, and a member answers: %v", name, err)
		}
		ts.Close()
	}
	if posts.Load() != 0 {
		t.Error("the secret was sent to the man in the middle")
	}
}

func TestProofIsForOneQuestion(t *testing.T) {
	secret := must[SharedSecret](t)(ParseSharedSecret(must[string](t)(NewSharedText())))
	nonce, pin := must[[]byte](t)(newNonce()), [32]byte{1}
	said := must[*Sworn](t)(swear(secret.key, nonce, pin, Statement{Node: "n1"}))
	if _, ok := secret.read(*said, nonce, pin); !ok {
		t.Fatal("a proof does not hold")
	}
	changed := *said
	changed.Text = []byte(`{"node":"n2"}`)
	if _, ok := secret.read(changed, nonce, pin); ok {
		t.Error("another text has the same proof")
	}
	if _, ok := secret.read(*said, must[[]byte](t)(newNonce()), pin); ok {
		t.Error("an old answer is taken")
	}
	if _, ok := secret.read(*said, nonce, [32]byte{2}); ok {
		t.Error("the answer of another CA is taken")
	}
}

// A witness can do nothing with what it reads of a secret in etcd, nor answer for it.
func TestWitnessCannotProve(t *testing.T) {
	s := newSite(t)
	secret := offered(t, s, TokenSpec{Role: RoleData})
	witness := &Server{Store: NewStore(etcd, s.id.ID), Identity: s.id, Node: "w", Version: "1.2.0", Membership: s.members, Roster: func() []Member { return []Member{s.self} }}
	h, err := witness.HelloTo(context.Background(), netip.MustParseAddr("::ffff:127.0.0.1"), secret.ID, make([]byte, nonceLen))
	if err != nil || h.Said != nil || h.You != "node1" {
		t.Errorf("%+v, %v", h, err)
	}
	for key, value := range dump(t) {
		if strings.Contains(value, secret.token) || strings.Contains(value, string(secret.key)) {
			t.Errorf("%s holds the secret", key)
		}
	}
}

func TestWaitingHost(t *testing.T) {
	secret, other := must[SharedSecret](t)(ParseSharedSecret(must[string](t)(NewSharedText()))), must[SharedSecret](t)(ParseSharedSecret(must[string](t)(NewSharedText())))
	w := &Waiting{Node: "n2", Plan: "main n1 n2", Version: "1.2.0", Secrets: []SharedSecret{secret}}
	addr := fmt.Sprintf("127.0.0.1:%d", freeport.Next(t))
	if err := w.Start(must[net.Listener](t)(net.Listen("tcp", addr))); err != nil {
		t.Fatal(err)
	}
	seen, err := secret.Ask(testContext(t), addr, JoinOptions{})
	if err != nil || seen.Proven == nil || *seen.Proven != (Statement{Node: "n2", Plan: "main n1 n2"}) || !seen.Waiting {
		t.Errorf("%+v, %v", seen, err)
	}
	if seen, err := other.Ask(testContext(t), addr, JoinOptions{}); err != nil || seen.Proven != nil || !seen.Waiting {
		t.Errorf("asked with another secret: %+v, %v", seen, err)
	}
	if _, err := secret.FindToken(testContext(t), RoleData, []string{addr}, oneRound); !errors.Is(err, ErrTokenUnknown) || !strings.Contains(err.Error(), "n2 waits") {
		t.Errorf("a token of who waits: %v", err)
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if err := must[net.Listener](t)(net.Listen("tcp", addr)).Close(); err != nil { // the node needs it
		t.Error(err)
	}
}
