//go:build integration || full

package harden

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// rulePrerequisites sets up state that another rule or a package would provide.
var rulePrerequisites = map[string]func(*fakeDebian){
	"audit-retention":   func(d *fakeDebian) { d.mustRun("apt-get", "install", "auditd") },
	"audit-file-modes":  func(d *fakeDebian) { d.mustRun("apt-get", "install", "auditd") },
	"rsyslog-file-mode": func(d *fakeDebian) { d.write("/etc/rsyslog.conf", "$FileCreateMode 0644\n", 0o644) },
	"time-sync": func(d *fakeDebian) {
		d.mustRun("apt-get", "install", "systemd-timesyncd")
	},
	"sudo-file-modes": func(d *fakeDebian) { d.write("/etc/sudoers", d.read("/etc/sudoers"), 0o644) },
}

// TestRulesOnDebian checks that each modifying rule is noncompliant on stock Debian, applies idempotently and reverts exactly.
func TestRulesOnDebian(t *testing.T) {
	for _, rule := range userlandRules() {
		if isProbeOnly(t, rule) || strings.HasPrefix(rule.ID, "service-") && rule.ID != "service-avahi" {
			continue
		}
		t.Run(rule.ID, func(t *testing.T) {
			d := newFakeDebian(t)
			if f := rulePrerequisites[rule.ID]; f != nil {
				f(d)
			}
			original := d.snapshot()
			o := Options{Profile: Strict, IDs: []string{rule.ID}}
			requireStatus(t, d, Check, o, Noncompliant)
			requireStatus(t, d, Apply, o, Applied)
			requireStatus(t, d, Check, o, OK)
			applied := d.snapshot()
			requireStatus(t, d, Apply, o, OK)
			if diff := cmp.Diff(applied, d.snapshot()); diff != "" {
				t.Errorf("applying it again changes something (-once +twice):\n%s", diff)
			}
			if err := Revert(t.Context(), d.Host, Options{IDs: o.IDs}); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(original, d.snapshot()); diff != "" {
				t.Errorf("after revert it is not as before (-before +after):\n%s", diff)
			}
		})
	}
}

func requireStatus(t *testing.T, d *fakeDebian, do func(context.Context, *Host, Options) (Report, error), o Options, want Status) {
	t.Helper()
	r, err := do(t.Context(), d.Host, o)
	if err != nil {
		t.Fatal(err)
	}
	if len(r.Results) != 1 || r.Results[0].Status != want {
		t.Fatalf("got %+v, want status %s\ncommands: %s", r.Results, want, strings.Join(d.commands, "\n"))
	}
}

func isProbeOnly(t *testing.T, rule Rule) bool {
	d := newFakeDebian(t)
	if f := rulePrerequisites[rule.ID]; f != nil {
		f(d)
	}
	items, err := rule.Items(t.Context(), d.Host)
	if err != nil {
		t.Fatal(err)
	}
	return !slices.ContainsFunc(items, func(i Item) bool { _, probe := i.(Probe); return !probe })
}

func TestStrictProfileAppliesAndReverts(t *testing.T) {
	d := newFakeDebian(t)
	original := d.snapshot()
	var ids []string
	for _, r := range userlandRules() {
		ids = append(ids, r.ID)
	}
	o := Options{Profile: Strict, IDs: ids}
	r, err := Apply(t.Context(), d.Host, o)
	if err != nil {
		t.Fatal(err)
	}
	for _, result := range r.Results {
		if !slices.Contains([]Status{OK, Applied, Skipped}, result.Status) {
			t.Errorf("%s is %s: %s", result.ID, result.Status, result.Note)
		}
	}
	if err := Revert(t.Context(), d.Host, Options{}); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(original, d.snapshot()); diff != "" {
		t.Errorf("after revert it is not as before (-before +after):\n%s", diff)
	}
}

