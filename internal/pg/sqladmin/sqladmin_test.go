package sqladmin

import (
	"encoding/base64"
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestNames(t *testing.T) {
	long := strings.Repeat("a", 64)
	for name, want := range map[string]string{
		"shop": "", "shop_2-eu": "", strings.Repeat("a", 63): "",
		"": "is empty", long: "64 bytes", "Shop": "lower-case", "2shop": "lower-case",
		`sh"op`: "lower-case", "sh op": "lower-case", "müller": "lower-case",
		"a\x00b": "zero byte", "postgres": "reserved", "replicator": "reserved", "rewinder": "reserved",
		"pg_monitor": "reserved", "pgha_exporter": "reserved", "public": "reserved", "none": "reserved",
	} {
		if err := CheckNewRole(name); want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("CheckNewRole(%q) = %v, want %q", name, err, want)
		}
	}
	for name, want := range map[string]string{
		"shop": "", "replicator": "", // reserved only as a role name
		"template1": "reserved", "postgres": "reserved", "all": "reserved", "replication": "reserved",
		"Shop": "lower-case", "": "is empty", long: "64 bytes",
	} {
		if err := CheckNewDatabase(name); want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("CheckNewDatabase(%q) = %v, want %q", name, err, want)
		}
	}
	// Existing roles of an adopted server must allow a password change or a drop.
	if err := CheckRole("Müller & Co"); err != nil {
		t.Error(err)
	}
}

// TestVerifier uses the example from RFC 7677.
func TestVerifier(t *testing.T) {
	salt, err := base64.StdEncoding.DecodeString("W22ZaJ0SNY7soEsUEjb6gQ==")
	if err != nil {
		t.Fatal(err)
	}
	got, err := verifierWithSalt("pencil", salt)
	if err != nil {
		t.Fatal(err)
	}
	want := "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU="
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("verifier (-want +got):\n%s", d)
	}
	for password, want := range map[string]string{
		"short": "5 characters", strings.Repeat("x", 257): "257 characters",
		"geheimes wört": "printable ASCII", "tab\tulator": "printable ASCII",
	} {
		if _, err := Verifier(password); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("Verifier(%q): %v, want %q", password, err, want)
		}
	}
	for _, text := range []string{"", "plain", "md5d41d8cd98f00b204e9800998ecf8427e", want + "'; DROP ROLE x; --"} {
		if checkVerifier(text) == nil {
			t.Errorf("checkVerifier(%q) accepts it", text)
		}
	}
}

func TestGeneratePassword(t *testing.T) {
	a, errA := GeneratePassword()
	b, errB := GeneratePassword()
	if err := errors.Join(errA, errB); err != nil {
		t.Fatal(err)
	}
	if a == b || len(a) != generatedLength || strings.Trim(a, generatedAlphabet) != "" {
		t.Errorf("generated %q and %q", a, b)
	}
	if _, err := Verifier(a); err != nil {
		t.Error(err)
	}
}
