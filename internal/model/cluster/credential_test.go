package cluster

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"
)

// Each request has its own deadline, because password hashing takes minutes under the race detector.
func TestCredentials(t *testing.T) {
	f := newFixture(t)
	witness := f.store.WithKey(nil)
	read := func(s *Store) map[CredentialKind]Credential {
		t.Helper()
		creds, unverified, err := s.Credentials(testContext(t))
		if err != nil || len(unverified) > 0 {
			t.Fatalf("unproven %v, %v", unverified, err)
		}
		return creds
	}
	if creds := read(f.store); len(creds) > 0 {
		t.Errorf("there are credentials that nobody has made: %v", creds)
	}
	if _, _, err := witness.NewCredential(testContext(t), CredentialAdmin, "w", time.Now()); !errors.Is(err, ErrCannotSign) {
		t.Errorf("a witness makes a password: %v", err)
	}
	if _, _, err := f.store.NewCredential(testContext(t), "root", "node1", time.Now()); !errors.Is(err, ErrBadRequest) {
		t.Errorf("a kind that there is not: %v", err)
	}
	previous := map[CredentialKind]string{}
	for range 2 { // the second replaces the first
		for _, kind := range []CredentialKind{CredentialAdmin, CredentialScrape} {
			secret, created, err := f.store.NewCredential(testContext(t), kind, "node1", time.Now())
			if err != nil {
				t.Fatal(err)
			}
			for _, s := range []*Store{f.store, witness} {
				c := read(s)[kind]
				if !c.Matches(secret) {
					t.Errorf("%s: the new secret is refused", kind)
				}
				for _, wrong := range []string{"", previous[kind], secret + "x", secret[1:], c.Hash, strings.Repeat("x", 100000)} {
					if c.Matches(wrong) {
						t.Errorf("%s: %.80q lets somebody in", kind, wrong)
					}
				}
			}
			if decrypted, err := DecryptCredential(*f.store.sealingKey, f.store.id, read(f.store)[kind]); err != nil ||
				decrypted != secret {
				t.Errorf("%s: %q is shown, %v", kind, decrypted, err)
			}
			if strings.Contains(created.Hash+string(created.Sealed), secret) {
				t.Errorf("%s: the secret is stored in the clear", kind)
			}
			previous[kind] = secret
		}
	}
	if (Credential{}).Matches("") || (Credential{Kind: CredentialAdmin}).Matches("") {
		t.Error("no credential lets everybody in")
	}
}

// Root on a witness can write any etcd key, but cannot grant access that way.
func TestForgedCredential(t *testing.T) {
	f := newFixture(t)
	ctx := testContext(t)
	for _, kind := range []CredentialKind{CredentialAdmin, CredentialScrape} {
		if _, _, err := f.store.NewCredential(ctx, kind, "node1", time.Now()); err != nil {
			t.Fatal(err)
		}
	}
	good, _, err := f.store.Credentials(ctx)
	if err != nil {
		t.Fatal(err)
	}
	_, forged, err := newCredential(CredentialAdmin)
	if err != nil {
		t.Fatal(err)
	}
	key := f.store.key(dirCredentials) + string(CredentialAdmin)
	for name, forge := range map[string]func(map[string]any){
		"a hash of his own": func(v map[string]any) { v["hash"] = forged.Hash },
		"no proof":          func(v map[string]any) { v["hash"], v["proof"] = forged.Hash, nil },
		"the token in place of a password": func(v map[string]any) {
			v["kind"], v["hash"], v["proof"] = CredentialScrape, good[CredentialScrape].Hash, good[CredentialScrape].Proof
		},
		"no text": func(v map[string]any) { v["hash"] = 7 },
	} {
		overwrite(t, key, forge)
		creds, unverified, err := f.store.Credentials(ctx)
		if _, ok := creds[CredentialAdmin]; ok || err != nil || len(unverified) != 1 || unverified[0] != CredentialAdmin {
			t.Errorf("%s: %v is believed, unproven %v, %v", name, creds, unverified, err)
		}
		if _, ok := creds[CredentialScrape]; !ok {
			t.Errorf("%s: the other credential went with it", name)
		}
		secret, _, err := f.store.NewCredential(ctx, CredentialAdmin, "node1", time.Now())
		if err != nil {
			t.Fatalf("%s: cannot be replaced: %v", name, err)
		}
		if creds, _, _ = f.store.Credentials(ctx); !creds[CredentialAdmin].Matches(secret) {
			t.Errorf("%s: the new password is refused", name)
		}
	}
}

func TestSessionKey(t *testing.T) {
	a, errA := SealingKey{1}.SessionKey("x")
	b, errB := SealingKey{1}.SessionKey("y")
	c, errC := SealingKey{2}.SessionKey("x")
	if err := errors.Join(errA, errB, errC); err != nil || bytes.Equal(a, b) || bytes.Equal(a, c) {
		t.Errorf("keys of clusters are the same, %v", err)
	}
}