func TestProbesDetectViolations(t *testing.T) {
	add := func(path, text string) func(*fakeDebian) {
		return func(d *fakeDebian) { d.write(path, d.read(path)+text, 0o644) }
	}
	for _, c := range []struct {
		id, found string
		violate   func(*fakeDebian)
	}{
		{"sudo-asks", "NOPASSWD", add("/etc/sudoers", "ann ALL=(ALL) NOPASSWD: ALL\n")},
		{"sudo-asks", "!authenticate", add("/etc/sudoers", "Defaults:ann !authenticate\n")},
		{"accounts-root", "toor", add("/etc/passwd", "toor:x:0:0::/:/bin/sh\n")},
		{"accounts-empty-password", "bob", func(d *fakeDebian) {
			add("/etc/passwd", "bob:x:1001:1001::/home/bob:/bin/sh\n")(d)
			add("/etc/shadow", "bob::1:0:99999:7:::\n")(d)
		}},
		{"accounts-service-shell", "games", add("/etc/passwd", "games:x:5:60::/:/bin/sh\n")},
		{"accounts-unique", "ann and bob (1000)", add("/etc/passwd", "bob:x:1000:1000::/home/bob:/bin/sh\n")},
		{"people-password-old", "passwd ann", func(d *fakeDebian) {
			d.write("/etc/shadow", regexp.MustCompile(`(?m)^(ann:[^:]*):\d+`).ReplaceAllString(d.read("/etc/shadow"), "$1:1000"), 0o640)
		}},
		{"home-modes", "runuser -u root -- chmod 0640 /home/ann/.profile", func(d *fakeDebian) {
			d.write("/home/ann/.profile", "", 0o644) // harmless while the home is private
			if err := os.Chmod(d.Path("/home/ann"), 0o755); err != nil {
				d.t.Fatal(err)
			}
		}},
		{"accounts-key-only-age", "chage -M -1 -I -1 ann", func(d *fakeDebian) {
			d.write("/etc/shadow",
				regexp.MustCompile(`(?m)^ann:.*$`).ReplaceAllString(d.read("/etc/shadow"), "ann:!:20000:0:365:7:45::"), 0o640)
		}},
		{"updates-signed", "sources.list", add("/etc/apt/sources.list", "deb [trusted=yes] http://x/ ./\n")},
		{"mail-local", "port 25", add("/proc/net/tcp", "   1: 00000000:0019 00000000:0000 0A 00000000:00000000 00:00000000 00000000     0        0 24561\n")},
		{"files-world-writable", "/etc/open", func(d *fakeDebian) { d.write("/etc/open", "", 0o666) }},
		{"files-unowned", "/etc/whose", func(d *fakeDebian) {
			d.write("/etc/whose", "", 0o644)
			if err := chown(d.Path("/etc/whose"), 4242); err != nil {
				d.t.Fatal(err)
			}
		}},
		{"files-setuid", "/usr/bin/rootme", func(d *fakeDebian) { d.write("/usr/bin/rootme", "", 0o755|fsSetuid) }},
	} {
		t.Run(c.id, func(t *testing.T) {
			d := newFakeDebian(t)
			d.write("/etc/shadow", d.read("/etc/shadow"), 0o640)
			o := Options{Profile: Strict, IDs: []string{c.id}}
			requireStatus(t, d, Check, o, OK)
			c.violate(d)
			original := d.snapshot()
			r, err := Apply(t.Context(), d.Host, o)
			if err != nil {
				t.Fatal(err)
			}
			if got := r.Results[0]; got.Status != Noncompliant || !strings.Contains(strings.Join(got.Found, " "), c.found) {
				t.Errorf("got %+v, want it found: %s", got, c.found)
			}
			if diff := cmp.Diff(original, d.snapshot()); diff != "" {
				t.Errorf("it was changed:\n%s", diff)
			}
		})
	}
}

