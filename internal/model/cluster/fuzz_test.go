package cluster

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/internal/model/pki"
)

// FuzzParseToken fuzzes pasted tokens. Each input is also tried with a valid checksum, to reach the code behind that check.
func FuzzParseToken(f *testing.F) {
	text, err := sampleToken().encode()
	if err != nil {
		f.Fatal(err)
	}
	raw, err := tokenEncoding.DecodeString(strings.TrimPrefix(text, tokenPrefix))
	if err != nil {
		f.Fatal(err)
	}
	f.Add([]byte(text))
	f.Add(raw[:len(raw)-4])
	f.Add(raw[:tokenHeaderLen])
	f.Add(bytes.Replace(raw[:len(raw)-4], []byte{14}, []byte{255}, 1))
	for _, b := range [][]byte{make([]byte, tokenHeaderLen), append(make([]byte, tokenHeaderLen-1), 255, 1),
		append([]byte{1}, make([]byte, tokenHeaderLen)...)} {
		f.Add(b)
	}
	for _, s := range []string{"", "_", "pgha_", "pgha0_", "pgha1_a", "pgha1_", "pgha2_aaaa", text[:40], text + "\n" + text,
		"pgha99999999999999999999_a", "pgha1_" + strings.Repeat("a", maxTokenLen),
		" \t\n", "K10::server:x", text + "a", text[:len(text)-1]} {
		f.Add([]byte(s))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		withChecksum := tokenPrefix + tokenEncoding.EncodeToString(binary.BigEndian.AppendUint32(slices.Clone(data), tokenChecksum(data)))
		for _, in := range []string{string(data), withChecksum} {
			tok, err := ParseToken(in)
			if err != nil {
				if !errors.Is(err, ErrTokenMalformed) && !errors.Is(err, ErrTokenVersion) {
					t.Errorf("untyped error %v", err)
				}
				if body := strings.TrimPrefix(in, tokenPrefix); len(body) > 20 && strings.Contains(err.Error(), body) {
					t.Errorf("the error repeats the token: %v", err)
				}
				continue
			}
			if again, err := tok.encode(); err != nil || again != strings.TrimSpace(in) {
				t.Errorf("a token does not survive being written: %v", err)
			}
		}
	})
}

// FuzzOpen checks that only values encrypted for this cluster and name decrypt.
func FuzzOpen(f *testing.F) {
	const id = "6f1e7bde-0d3c-4b8e-9d0b-3f7a3d1f1a11"
	key := SealingKey{1, 2, 3}
	encrypted, err := EncryptSecrets(key, id, Secrets{PatroniREST: "a", StatsPage: "b"})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(encrypted)
	f.Add(encrypted[:20])
	f.Add([]byte{ciphertextVersion})
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, data []byte) {
		if s, err := DecryptSecrets(key, id, data); err == nil && s.PatroniREST != "a" {
			t.Errorf("%x opens", data)
		}
		if _, err := DecryptCAKey(key, id, data); err == nil { // encrypted under another name
			t.Errorf("%x opens as the CA's key", data)
		}
		if k, err := SealingKeyFrom(data); err == nil && !bytes.Equal(k[:], data) {
			t.Error("a sealing key is not what it was made of")
		}
	})
}

// fuzzInputCount gives each input its own source address, to avoid the rate limit on failures.
var fuzzInputCount uint32

