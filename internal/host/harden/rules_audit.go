package harden

import (
	"context"
	"runtime"
	"slices"
	"strings"
)

// auditRules returns the rules for auditd. Its logs are bounded (num_logs times max_log_file) unless the operator keeps them all,
// a full disk never halts the host, and no rule audits every execve.
func auditRules() []Rule {
	return []Rule{
		{
			ID: "audit-daemon", Title: "auditd runs", Profile: Strict,
			Why:        "actions cannot be traced without an audit log",
			Refs:       []string{"CIS Debian 12 1.1.0 6.2.1.1", "CIS Debian 12 1.1.0 6.2.1.2", "ANSSI R33", "ANSSI R73", "Lynis ACCT-9628"},
			Risk:       "up to 80 MB in /var/log/audit",
			SkipReason: SkipInContainer,
			Items:      fixedItems(Packages{Names: []string{"auditd"}}, Unit{Name: "auditd.service", State: Enabled}),
		},
		{
			ID: "audit-retention", Title: "auditd rotates its files, and a full disk stops auditd instead of the host", Profile: Strict,
			Why:        "an audit log that fills the disk would stop the database",
			Refs:       []string{"CIS Debian 12 1.1.0 6.2.2.1", "CIS Debian 12 1.1.0 6.2.2.4"},
			Risk:       "auditd starts rotating its logs and permanently deletes the oldest; max_log_file_action = KEEP_LOGS keeps all",
			SkipReason: SkipInContainer,
			Items: func(context.Context, *Host) ([]Item, error) {
				s := func(key, value string, ok func(string) bool) Setting {
					return Setting{Path: "/etc/audit/auditd.conf", Name: key, Value: value, Sep: " = ", OK: ok, Mode: 0o640,
						Service: &Service{Reload: [][]string{{"systemctl", "kill", "--signal=HUP", "auditd.service"}},
							Unit: "auditd.service"}}
				}
				return []Item{
					// On rotation, auditd immediately deletes all files beyond num_logs.
					s("max_log_file", "8", atLeast(6)),
					s("num_logs", "10", atLeast(2)),
					s("max_log_file_action", "ROTATE",
						func(v string) bool { return strings.EqualFold(v, "ROTATE") || strings.EqualFold(v, "KEEP_LOGS") }),
					s("space_left_action", "SYSLOG", keepsHostRunning),
					s("action_mail_acct", "root", func(v string) bool { return v != "" }),
					s("admin_space_left_action", "SUSPEND", keepsHostRunning),
					s("disk_full_action", "SUSPEND", keepsHostRunning),
					s("disk_error_action", "SUSPEND", keepsHostRunning),
				}, nil
			},
		},
		{
			ID: "audit-rules", Title: "Changes to accounts, permissions, time, network, logins and pgha's files are audited", Profile: Strict,
			Why: "intruders change these first",
			Refs: []string{"CIS Debian 12 1.1.0 6.2.3.1", "CIS Debian 12 1.1.0 6.2.3.3-5",
				"CIS Debian 12 1.1.0 6.2.3.8-19", "ANSSI R73", "Lynis ACCT-9630"},
			Risk:       "interactive commands are slightly slower; PostgreSQL and other services are not audited",
			SkipReason: SkipInContainer,
			Items: func(_ context.Context, h *Host) ([]Item, error) {
				return []Item{File{
					Path: auditRulesFile, Content: auditRuleset(h), Mode: 0o640,
					Service: &Service{Check: [][]string{{"augenrules", "--check"}},
						Reload: [][]string{{"augenrules", "--load"}}, Unit: "auditd.service"},
				}}, nil
			},
		},
		{
			ID: "audit-file-modes", Title: "Only root and its group can read audit rules and logs", Profile: Strict,
			Why:        "an attacker who knows the rules can evade them",
			Refs:       []string{"CIS Debian 12 1.1.0 6.2.4.1-7"},
			SkipReason: SkipInContainer,
			Items: func(_ context.Context, h *Host) ([]Item, error) {
				items := []Item{
					Perm{Path: "/var/log/audit", Max: 0o750, Owner: "root"},
					Perm{Path: "/etc/audit", Max: 0o750, Owner: "root", Group: "root"},
				}
				for _, pattern := range []string{"/etc/audit/*.conf", "/etc/audit/*.rules", "/etc/audit/rules.d/*.rules"} {
					paths, err := h.glob(pattern)
					if err != nil {
						return nil, err
					}
					for _, path := range paths {
						if path != auditRulesFile { // created with the right mode
							items = append(items, Perm{Path: path, Max: 0o640, Owner: "root", Group: "root"})
						}
					}
				}
				return items, nil
			},
		},
	}
}

