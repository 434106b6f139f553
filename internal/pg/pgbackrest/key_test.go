package pgbackrest

import (
	"encoding/base64"
	"math/rand/v2"
	"net/url"
	"strings"
	"testing"
	"time"
)

// Every form gives the same key, and no error repeats the key.
func TestAzureKeyForms(t *testing.T) {
	random := rand.NewChaCha8([32]byte{1})
	for range 30 {
		raw := make([]byte, 64)
		_, _ = random.Read(raw)
		account, signature := base64.StdEncoding.EncodeToString(raw), base64.StdEncoding.EncodeToString(raw[:32])
		const fields = "sv=2024-11-04&sp=racwdl&se=2030-01-01T00:00:00Z&spr=https,http&sig="
		token := fields + url.QueryEscape(signature)
		for want, forms := range map[string][]string{
			account: {account, " " + account + "\r\n", "AccountName=acme;AccountKey=" + account + ";EndpointSuffix=example"},
			token: {token, "?" + token, `"` + token + `"`, "https://acme.example/pg?" + token, "https://acme.example/?" + token,
				"BlobEndpoint=https://acme.example/;FileEndpoint=https://file.example/;SharedAccessSignature=" + token},
		} {
			for _, form := range forms {
				if got, err := ParseAzureKey(form); got != want || err != nil {
					t.Fatalf("%q gives %q, %v", form, got, err)
				}
				_, asStore := ParseStore(form)
				_, twice := ParseAzureKey(form + "\n" + form)
				e := newError("repo-ls", 29, "ERROR: [029]: invalid key/value '"+strings.TrimSpace(form)+"' in query '"+form+"'")
				for _, text := range []string{asStore.Error(), twice.Error(), e.Message, e.Output, sanitize("GET /pg?" + token)} {
					if strings.Contains(text, want[len(want)-16:len(want)-4]) {
						t.Fatalf("the key is in %q", text)
					}
				}
			}
		}
		got, err := ParseAzureKey(fields + signature)
		if err != nil || (Key{Secret: got}).token().Get("sig") != signature || strings.HasSuffix(got, "=") {
			t.Fatalf("the unescaped signature %q gives %q, %v", signature, got, err)
		}
	}
	for _, text := range []string{
		"", "https://acme.example/pg", "AccountName=acme;AccountKey=", "sv=1&sp=rwld", "sv=1&sig=", "sv=1&sig=x%3", "two words",
		strings.Repeat("a", maxKeyBytes+4),
	} {
		if got, err := ParseAzureKey(text); err == nil {
			t.Errorf("%q gives %q", text, got)
		}
	}
	if (Key{Secret: "a2V5Asig=="}).isSAS() {
		t.Error("an account key that ends with sig== counts as a SAS")
	}
}

func TestCheckForBackups(t *testing.T) {
	for secret, want := range map[string]string{
		"a2V5":                          "",
		"si=policy&sig=x":               "",
		"sp=racwdl&se=2027-01-02&sig=x": "",
		"sp=racwdl&se=2027-01-01&sig=x": "expired at 2027-01-01 00:00:00 UTC",
		"sp=racwl&sig=x":                "permission to delete,",
		"sp=wd&sig=x":                   "permission to read and list,",
	} {
		err := Key{Secret: secret}.CheckForBackups(time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC))
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", secret, err, want)
		}
	}
}
