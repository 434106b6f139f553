package pgbackrest

import (
	"bytes"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"pgha/tests/kit/must"
)

func TestParseSFTPStore(t *testing.T) {
	for text, want := range map[string]string{
		"sftp://backup@nas/srv/pg/":          "sftp://backup@nas/srv/pg",
		"SFTP://backup@NAS.example:22/a b":   "sftp://backup@nas.example/a%20b",
		"sftp://u1.sub@192.0.2.7:23/":        "sftp://u1.sub@192.0.2.7:23/",
		"sftp://backup@[2001:db8::1]:2222/p": "sftp://backup@[2001:db8::1]:2222/p",
	} {
		if got := mustParseStore(t, text).String(); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
	for text, want := range map[string]string{
		"sftp://nas/srv":                  "the user",
		"sftp://backup:hunter2@nas/srv":   "must not contain a password",
		"ssh://backup:hunter2@nas/srv":    "sftp://USER@HOST/PATH",
		"backup@nas:/srv":                 "without a colon",
		"sftp://backup@nas:/srv":          "without a colon",
		"sftp://backup@nas":               "whole path",
		"sftp://backup@nas/~/pg":          "whole path",
		"sftp://backup@nas:70000/srv":     "optional port",
		"sftp://backup@nas/srv?ca=/x":     "no options",
		"sftp://backup@nas/a%0Arepo3-x=y": "is invalid",
		"sftp://a%0Ab@nas/srv":            "the user",
	} {
		if _, err := ParseStore(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

// An accepted URL means the same after it was stored, and adds no line to pgBackRest's configuration.
func TestSFTPStoreRoundTrip(t *testing.T) {
	parts := []string{"u", "@", "nas", ":", "22", "2", "/", "%0A", "%20", "%40", "[::1]", ".", "..", "?", "#", "ä", "~", "u@nas/"}
	random := rand.New(rand.NewPCG(1, 2))
	accepted := 0
	for range 20_000 {
		text := "sftp://"
		for range 1 + random.IntN(7) {
			text += parts[random.IntN(len(parts))]
		}
		store, err := ParseStore(text)
		if err != nil {
			continue
		}
		accepted++
		if again, err := ParseStore(store.String()); err != nil || again != store || strings.Contains(store.User+store.Path, "\n") {
			t.Fatalf("%q is %+v, and then %+v: %v", text, store, again, err)
		}
	}
	if accepted < 100 {
		t.Errorf("only %d URLs were accepted", accepted)
	}
}

func TestDecideHostKey(t *testing.T) {
	right, other := "SHA256:"+strings.Repeat("A", 43), "SHA256:"+strings.Repeat("Q", 43)
	for _, c := range []struct{ known, confirmed, refusal string }{
		{"", "", "not confirmed yet"},
		{right, "", ""},
		{other, "", "has changed"},
		{other, right, ""},
		{"", "256 " + other + " nas (ED25519)\n256 " + right + " nas (ECDSA)", ""},
		{right, other, "does not name"},
		{right, "yes", "takes a fingerprint"},
	} {
		err := Store{Endpoint: "nas"}.DecideHostKey(HostKey{right, "ecdsa"}, c.known, c.confirmed)
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}

func TestSSHKey(t *testing.T) {
	seed := bytes.Repeat([]byte{7}, SSHKeySeedBytes)
	text, err := NewSSHKey(seed)
	must.Succeed(t, err)
	if again, _ := NewSSHKey(seed); again != text {
		t.Error("the same seed has given another key")
	}
	if parsed, err := ParseSSHKey("a remark\n" + text); err != nil || parsed != text {
		t.Errorf("the key was not read back: %v", err)
	}
	line := Key{Secret: text}.AuthorizedKeysLine()
	if _, _, options, _, err := ssh.ParseAuthorizedKey([]byte(line)); err != nil || len(options) != 2 {
		t.Errorf("%s has the options %q: %v", line, options, err)
	}
	if _, err := ParseSSHKey(line); err == nil {
		t.Error("a public key was accepted as a private one")
	}
}

func TestReadHostKeyOfOtherServer(t *testing.T) {
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	must.Succeed(t, err)
	defer l.Close()
	go func() {
		if conn, err := l.Accept(); err == nil {
			_ = conn.Close()
		}
	}()
	_, err = Store{Kind: SFTP, Endpoint: l.Addr().String()}.ReadHostKey(t.Context())
	if err == nil || !strings.Contains(err.Error(), "failed logins") {
		t.Errorf("got %v", err)
	}
}

// The errors are those of pgBackRest 2.55 with OpenSSH 10.0.
func TestErrorsOfSSHServers(t *testing.T) {
	const denied = ": libssh2 error [-31]: sftp error [3] permission denied"
	for output, want := range map[string]string{
		"libssh2 handshake failed [-13]: Failed getting banner":             "failed logins",
		"libssh2 handshake failed [-5]: Unable to exchange encryption keys": "KexAlgorithms",
		"timeout during init of libssh2_sftp session":                       "password has not expired",
		"unable to init libssh2_sftp session":                               "login script",
		"unable to sync file '/a/b'" + denied:                               "sync, rename and remove",
		"unable to create path '/a'" + denied:                               "create the directory",
		"unable to open file '/a/bundle/2' for write: libssh2 error [-43]":  "connection to the SSH server was lost",
	} {
		if got := newError("backup", 101, "ERROR: [101]: "+output).Message; !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", output, got, want)
		}
	}
}

func TestSFTPNeedsRecentRelease(t *testing.T) {
	for release, isRefused := range map[string]bool{"2.45": true, "2.48": true, "2.49": false, "2.55.1": false, "": false} {
		if err := (Store{Kind: SFTP}).CheckRelease(release); (err != nil) != isRefused {
			t.Errorf("%q: got %v", release, err)
		}
	}
}

func TestStoredCA(t *testing.T) {
	block := func(kind, body string) string {
		return "-----BEGIN " + kind + "-----\n" + body + "\n-----END " + kind + "-----\n"
	}
	former, renewed := block("CERTIFICATE", "AAAA"), block("CERTIFICATE", "BBBB")
	store := Store{CA: filepath.Join(t.TempDir(), "ca.pem")}
	if got := store.TrustedCA(former); got != former || store.ReadCA() != "" {
		t.Errorf("without the file, the host trusts %q", got)
	}
	windowsText := "\ufeff" + strings.ReplaceAll(renewed+block("PRIVATE KEY", "CCCC"), "\n", "\r\n")
	must.Succeed(t, os.WriteFile(store.CA, []byte(windowsText), 0o600))
	if stored, trusted := store.ReadCA(), store.TrustedCA(former); stored != renewed || trusted != former+renewed {
		t.Errorf("the file is stored as %q, and the host trusts %q", stored, trusted)
	}
	must.Succeed(t, os.WriteFile(store.CA, []byte(strings.Repeat(renewed, 1000)), 0o600))
	if store.ReadCA() != "" {
		t.Error("a bundle of all public CAs would become part of the recovery key")
	}
}