// auditWatches lists the watched paths by ausearch key. Missing paths are skipped, because the kernel rejects them.
var auditWatches = []struct {
	key   string
	paths []string
}{
	{"scope", []string{"/etc/sudoers", "/etc/sudoers.d"}},
	{"sudo-log", []string{"/var/log/sudo.log"}},
	{"time-change", []string{"/etc/localtime"}},
	{"system-locale", []string{"/etc/issue", "/etc/issue.net", "/etc/hosts", "/etc/hostname", "/etc/networks", "/etc/network",
		"/etc/netplan", "/etc/NetworkManager", "/etc/systemd/network", "/etc/resolv.conf"}},
	{"identity", []string{"/etc/passwd", "/etc/group", "/etc/shadow", "/etc/gshadow",
		"/etc/security/opasswd", "/etc/nsswitch.conf", "/etc/pam.conf", "/etc/pam.d"}},
	{"sshd", []string{"/etc/ssh/sshd_config", "/etc/ssh/sshd_config.d"}},
	{"session", []string{"/var/run/utmp", "/var/log/wtmp", "/var/log/btmp"}},
	{"logins", []string{"/var/log/lastlog", "/var/run/faillock"}},
	{"MAC-policy", []string{"/etc/apparmor", "/etc/apparmor.d"}},
	{"cron", []string{"/etc/crontab", "/etc/cron.d", "/etc/cron.daily", "/etc/cron.hourly",
		"/etc/cron.weekly", "/etc/cron.monthly", "/var/spool/cron/crontabs"}},
	{"units", []string{"/etc/systemd/system"}},
	{"pgha", []string{"/etc/pgha", "/var/lib/pgha/pki", "/etc/systemd/system/pgha.service"}},
}

// alwaysWatched paths are watched even if missing, since their directory always exists.
var alwaysWatched = []string{"/var/log/sudo.log", "/var/log/wtmp", "/var/log/btmp",
	"/var/log/lastlog", "/var/run/utmp", "/var/run/faillock"}

const auditRulesFile = "/etc/audit/rules.d/50-pgha.rules"

// auditRuleset returns pgha's audit rules, omitting any that the operator already has. auditctl stops loading at a duplicate; -i
// makes it continue past duplicates that are spelled differently.
func auditRuleset(h *Host) string {
	var b strings.Builder
	b.WriteString("# Written by pgha harden; pgha harden revert removes it.\n-i\n")
	existing := operatorAuditRules(h)
	addLine := func(text string) {
		if !existing[text] {
			b.WriteString(text + "\n")
		}
	}
	// The gate is renewed in nftables several times a second. Auditing that would overflow the retained logs within a day.
	// Changes by logged-in users are still audited.
	addLine("-a always,exclude -F msgtype=NETFILTER_CFG -F auid=unset")
	for _, w := range auditWatches {
		for _, path := range w.paths {
			if slices.Contains(alwaysWatched, path) || h.Exists(path) {
				addLine("-w " + path + " -p wa -k " + w.key)
			}
		}
	}
	const humansOnly = " -F auid>=1000 -F auid!=unset"
	// Only x86 has the legacy syscalls and 32-bit programs. A rule with an unknown name fails to load.
	x86 := runtime.GOARCH == "amd64"
	addSyscalls := func(legacyCalls, calls, rest string) {
		if x86 && legacyCalls != "" {
			calls = legacyCalls + "," + calls
		}
		addLine("-a always,exit -F arch=b64 -S " + calls + rest)
		if x86 {
			addLine("-a always,exit -F arch=b32 -S " + calls + rest)
		}
	}
	addSyscalls("", "adjtimex,settimeofday", " -k time-change")
	addSyscalls("", "clock_settime", " -F a0=0x0 -k time-change")
	addSyscalls("", "sethostname,setdomainname", " -k system-locale")
	// Audit only logged-in users: services have no auid and are not slowed down.
	addSyscalls("chmod", "fchmod,fchmodat", humansOnly+" -k perm_mod")
	addSyscalls("chown,lchown", "fchown,fchownat", humansOnly+" -k perm_mod")
	addSyscalls("", "setxattr,lsetxattr,fsetxattr,removexattr,lremovexattr,fremovexattr", humansOnly+" -k perm_mod")
	addSyscalls("", "mount", humansOnly+" -k mounts")
	addSyscalls("unlink,rename", "unlinkat,renameat", humansOnly+" -k delete")
	addLine("-a always,exit -F arch=b64 -S init_module,finit_module,delete_module" + humansOnly + " -k kernel_modules")
	for _, p := range []struct{ path, key string }{
		{"/usr/bin/chcon", "perm_chng"},
		{"/usr/bin/setfacl", "perm_chng"},
		{"/usr/bin/chacl", "perm_chng"},
		{"/usr/sbin/usermod", "usermod"},
		{"/usr/bin/kmod", "kernel_modules"},
	} {
		if h.Exists(p.path) {
			addLine("-a always,exit -F path=" + p.path + " -F perm=x" + humansOnly + " -k " + p.key)
		}
	}
	return b.String()
}

// operatorAuditRules returns the operator's rule lines with whitespace normalized.
func operatorAuditRules(h *Host) map[string]bool {
	lines := map[string]bool{}
	paths, _ := h.glob("/etc/audit/rules.d/*.rules") // the pattern is valid
	for _, path := range paths {
		data, err := h.ReadFile(path)
		if err != nil || path == auditRulesFile {
			continue
		}
		for line := range strings.Lines(string(data)) {
			lines[strings.Join(strings.Fields(line), " ")] = true
		}
	}
	return lines
}

// keepsHostRunning reports whether an auditd action neither halts the host nor enters single-user mode.
func keepsHostRunning(v string) bool {
	action, _, _ := strings.Cut(strings.ToUpper(v), " ")
	switch action {
	case "IGNORE", "SYSLOG", "EMAIL", "EXEC", "ROTATE", "SUSPEND":
		return true
	}
	return false
}