// FuzzJoinRequest fuzzes the request that any client can send while a token is valid. TOKEN and SECRET in the input are replaced
// with a valid token's values.
func FuzzJoinRequest(f *testing.F) {
	_, csr, err := pki.NewKeyAndCSR("n9")
	if err != nil {
		f.Fatal(err)
	}
	csrs, witness := map[pki.Role][]byte{}, map[pki.Role][]byte{RoleWitness.Own(): csr}
	for _, r := range RoleData.Roles() {
		csrs[r] = csr
	}
	body := func(role NodeRole, csrs map[pki.Role][]byte) []byte {
		data, err := json.Marshal(map[string]any{
			"token_id": "TOKEN", "secret": "SECRET", "name": "n9", "role": role, "addr": "10.9.9.9", "ports": DefaultPorts(),
			"csrs": csrs, "time": "TIME", "version": "1.2.0", "pg_major": 15, "sans": []string{"db.example.com"},
		})
		if err != nil {
			f.Fatal(err)
		}
		return data
	}
	f.Add(body(RoleData, csrs))
	f.Add(body(RoleWitness, witness))
	f.Add(body(RoleData, witness))
	for _, s := range []string{
		"", "{}", "null", "[]", `"x"`, `{"token_id":"TOKEN","secret":"SECRET"}`,
		`{"token_id":"TOKEN","secret":"x"}`, `{"token_id":"../x","secret":"SECRET"}`,
		`{"token_id":"TOKEN","secret":"SECRET","name":"n1\u0000","addr":"::1%eth0","csrs":{"node":"eA=="},"time":"0000-01-01T00:00:00Z"}`,
		`{"csrs":{"":null}}`, strings.Repeat("[", 20000), `{"sans":["` + strings.Repeat("a", maxRequestBytes) + `"]}`,
	} {
		f.Add([]byte(s))
	}
	fix := newFixture(f)
	srv := &Server{
		Store: fix.store, Identity: fix.id, Node: "node1", Version: "1.2.0", PGMajor: func() int { return 15 },
		CA:         func() (*pki.CA, error) { return fix.ca, nil },
		Key:        func() (SealingKey, error) { return fix.key, nil },
		Membership: &fakeMembership{urls: map[string]string{"node1": fix.self.PeerURL()}},
	}
	h := srv.Handler()
	var tok *Token
	f.Fuzz(func(t *testing.T, data []byte) {
		if tok == nil {
			created, _, err := fix.store.CreateToken(t.Context(), TokenSpec{Role: RoleData},
				fix.pin, []string{"10.0.0.1:8432"}, "node1", time.Now())
			if err != nil {
				t.Fatal(err)
			}
			tok = &created
		}
		in := strings.NewReplacer("TOKEN", tok.ID, "SECRET", tok.Secret,
			"TIME", time.Now().UTC().Format(time.RFC3339Nano)).Replace(string(data))
		fuzzInputCount++
		r := httptest.NewRequest(http.MethodPost, PathJoin, strings.NewReader(in))
		r.RemoteAddr = fmt.Sprintf("10.%d.%d.%d:999", byte(fuzzInputCount>>16), byte(fuzzInputCount>>8), byte(fuzzInputCount))
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code >= 500 || w.Code != http.StatusOK && (json.Unmarshal(w.Body.Bytes(), &Error{}) != nil) {
			t.Errorf("status %d: %s", w.Code, w.Body)
		}
		secrets := []string{fix.secrets.PatroniREST, base64.StdEncoding.EncodeToString(fix.key[:])}
		admitted := w.Code == http.StatusOK && !strings.Contains(in, `dry_run`)
		for _, s := range secrets {
			if w.Code != http.StatusOK && strings.Contains(w.Body.String(), s) {
				t.Error("a refusal holds a secret")
			}
		}
		ms, _, err := fix.store.Members(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		switch {
		case len(ms) > 1:
			if w.Code != http.StatusOK {
				t.Errorf("a join that was refused with %d has changed the node list: %+v", w.Code, ms)
			}
			for _, m := range ms {
				if m.Name != "node1" {
					if _, err := etcd.Delete(t.Context(), fix.store.memberKey(m.Name)); err != nil {
						t.Fatal(err)
					}
				}
			}
			tok = nil
		case admitted:
			t.Error("a join that was answered has left no member")
		}
		if w.Code == http.StatusUnauthorized && fuzzInputCount%5 == 0 {
			tok = nil // it locks after a few wrong secrets
		}
	})
}

// FuzzRenewRequest checks that the holder of a member's certificate gets only that member's certificates, and that the cluster
// state does not change.
func FuzzRenewRequest(f *testing.F) {
	fix := newFixture(f)
	srv := &Server{Store: fix.store, Identity: fix.id, Node: "node1", Version: "1.2.0"}
	srv.CA, srv.Key = func() (*pki.CA, error) { return fix.ca, nil }, func() (SealingKey, error) { return fix.key, nil }
	h := srv.Handler()
	_, csr, err := pki.NewKeyAndCSR("node1")
	if err != nil {
		f.Fatal(err)
	}
	own := map[pki.Role][]byte{}
	for _, r := range RoleData.Roles() {
		own[r] = csr
	}
	for _, csrs := range []map[pki.Role][]byte{own, {pki.RoleNode: csr}, {pki.RoleWitness: csr},
		{"ca": csr}, {pki.RoleNode: csr[:len(csr)/2]}, {pki.RoleNode: nil}, nil} {
		body, err := json.Marshal(RenewRequest{CSRs: csrs})
		if err != nil {
			f.Fatal(err)
		}
		f.Add(0, body)
	}
	for _, s := range []string{"", "{}", "null", "[", `{"csrs":[]}`, `{"csrs":{"node":"eA=="}}`,
		`{"csrs":{"node":"` + strings.Repeat("A", maxRequestBytes) + `"}}`, strings.Repeat("[", 20000)} {
		f.Add(0, []byte(s))
		f.Add(1, []byte(s))
	}
	var callers []*tls.ConnectionState
	for _, id := range []pki.Identity{{Node: "node1", Role: pki.RoleNode}, {Node: "gone", Role: pki.RoleNode},
		{Node: "node1", Role: pki.RoleWitness}, {Node: "node1", Role: pki.RolePatroni}} {
		id.ClusterID = fix.id.ID
		cert, err := fix.ca.Sign(csr, pki.LeafSpec{Identity: id, CommonName: id.Node}, time.Now())
		if err != nil {
			f.Fatal(err)
		}
		block, _ := pem.Decode(cert)
		leaf, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			f.Fatal(err)
		}
		callers = append(callers, &tls.ConnectionState{VerifiedChains: [][]*x509.Certificate{{leaf}}})
	}
	before := dumpEtcd(f)
	f.Fuzz(func(t *testing.T, callerIndex int, data []byte) {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, PathRenew, bytes.NewReader(data))
		caller := uint(callerIndex) % uint(len(callers))
		r.TLS = callers[caller]
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		assertEtcdUnchanged(t, before)
		if w.Code != http.StatusOK {
			var e Error
			if w.Code >= 500 || json.Unmarshal(w.Body.Bytes(), &e) != nil || e.Message == "" {
				t.Errorf("status %d: %s", w.Code, w.Body)
			}
			return
		}
		var resp RenewResponse
		if err := json.Unmarshal(w.Body.Bytes(), &resp); err != nil || caller != 0 {
			t.Fatalf("caller %d is answered with %s (%v)", caller, w.Body, err)
		}
		for role, cert := range resp.Certs {
			block, _ := pem.Decode(cert)
			leaf, err := x509.ParseCertificate(block.Bytes)
			if err != nil {
				t.Fatal(err)
			}
			if id, err := pki.IdentityOf(leaf); err != nil || id.Node != "node1" || id.Role != role || leaf.IsCA {
				t.Errorf("a certificate for %s is of %+v (%v)", role, id, err)
			}
		}
	})
}