// TestFaillockOrder checks that only wrong passwords are counted. Scanners expect the same module order.
func TestFaillockOrder(t *testing.T) {
	d := newFakeDebian(t)
	r, err := Apply(t.Context(), d.Host,
		Options{Profile: Strict, IDs: []string{"pam-password-quality", "pam-password-history", "pam-faillock", "pam-no-empty-password"}})
	if err != nil || !r.IsCompliant() {
		t.Fatalf("%+v: %v", r, err)
	}
	for path, want := range map[string]string{
		commonAuth: `(?s)\nauth\s+required\s+pam_faillock\.so preauth *\n` +
			`auth\s+\[success=3 default=ignore\]\s+pam_unix\.so try_first_pass *\n` +
			`auth\s+\[default=die\]\s+pam_faillock\.so authfail *\n` +
			`auth\s+sufficient\s+pam_faillock\.so authsucc *\n` +
			`# here's the fallback[^\n]*\nauth\s+requisite\s+pam_deny\.so`,
		"/etc/pam.d/common-account": `(?s)\naccount\s+required\s+pam_faillock\.so *\naccount\s+\[success=1`,
		commonPassword: `(?s)\npassword\s+requisite\s+pam_pwquality\.so retry=3 *\n` +
			`password\s+requisite\s+pam_pwhistory\.so remember=24 enforce_for_root try_first_pass use_authtok *\n` +
			`password\s+\[success=1 default=ignore\]\s+pam_unix\.so obscure use_authtok try_first_pass yescrypt`,
	} {
		if text := d.read(path); !regexp.MustCompile(want).MatchString(text) {
			t.Errorf("%s is:\n%s", path, text)
		}
	}
	// Regenerating the files for another package must not restore nullok.
	d.mustRun("pam-auth-update", "--package")
	if text := d.read(commonAuth); strings.Contains(text, "nullok") {
		t.Errorf("nullok is back after an upgrade:\n%s", text)
	}
}

// TestAuditRuleset checks that there are no execve rules, which slow every program, and no duplicates, which abort loading.
func TestAuditRuleset(t *testing.T) {
	d := newFakeDebian(t)
	d.write("/etc/pgha/config.yaml", "", 0o600)
	d.write("/etc/audit/rules.d/50-identity.rules", "# ours\n-w /etc/group  -p wa -k identity\n-i\n", 0o640)
	d.write("/etc/audit/rules.d/50-pgha.rules", auditRuleset(d.Host), 0o640)
	rules := auditRuleset(d.Host)
	for _, want := range []string{"revert removes it.\n-i\n-a always,exclude ", "-w /etc/pgha -p wa -k pgha\n",
		"-w /etc/sudoers -p wa -k scope\n", "-w /etc/shadow -p wa -k identity\n"} {
		if !strings.Contains(rules, want) {
			t.Errorf("%q is not in:\n%s", want, rules)
		}
	}
	for _, forbidden := range []string{"execve", "-e 2", "-f 2", "/var/lib/pgha/pki", "/etc/netplan", "-w /etc/group "} {
		if strings.Contains(rules, forbidden) {
			t.Errorf("%q is in:\n%s", forbidden, rules)
		}
	}
}

// On Ubuntu a group can write to /var/log. Links there must not lead root to other files.
func TestGroupWritableLogDirectory(t *testing.T) {
	h, _ := newTestHost(t)
	for _, path := range []string{"/var/log/installer/status", "/etc/first", "/etc/second"} {
		writeFile(t, h, path, "", 0o644)
	}
	if err := errors.Join(os.Chmod(h.Path("/var/log"), 0o775), os.Symlink("../../etc", h.Path("/var/log/soft")),
		os.Link(h.Path("/etc/second"), h.Path("/var/log/hard"))); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]os.FileMode{"installer/status": 0o640, "soft/first": 0o644, "hard": 0o644} {
		applyErr := Perm{Path: "/var/log/" + path, Max: 0o640}.apply(t.Context(), h)
		info, err := os.Stat(h.Path("/var/log/" + path))
		if err != nil {
			t.Fatal(err)
		}
		if info.Mode() != want {
			t.Errorf("%s has mode %v, want %v (error: %v)", path, info.Mode(), want, applyErr)
		}
	}
}

