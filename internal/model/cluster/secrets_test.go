package cluster

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"pgha/internal/model/pki"
)

func TestNewSecrets(t *testing.T) {
	a, b := must[Secrets](t)(NewSecrets()), must[Secrets](t)(NewSecrets())
	re := regexp.MustCompile(`^[0-9A-Za-z]{43}$`)
	seen := map[string]bool{}
	for _, s := range []string{a.PatroniREST, a.StatsPage, b.PatroniREST, b.StatsPage} {
		if !re.MatchString(s) {
			t.Errorf("secret of %d characters is not 43 of base62", len(s))
		}
		seen[s] = true
	}
	if len(seen) != 4 {
		t.Error("secrets repeat")
	}
}

func TestEncryptBindsKeyClusterAndName(t *testing.T) {
	k, other := must[SealingKey](t)(NewSealingKey()), must[SealingKey](t)(NewSealingKey())
	plain := []byte("the plain text of the secret")
	encrypted := must[[]byte](t)(Encrypt(k, "c1", "secrets", plain))
	if bytes.Contains(encrypted, plain[:8]) {
		t.Error("the sealed value shows the plain text")
	}
	if got := must[[]byte](t)(Decrypt(k, "c1", "secrets", encrypted)); !bytes.Equal(got, plain) {
		t.Errorf("opened as %q", got)
	}
	if again := must[[]byte](t)(Encrypt(k, "c1", "secrets", plain)); bytes.Equal(again, encrypted) {
		t.Error("sealing twice gives the same: the nonce is not random")
	}
	for name, decrypt := range map[string]func() ([]byte, error){
		"other key":     func() ([]byte, error) { return Decrypt(other, "c1", "secrets", encrypted) },
		"other cluster": func() ([]byte, error) { return Decrypt(k, "c2", "secrets", encrypted) },
		"other name":    func() ([]byte, error) { return Decrypt(k, "c1", "ca-key", encrypted) },
		"empty":         func() ([]byte, error) { return Decrypt(k, "c1", "secrets", nil) },
		"cut":           func() ([]byte, error) { return Decrypt(k, "c1", "secrets", encrypted[:len(encrypted)-1]) },
		"head alone":    func() ([]byte, error) { return Decrypt(k, "c1", "secrets", encrypted[:25]) },
	} {
		if got, err := decrypt(); !errors.Is(err, ErrDecrypt) {
			t.Errorf("%s: got %q, %v; want ErrSealed", name, got, err)
		}
	}
	for i := range encrypted {
		bad := bytes.Clone(encrypted)
		bad[i] ^= 1
		if _, err := Decrypt(k, "c1", "secrets", bad); !errors.Is(err, ErrDecrypt) {
			t.Fatalf("byte %d altered: %v", i, err)
		}
	}
}

func TestSecretsAndCAKeyAreNotInterchangeable(t *testing.T) {
	k := must[SealingKey](t)(NewSealingKey())
	want := must[Secrets](t)(NewSecrets())
	encrypted := must[[]byte](t)(EncryptSecrets(k, "c1", want))
	if got := must[Secrets](t)(DecryptSecrets(k, "c1", encrypted)); got != want {
		t.Error("the secrets differ after sealing and opening")
	}
	if _, err := DecryptCAKey(k, "c1", encrypted); !errors.Is(err, ErrDecrypt) {
		t.Errorf("secrets opened as the CA's key: %v", err)
	}
	ca := must[[]byte](t)(EncryptCAKey(k, "c1", []byte("pem")))
	if got := must[[]byte](t)(DecryptCAKey(k, "c1", ca)); string(got) != "pem" {
		t.Errorf("CA key opened as %q", got)
	}
}

func TestSealingKeyFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.key")
	if _, err := LoadSealingKey(path); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("missing file: %v", err)
	}
	k := must[SealingKey](t)(NewSealingKey())
	if err := k.Save(path); err != nil {
		t.Fatal(err)
	}
	if st := must[fs.FileInfo](t)(os.Stat(path)); st.Mode().Perm() != 0o600 {
		t.Errorf("mode %v", st.Mode())
	}
	if got := must[SealingKey](t)(LoadSealingKey(path)); got != k {
		t.Error("another key was loaded than saved")
	}
	if err := os.Chmod(path, 0o640); err != nil {
		t.Fatal(err)
	}
	if _, err := LoadSealingKey(path); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Errorf("open file: %v", err)
	}
	for _, bad := range []string{"", "AAAA\n", "not base64!"} {
		if err := os.WriteFile(path, []byte(bad), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := LoadSealingKey(path); err == nil || !strings.Contains(err.Error(), "damaged") {
			t.Errorf("file %q: %v", bad, err)
		}
	}
}

func TestSecretsAreRedacted(t *testing.T) {
	tok := sampleToken()
	key := SealingKey([]byte("SECRETSECRETSECRETSECRETSECRETSE"))
	sec := Secrets{PatroniREST: "SECRETpatroni", StatsPage: "SECRETstats"}
	req := JoinRequest{TokenID: tok.ID, Secret: tok.Secret, Name: "node2", CSRs: map[pki.Role][]byte{}}
	resp := JoinResponse{Secrets: &sec, ClusterKey: key[:]}
	values := []any{
		tok, &tok, key, &key, sec, &sec, req, &req, resp, &resp, []Secrets{sec}, map[string]Token{"a": tok},
		struct{ S Secrets }{sec}, struct{ S *Secrets }{&sec}, struct{ R JoinResponse }{resp},
		struct{ K SealingKey }{key}, [1]JoinRequest{req},
	}
	leaks := []string{"SECRET", tok.Secret, fmt.Sprintf("%x", "SECRET"), fmt.Sprintf("%X", "SECRET"), "83 69 67", "0x53, 0x45", "U0VDUkVU"}
	check := func(method, out string) {
		t.Helper()
		if out == "" {
			t.Errorf("%s: nothing was printed: the test proves nothing", method)
		}
		for _, l := range leaks {
			if strings.Contains(out, l) {
				t.Errorf("%s shows a secret: %s", method, out)
			}
		}
	}
	for _, v := range values {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%X", "%d"} {
			check(fmt.Sprintf("%s of %T", verb, v), fmt.Sprintf(verb, v))
		}
		var text, js bytes.Buffer
		slog.New(slog.NewTextHandler(&text, nil)).Info("x", "v", v)
		check(fmt.Sprintf("slog text of %T", v), text.String())
		slog.New(slog.NewJSONHandler(&js, nil)).Info("x", "v", v)
		check(fmt.Sprintf("slog JSON of %T", v), js.String())
		data, err := json.Marshal(v)
		check(fmt.Sprintf("JSON of %T", v), string(data)+fmt.Sprint(err))
	}
	// The check itself must be able to fail.
	if !strings.Contains(fmt.Sprintf("%v", plainSecrets(sec)), leaks[0]) {
		t.Error("the test would not notice a leak")
	}
}
