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
		have, unproven, err := s.Credentials(testContext(t))
		if err != nil || len(unproven) > 0 {
			t.Fatalf("unproven %v, %v", unproven, err)
		}
		return have
	}
	if have := read(f.store); len(have) > 0 {
		t.Errorf("there are credentials that nobody has made: %v", have)
	}
	if _, _, err := witness.NewCredential(testContext(t), CredentialAdmin, "w", time.Now()); !errors.Is(err, ErrCannotSign) {
		t.Errorf("a witness makes a password: %v", err)
	}
	if _, _, err := f.store.NewCredential(testContext(t), "root", "node1", time.Now()); !errors.Is(err, ErrBadRequest) {
		t.Errorf("a kind that there is not: %v", err)
	}
	former := map[CredentialKind]string{}
	for range 2 { // the second replaces the first
		for _, kind := range []CredentialKind{CredentialAdmin, CredentialScrape} {
			secret, made, err := f.store.NewCredential(testContext(t), kind, "node1", time.Now())
			if err != nil {
				t.Fatal(err)
			}
			for _, s := range []*Store{f.store, witness} {
				c := read(s)[kind]
				if !c.Matches(secret) {
					t.Errorf("%s: the new secret is refused", kind)
				}
				for _, wrong := range []string{"", former[kind], secret + "x", secret[1:], c.Hash, strings.Repeat("x", 100000)} {
					if c.Matches(wrong) {
						t.Errorf("%s: %.80q lets somebody in", kind, wrong)
					}
				}
			}
			if shown, err := OpenCredential(*f.store.sealing, f.store.id, read(f.store)[kind]); err != nil || shown != secret {
				t.Errorf("%s: %q is shown, %v", kind, shown, err)
			}
			if strings.Contains(made.Hash+string(made.Sealed), secret) {
				t.Errorf("%s: the secret is stored in the clear", kind)
			}
			former[kind] = secret
		}
	}
	if (Credential{}).Matches("") || (Credential{Kind: CredentialAdmin}).Matches("") {
		t.Error("no credential lets everybody in")
	}
}

// Whoever is root on a witness can write what he wants into etcd, and lets nobody
// in by it.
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
	_, own, err := newCredential(CredentialAdmin)
	if err != nil {
		t.Fatal(err)
	}
	key := f.store.key(dirCredentials) + string(CredentialAdmin)
	for name, forge := range map[string]func(map[string]any){
		"a hash of his own": func(v map[string]any) { v["hash"] = own.Hash },
		"no proof":          func(v map[string]any) { v["hash"], v["proof"] = own.Hash, nil },
		"the token in place of a password": func(v map[string]any) {
			v["kind"], v["hash"], v["proof"] = CredentialScrape, good[CredentialScrape].Hash, good[CredentialScrape].Proof
		},
		"no text": func(v map[string]any) { v["hash"] = 7 },
	} {
		overwrite(t, key, forge)
		have, unproven, err := f.store.Credentials(ctx)
		if _, ok := have[CredentialAdmin]; ok || err != nil || len(unproven) != 1 || unproven[0] != CredentialAdmin {
			t.Errorf("%s: %v is believed, unproven %v, %v", name, have, unproven, err)
		}
		if _, ok := have[CredentialScrape]; !ok {
			t.Errorf("%s: the other credential went with it", name)
		}
		secret, _, err := f.store.NewCredential(ctx, CredentialAdmin, "node1", time.Now())
		if err != nil {
			t.Fatalf("%s: cannot be replaced: %v", name, err)
		}
		if have, _, _ = f.store.Credentials(ctx); !have[CredentialAdmin].Matches(secret) {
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