// TestRulesOnDebian13 covers a release with no UMASK in login.defs and no login records.
func TestRulesOnDebian13(t *testing.T) {
	d := newFakeDebian(t)
	d.write("/etc/os-release", "ID=debian\nVERSION_ID=\"13\"\n", 0o644)
	d.write(loginDefs, "PASS_MAX_DAYS\t99999\nENCRYPT_METHOD YESCRYPT\n", 0o644)
	d.write("/usr/lib/tmpfiles.d/var.conf", "d /var/log 0755 - - -\n", 0o644)
	original := d.snapshot()
	requireStatus(t, d, Check, Options{Profile: Server, IDs: []string{"log-login-modes"}}, Skipped)
	requireStatus(t, d, Check, Options{Profile: Server, IDs: []string{"login-defs-hash"}}, OK)
	o := Options{Profile: Server, IDs: []string{"login-defs-umask"}}
	requireStatus(t, d, Apply, o, Applied)
	if text := d.read(loginDefs); !strings.HasSuffix(text, "\nUMASK\t027\n") {
		t.Errorf("login.defs is:\n%s", text)
	}
	if err := Revert(t.Context(), d.Host, Options{}); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(original, d.snapshot()); diff != "" {
		t.Errorf("after revert it is not as before (-before +after):\n%s", diff)
	}
}

func TestTimeServersAreKept(t *testing.T) {
	d := newFakeDebian(t)
	d.mustRun("apt-get", "install", timesyncd[:len(timesyncd)-len(".service")])
	d.write("/etc/systemd/timesyncd.conf", "[Time]\nNTP=10.0.0.1\n", 0o644)
	requireStatus(t, d, Apply, Options{Profile: Server, IDs: []string{"time-servers"}}, OK)
	d = newFakeDebian(t)
	d.write("/usr/lib/systemd/system/chrony.service", "", 0o644)
	requireStatus(t, d, Apply, Options{Profile: Server, IDs: []string{"time-servers"}}, Skipped)
	o := Options{Profile: Server, IDs: []string{"time-sync"}}
	requireStatus(t, d, Apply, o, Applied)
	if d.installed["systemd-timesyncd"] || !d.active["chrony.service"] {
		t.Errorf("chrony was not kept: %s", strings.Join(d.commands, "\n"))
	}
}

func TestStricterSettingsAreKept(t *testing.T) {
	for _, c := range []struct{ id, path, text string }{
		{"pam-password-quality", pwqualityConf, "minlen = 16\ndifok = 5\nmaxrepeat = 2\nmaxsequence = 2\ndcredit = -2\nucredit = -2\nocredit = -2\nlcredit = -2\n"},
		{"pam-faillock", faillockConf, "deny = 3\nunlock_time = 0\nfail_interval = 100000\n"},
		{"pam-faillock-root", faillockConf, "root_unlock_time = 3600\n"},
		{"audit-retention", "/etc/audit/auditd.conf", "max_log_file = 500\nnum_logs = 5\nmax_log_file_action = keep_logs\nspace_left_action = exec /usr/local/bin/archive\n"},
		{"audit-retention", "/etc/audit/auditd.conf", "num_logs = 900\nmax_log_file_action = ROTATE\n"},
	} {
		t.Run(c.id, func(t *testing.T) {
			d := newFakeDebian(t)
			d.mustRun("apt-get", "install", "auditd", "libpam-pwquality")
			d.write(c.path, c.text, 0o640)
			requireStatus(t, d, Apply, Options{Profile: Strict, IDs: []string{c.id}}, Applied)
			got := d.read(c.path)
			for line := range strings.Lines(c.text) {
				if !strings.Contains("\n"+got, "\n"+line) {
					t.Errorf("%q is not in:\n%s", line, got)
				}
			}
		})
	}
}

// TestStricterPwqualityDropInsAreKept checks that the main file, which is read last, does not loosen the drop-ins.
func TestStricterPwqualityDropInsAreKept(t *testing.T) {
	d := newFakeDebian(t)
	d.write("/etc/security/pwquality.conf.d/10-company.conf", "minlen = 20\ndifok = 7\nmaxrepeat = 0\n", 0o644)
	d.write("/etc/security/pwquality.conf.d/20-company.conf", "minlen = 16\n", 0o644)
	o := Options{Profile: Server, IDs: []string{"pam-password-quality"}}
	requireStatus(t, d, Apply, o, Applied)
	requireStatus(t, d, Check, o, OK)
	for _, want := range []string{"\nminlen = 16\n", "\ndifok = 7\n", "\nmaxrepeat = 3\n"} {
		if text := d.read(pwqualityConf); !strings.Contains(text, want) {
			t.Errorf("%q is not in:\n%s", want, text)
		}
	}
}

