//go:build integration || full

package harden

import (
	"os"
	"strings"
	"testing"
)

const testPublicKey = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5 ops@laptop\n"

func TestSshdRules(t *testing.T) {
	h, _ := sshdHost(t, debianSshdConfig+"Match User sftp\n  X11Forwarding yes\n")
	writeFile(t, h, "/home/ops/.ssh/authorized_keys", testPublicKey, 0o600)
	writeFile(t, h, "/etc/ssh/ssh_host_ed25519_key", "private", 0o640)
	writeFile(t, h, "/etc/ssh/ssh_host_ed25519_key.pub", "public", 0o666)
	writeFile(t, h, "/etc/ssh/sshd_config.d/50-cloud-init.conf", "PasswordAuthentication yes\n", 0o600)
	withRules(t, sshdRules()...)
	before := snapshot(t, h)
	for id, status := range statuses(mustApply(t, h, Options{})) {
		if status != Applied && status != OK {
			t.Errorf("%s is %s after apply", id, status)
		}
	}
	settings, err := h.SshdSettings(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for name, value := range map[string]string{
		"maxauthtries": "4", "maxstartups": "10:30:60", "logingracetime": "60",
		"clientaliveinterval": "300", "banner": "/etc/issue.net", "usepam": "yes",
		"permitrootlogin": "no", "passwordauthentication": "no", "disableforwarding": "yes", "x11forwarding": "no",
		"macs":      "hmac-sha2-256-etm@openssh.com",
		"denyusers": "bin daemon games man nobody www-data haproxy postgres bin daemon games man nobody www-data haproxy postgres",
	} {
		assertEqual(t, name, value, strings.Join(settings[name], " "))
	}
	data, err := os.ReadFile(h.Path(sshdConfig))
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range []string{"\n# pgha harden: X11Forwarding yes\n", "\nMatch User sftp\n  X11Forwarding yes\n", "\nPrintMotd no\n"} {
		if !strings.Contains(string(data), line) {
			t.Errorf("the main file lacks %q:\n%s", line, data)
		}
	}
	for id, status := range statuses(mustApply(t, h, Options{})) {
		if status != OK {
			t.Errorf("%s is %s after a second apply", id, status)
		}
	}
	if err := Revert(t.Context(), h, Options{}); err != nil {
		t.Fatal(err)
	}
	after := snapshot(t, h)
	delete(after, "/run/sshd") // normally created by sshd's unit
	assertEqual(t, "tree after revert", before, after)
}

func TestSshdRulesAvoidLockout(t *testing.T) {
	type files map[string]string
	const twoAdmins = "root:x:0:0::/root:/bin/bash\nops:x:1000:1000::/home/ops:/bin/bash\nann:x:1001:1001::/home/ann:/bin/bash\n"
	const ops, root = "/home/ops/.ssh/authorized_keys", "/root/.ssh/authorized_keys"
	for _, c := range []struct {
		name         string
		files        files
		root, passwd string // PermitRootLogin and PasswordAuthentication after strict
	}{
		{"nobody has a key", nil, "without-password", "yes"},
		{"an administrator with a key", files{ops: testPublicKey}, "no", "no"},
		{"root alone has a key", files{root: testPublicKey}, "prohibit-password", "no"},
		{"the file of keys is empty", files{ops: "# none\n\n"}, "without-password", "yes"},
		{"root's key only says who to log in as", files{root: `no-pty,command="echo log in as ops" ` + testPublicKey},
			"without-password", "yes"},
		{"the administrator has no password for sudo",
			files{ops: testPublicKey, "/etc/shadow": "root:*:1::::::\nops:!:1::::::\n", root: testPublicKey}, "prohibit-password", "no"},
		{"the administrator needs none", files{ops: testPublicKey, "/etc/shadow": "ops:!:1::::::\n",
			"/etc/sudoers.d/90-cloud": "ops ALL=(ALL) NOPASSWD:ALL\n"}, "no", "no"},
		{"the account with a key is not in sudo", files{ops: testPublicKey, "/etc/group": "sudo:x:27:\n", root: testPublicKey},
			"prohibit-password", "no"},
		{"sudo ignores the file", files{ops: testPublicKey, "/etc/group": "sudo:x:27:\n",
			"/etc/sudoers.d/ops.bak": "ops ALL=(ALL) NOPASSWD:ALL\n"}, "without-password", "yes"},
		{"a pattern denies the administrator", files{ops: testPublicKey, "/etc/ssh/sshd_config.d/deny.conf": "DenyUsers op*@*\n"},
			"without-password", "yes"},
		{"it may run one command only", files{ops: testPublicKey, "/etc/group": "sudo:x:27:\n",
			"/etc/sudoers.d/backup": "ops ALL=(ALL) NOPASSWD: /usr/bin/rsync\n"}, "without-password", "yes"},
		{"it has no shell", files{ops: testPublicKey,
			"/etc/passwd": "root:x:0:0::/root:/bin/bash\nops:x:1000:1000::/home/ops:/usr/sbin/nologin\n"}, "without-password", "yes"},
		{"sshd does not let it in", files{ops: testPublicKey, sshdConfig: "AllowUsers root\n" + debianSshdConfig},
			"without-password", "yes"},
		{"keys are elsewhere",
			files{"/etc/ssh/keys/ops": testPublicKey, sshdConfig: "AuthorizedKeysFile /etc/ssh/keys/%u\n" + debianSshdConfig}, "no", "no"},
		{"root has logged in and does this", files{ops: testPublicKey, "/proc/self/loginuid": "0"}, "prohibit-password", "no"},
		{"the administrator has logged in", files{ops: testPublicKey, "/proc/self/loginuid": "1000"}, "no", "no"},
		{"root has logged in by password",
			files{ops: testPublicKey, "/proc/self/loginuid": "0", sshdConfig: "PermitRootLogin yes\n" + debianSshdConfig}, "yes", "yes"},
		{"another administrator has logged in by password",
			files{ops: testPublicKey, "/etc/passwd": twoAdmins, "/proc/self/loginuid": "1001"}, "no", "yes"},
		{"the administrator is none of this host's accounts", files{ops: testPublicKey, "/proc/self/loginuid": "70001"}, "no", "yes"},
		{"nobody has logged in: a program does this", files{ops: testPublicKey, "/proc/self/loginuid": "4294967295"}, "no", "no"},
		{"sshd takes no keys", files{ops: testPublicKey, sshdConfig: "PubkeyAuthentication no\n" + debianSshdConfig},
			"without-password", "yes"},
		{"a key needs a password besides", files{ops: testPublicKey,
			sshdConfig: "AuthenticationMethods publickey,password\n" + debianSshdConfig}, "without-password", "yes"},
		{"a key alone is one of the ways",
			files{ops: testPublicKey, sshdConfig: "AuthenticationMethods publickey,password publickey\n" + debianSshdConfig}, "no", "no"},
		{"the key expires", files{ops: `expiry-time="20300101" ` + testPublicKey}, "without-password", "yes"},
		{"root is kept out, and has the only key",
			files{root: testPublicKey, sshdConfig: "PermitRootLogin no\n" + debianSshdConfig}, "no", "yes"},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, _ := sshdHost(t, debianSshdConfig)
			for path, text := range c.files {
				writeFile(t, h, path, text, 0o600)
			}
			withRules(t, sshdAccessRules()...)
			for range 2 { // the second pass must give the same result
				for id, status := range statuses(mustApply(t, h, Options{})) {
					if status == Failed || status == Noncompliant || status == Conflict {
						t.Errorf("%s is %s", id, status)
					}
				}
				settings, err := h.SshdSettings(t.Context())
				if err != nil {
					t.Fatal(err)
				}
				assertEqual(t, "PermitRootLogin", c.root, strings.Join(settings["permitrootlogin"], ""))
				assertEqual(t, "PasswordAuthentication", c.passwd, strings.Join(settings["passwordauthentication"], ""))
			}
		})
	}
}

func TestServiceAccountWithKeysKeepsAccess(t *testing.T) {
	// The second key follows the pgBackRest user guide.
	for _, key := range []string{testPublicKey,
		`no-agent-forwarding,command="/usr/bin/pgbackrest ${SSH_ORIGINAL_COMMAND#* }" ` + testPublicKey} {
		h, _ := sshdHost(t, debianSshdConfig)
		writeFile(t, h, "/var/lib/postgresql/.ssh/authorized_keys", key, 0o600)
		withRules(t, limitAccessRule())
		mustApply(t, h, Options{})
		settings, err := h.SshdSettings(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if denied := strings.Join(settings["denyusers"], " "); strings.Contains(denied, "postgres") ||
			!strings.Contains(denied, "haproxy") {
			t.Errorf("denied with the key %s: %s", key, denied)
		}
	}
}