// FuzzAnswers fuzzes the responses of the still untrusted server at a token's address.
func FuzzAnswers(f *testing.F) {
	req := JoinRequest{Name: "n9", Role: RoleData}
	for _, s := range []string{
		"", "{}", "null", "[]", `{"code":"token_used","message":"x"}`, `{"code":"","message":"x"}`,
		`{"cluster_id":"6f1e7bde-0d3c-4b8e-9d0b-3f7a3d1f1a11","cluster_name":"shop","node":"n1","version":"1","signs":true,"time":"2026-01-02T03:04:05Z"}`,
		`{"identity":{"id":"6f1e7bde-0d3c-4b8e-9d0b-3f7a3d1f1a11","name":"shop"},"ca":"eA==","certs":{"node":"eA=="},"members":[{"name":"n9","addr":"10.0.0.1"}],"initial_cluster":{"n9":"https://10.0.0.1:2380"},"secrets":{"patroni_rest":"a"},"sealed_ca_key":"eA==","cluster_key":"eA=="}`,
	} {
		f.Add(200, []byte(s))
		f.Add(403, []byte(s))
	}
	f.Fuzz(func(t *testing.T, code int, body []byte) {
		c := &http.Client{Transport: roundTripFunc(func(r *http.Request) *http.Response {
			return &http.Response{StatusCode: code, Status: fmt.Sprint(code), Header: http.Header{},
				Body: io.NopCloser(bytes.NewReader(body)), Request: r}
		})}
		j := &joiner{tok: sampleToken()}
		j.opts.Now = time.Now
		var hello Hello
		if err := doRequest(t.Context(), c, http.MethodGet, "10.0.0.1:8432", PathHello, nil, &hello); err == nil {
			if code != http.StatusOK {
				t.Errorf("status %d is no error", code)
			}
			_ = j.checkHello(hello, "10.0.0.1:8432", time.Now(), time.Second)
		}
		var resp JoinResponse
		if err := doRequest(t.Context(), c, http.MethodPost, "10.0.0.1:8432", PathJoin, []byte("{}"), &resp); err == nil &&
			j.checkResponse(resp, req) == nil {
			t.Error("an answer without the pinned CA was accepted") // no key matches the sample pin
		}
	})
}

type roundTripFunc func(*http.Request) *http.Response

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r), nil }

// FuzzStored fuzzes the values that an untrusted voter can write to etcd.
func FuzzStored(f *testing.F) {
	for _, s := range []string{
		"", "{}", "null", "[]", `{"name":"n2","role":"data","addr":"10.0.0.2","ports":{},"proof":"eA=="}`, `{"name":"../n2"}`,
		`{"profile":"fast","client_nets":["10.0.0.0/8"],"nodes":{"n1":{"memory":"x"}}}`,
		`{"hash":"eA==","role":"data","uses":1,"expires":"2099-01-02T03:04:05Z"}`,
	} {
		f.Add([]byte(s))
	}
	fix := newFixture(f)
	const id = "0123456789abcdef"
	f.Fuzz(func(t *testing.T, data []byte) {
		for _, key := range []string{fix.store.memberKey("n2"), fix.store.tokenKey(id), fix.store.prefix + keyConfig} {
			if _, err := etcd.Put(t.Context(), key, string(data)); err != nil {
				t.Fatal(err)
			}
		}
		ms, _, _ := fix.store.Members(t.Context())
		for _, m := range ms {
			if m.Name != "node1" && m.Role == RoleData {
				t.Errorf("%+v is taken for a data node", m)
			}
			_ = m.Validate()
		}
		_, _ = fix.store.Tokens(t.Context())
		if s, _, err := fix.store.Settings(t.Context()); err == nil {
			_ = s.Validate()
		}
		if v, err := fix.store.readJoinView(t.Context(), id); err == nil && v.found {
			if fix.key.verify(fix.id.ID, macKindToken, v.token.signedFields(), v.token.Proof) {
				t.Errorf("the token %s is believed", data)
			}
		}
	})
}