// TestStricterSudoDefaultsAreKept checks that pgha's file, which is read later, does not loosen the operator's settings.
func TestStricterSudoDefaultsAreKept(t *testing.T) {
	const log, short = "Defaults logfile=\"/var/log/sudo.log\"\n", "Defaults timestamp_timeout=15\n"
	for _, c := range []struct{ name, path, text, want string }{
		{"nothing", "/etc/sudoers.d/company", "", log + short},
		{"stricter", "/etc/sudoers", "Defaults env_reset, \\\n\ttimestamp_timeout=0\nDefaults\tlogfile = /srv/log/sudo\n", ""},
		{"as strict, in a file of its own", "/etc/sudoers.d/company", "Defaults timestamp_timeout=2.5,logfile=\"/srv/log/sudo\"\n", ""},
		{"looser", "/etc/sudoers", "Defaults timestamp_timeout=60\n", log + short},
		{"never asks again", "/etc/sudoers", "Defaults timestamp_timeout=-1\n", log + short},
		{"for one account", "/etc/sudoers", "Defaults:ann timestamp_timeout=0, logfile=/srv/log/ann\n", log + short},
		{"in a comment", "/etc/sudoers", "Defaults env_reset # timestamp_timeout=0\n#Defaults logfile=/x\n", log + short},
		{"in a file that sudo does not read", "/etc/sudoers.d/company.bak", "Defaults timestamp_timeout=0\n", log + short},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newFakeDebian(t)
			d.write(c.path, c.text, 0o440)
			o := Options{Profile: Server, IDs: []string{"sudo-defaults"}}
			requireStatus(t, d, Apply, o, Applied)
			requireStatus(t, d, Check, o, OK)
			assertEqual(t, "pgha's file", "# Written by pgha harden; pgha harden revert removes it.\nDefaults use_pty\n"+c.want,
				d.read("/etc/sudoers.d/50-pgha"))
			assertEqual(t, "pgha's log is rotated", c.want != "", d.Exists("/etc/logrotate.d/pgha-sudo"))
		})
	}
}

func TestStricterUmaskAndTimeoutAreKept(t *testing.T) {
	d := newFakeDebian(t)
	d.write("/etc/profile.d/10-company.sh", "  umask 0077\n", 0o644)
	o := Options{Profile: Server, IDs: []string{"shell-umask"}}
	requireStatus(t, d, Apply, o, Applied)
	requireStatus(t, d, Check, o, OK)
	for _, path := range []string{umaskScript, bashrc} {
		if text := d.read(path); !strings.Contains(text, "\numask 077\n") {
			t.Errorf("%s is:\n%s", path, text)
		}
	}
	d.remove("/etc/profile.d/10-company.sh")
	requireStatus(t, d, Check, o, Noncompliant)
	for _, c := range []struct{ before, want string }{
		{"unset TMOUT", "900"}, {"TMOUT=0", "900"}, {"TMOUT=3600", "900"}, {"TMOUT=600", "600"}, {"readonly TMOUT=300", "300"},
	} {
		out, err := exec.CommandContext(t.Context(), "bash", "-c", c.before+"\n"+shellTimeoutScript+"echo $TMOUT").CombinedOutput()
		if err != nil {
			t.Fatal(err)
		}
		assertEqual(t, c.before, c.want+"\n", string(out))
	}
}

