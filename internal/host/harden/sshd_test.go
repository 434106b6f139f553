package harden

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// sshdDefaults is the output of Debian's sshd -T without any configuration.
var sshdDefaults = map[string]string{
	"maxauthtries": "6", "maxsessions": "10", "maxstartups": "10:30:100", "logingracetime": "120",
	"clientaliveinterval": "0", "clientalivecountmax": "3",
	"loglevel": "INFO", "banner": "none", "permitemptypasswords": "no", "permituserenvironment": "no",
	"ignorerhosts": "yes", "hostbasedauthentication": "no",
	"usepam": "no", "x11forwarding": "no", "permitrootlogin": "without-password",
	"passwordauthentication": "yes", "kbdinteractiveauthentication": "yes",
	"pubkeyauthentication": "yes", "authenticationmethods": "any", "disableforwarding": "no", "gssapiauthentication": "no",
	"authorizedkeysfile": ".ssh/authorized_keys .ssh/authorized_keys2",
	"ciphers":            "chacha20-poly1305@openssh.com,aes128-ctr,aes192-ctr,aes256-ctr,aes128-gcm@openssh.com,aes256-gcm@openssh.com",
	"kexalgorithms":      "sntrup761x25519-sha512@openssh.com,curve25519-sha256,diffie-hellman-group14-sha256",
	"macs":               "umac-64-etm@openssh.com,hmac-sha2-256-etm@openssh.com,hmac-sha1",
}

const debianSshdConfig = "Include /etc/ssh/sshd_config.d/*.conf\n#Port 22\nKbdInteractiveAuthentication no\nUsePAM yes\nX11Forwarding yes\nPrintMotd no\nSubsystem sftp /usr/lib/openssh/sftp-server\n"

// sshdHost returns a host whose fake sshd reads the test tree. The first value wins, and parsing stops at a Match line.
func sshdHost(t testing.TB, main string) (*Host, *fakeRunner) {
	t.Helper()
	h, f := newTestHost(t)
	writeFile(t, h, sshdBinary, "", 0o755)
	writeFile(t, h, sshdConfig, main, 0o644)
	writeFile(t, h, "/usr/bin/sudo", "", 0o755)
	writeFile(t, h, "/etc/sudoers", "Defaults use_pty\nroot ALL=(ALL:ALL) ALL\n%sudo ALL=(ALL:ALL) ALL\n", 0o440)
	writeFile(t, h, "/etc/passwd", "root:x:0:0:root:/root:/bin/bash\nops:x:1000:1000::/home/ops:/bin/bash\npostgres:x:101:104::/var/lib/postgresql:/bin/bash\n", 0o644)
	writeFile(t, h, "/etc/shadow", "root:*:1::::::\nops:$y$hash:1::::::\n", 0o640)
	writeFile(t, h, "/etc/group", "root:x:0:\nsudo:x:27:ops\n", 0o644)
	h.Run = func(ctx context.Context, args ...string) (string, error) {
		// With "Match LocalPort", sshd requires a port.
		if strings.Join(args, " ") == sshdBinary+" -T -C lport=22" {
			return fakeSshdOutput(h)
		}
		return f.run(ctx, args...)
	}
	return h, f
}

func fakeSshdOutput(h *Host) (string, error) {
	settings := map[string]string{}
	var read func(path string) error
	read = func(path string) error {
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(data)) {
			name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
			name = strings.ToLower(name)
			switch {
			case name == "match":
				return nil
			case name == "include":
				files, err := filepath.Glob(h.Path(value))
				if err != nil {
					return err
				}
				for _, file := range files {
					if err := read(file); err != nil {
						return err
					}
				}
			case name == "denyusers":
				settings[name] = strings.TrimSpace(settings[name] + " " + value)
			case settings[name] == "" && !strings.HasPrefix(name, "#"):
				settings[name] = value
			}
		}
		return nil
	}
	if err := read(h.Path(sshdConfig)); err != nil {
		return "", err
	}
	var out strings.Builder
	for name, value := range sshdDefaults {
		if settings[name] == "" {
			settings[name] = value
		}
	}
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		fmt.Fprintf(&out, "%s %s\n", name, settings[name])
	}
	return out.String(), nil
}

func TestSshdKeepsStricterSettings(t *testing.T) {
	h, _ := sshdHost(t, "MaxAuthTries 2\nMaxStartups 5:30:20\nLogLevel VERBOSE\nCiphers aes256-gcm@openssh.com\n"+debianSshdConfig)
	withRules(t, sshdRules()...)
	mustApply(t, h, Options{Profile: Server})
	settings, err := h.SshdSettings(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{"maxauthtries": "2", "maxstartups": "5:30:20",
		"loglevel": "VERBOSE", "ciphers": "aes256-gcm@openssh.com"} {
		assertEqual(t, name, value, strings.Join(settings[name], " "))
	}
}

func TestSshdWithoutStrongCiphers(t *testing.T) {
	h, _ := sshdHost(t, "Ciphers aes128-cbc\n"+debianSshdConfig)
	withRules(t, sshdCryptoRules()...)
	before := snapshot(t, h)
	report := mustApply(t, h, Options{IDs: []string{"sshd-ciphers"}})
	if r := report.Results[0]; r.Status != Failed || !strings.Contains(r.Note, "aes128-cbc") {
		t.Errorf("%+v", r)
	}
	after := snapshot(t, h)
	delete(after, "/run/sshd")
	assertEqual(t, "tree", before, after)
}