func TestServicesInUseKeepRunning(t *testing.T) {
	const telnet = "#:STANDARD:\n#ident stream tcp nowait identd /usr/sbin/identd\ntelnet stream tcp nowait telnetd /usr/sbin/tcpd /usr/sbin/in.telnetd\n"
	const git = "git stream tcp nowait nobody /usr/bin/git git daemon --inetd\n"
	for _, c := range []struct {
		id, unit, path, text string
		note                 string // "" if the service must stop
	}{
		{"nfs-server", "nfs-server", "/var/lib/nfs/etab", "", ""},
		{"nfs-server", "nfs-server", "/var/lib/nfs/etab", "/srv/backup\t10.0.0.0/24(rw,sync)\n", "/srv/backup"},
		{"rpcbind", "rpcbind", "/var/lib/nfs/etab", "", ""},
		{"rpcbind", "rpcbind", "/var/lib/nfs/etab", "/srv/backup\t10.0.0.0/24(rw,sync)\n", "/srv/backup"},
		{"rpcbind", "rpcbind", "/proc/mounts", "nas:/x /mnt nfs rw 0 0\n", "mounted"},
		{"nis", "ypbind", "/etc/nsswitch.conf", "passwd: files\nnetgroup: nis\n", ""},
		{"nis", "ypbind", "/etc/nsswitch.conf", "passwd: files nis\n", "log in"},
		{"telnet", "openbsd-inetd", "/etc/inetd.conf", telnet, ""},
		{"telnet", "openbsd-inetd", "/etc/inetd.conf", telnet + git, "git"},
		{"telnet", "inetutils-inetd", "/etc/inetd.d/git", git, "git"},
		{"xinetd", "xinetd", "/etc/xinetd.d/echo", "# default: off\nservice echo\n{\n\tdisable\t\t= yes\n\ttype = INTERNAL\n}\nservice telnet\n{\n}\n", ""},
		{"xinetd", "xinetd", "/etc/xinetd.d/git", "service git\n{\n\tdisable = no\n\tserver = /usr/bin/git\n}\n", "git"},
	} {
		t.Run(c.id, func(t *testing.T) {
			d := newFakeDebian(t)
			d.write("/usr/lib/systemd/system/"+c.unit+".service", "", 0o644)
			d.active[c.unit+".service"] = true
			d.write(c.path, c.text, 0o644)
			r, err := Apply(t.Context(), d.Host, Options{Profile: Server, IDs: []string{"service-" + c.id}})
			if err != nil {
				t.Fatal(err)
			}
			if stays := c.note != ""; d.active[c.unit+".service"] != stays || !strings.Contains(r.Results[0].Note, c.note) {
				t.Errorf("with %q in %s it runs: %v; %+v", c.text, c.path, !stays, r.Results[0])
			}
		})
	}
}

// TestAideExcludesData checks that the data is excluded in any location: a daily scan would be too expensive.
func TestAideExcludesData(t *testing.T) {
	d := newFakeDebian(t)
	d.write("/etc/pgha/pgha.yml", "postgres:\n  data_dir: /srv/db/15\n", 0o600)
	conf := aideConf(d.Host)
	for _, want := range []string{"!/srv/db/15\n", "!/var/lib/postgresql\n", "!/var/lib/pgha\n"} {
		if !strings.Contains(conf, want) {
			t.Errorf("%q is not in:\n%s", want, conf)
		}
	}
}

// TestServiceAccountsDoNotAge checks that password aging skips root, service accounts and users that it would lock out.
func TestServiceAccountsDoNotAge(t *testing.T) {
	d := newFakeDebian(t)
	o := Options{Profile: Strict, IDs: []string{"people-password-age"}}
	requireStatus(t, d, Apply, o, Applied)
	text := d.read("/etc/shadow")
	for line := range strings.Lines(text) {
		f := strings.Split(line, ":")
		if age := f[4] == "365"; age != (f[0] == "ann") {
			t.Errorf("%s has an age of %q", f[0], f[4])
		}
	}
	d = newFakeDebian(t)
	d.write("/etc/shadow", regexp.MustCompile(`(?m)^(ann:[^:]*):\d+`).ReplaceAllString(d.read("/etc/shadow"), "$1:1000"), 0o640)
	original := d.read("/etc/shadow")
	requireStatus(t, d, Apply, o, OK)
	if got := d.read("/etc/shadow"); got != original {
		t.Errorf("who has an old password would be locked out:\n%s", got)
	}
}
