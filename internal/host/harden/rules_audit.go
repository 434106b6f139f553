package harden

import (
	"context"
	"runtime"
	"slices"
	"strings"
)

// What auditd writes is bounded (num_logs times max_log_file) unless the operator keeps
// it all, it never stops the host when the disk is full, and no rule looks at every
// program that is started.

func auditRules() []Rule {
	return []Rule{
		{
			ID: "audit-daemon", Title: "auditd runs", Profile: Strict,
			Why:   "without a record nobody can say afterwards who did what",
			Refs:  []string{"CIS Debian 12 1.1.0 6.2.1.1", "CIS Debian 12 1.1.0 6.2.1.2", "ANSSI R33", "ANSSI R73", "Lynis ACCT-9628"},
			Risk:  "up to 80 MB in /var/log/audit",
			Needs: NoContainer,
			Want: func(context.Context, *Host) ([]Item, error) {
				return []Item{Packages{Names: []string{"auditd"}}, Unit{Name: "auditd.service", State: Enabled}}, nil
			},
		},
		{
			ID: "audit-retention", Title: "auditd rotates its files, and a full disk stops auditd instead of the host", Profile: Strict,
			Why:   "a record that fills the disk would stop the database",
			Refs:  []string{"CIS Debian 12 1.1.0 6.2.2.1", "CIS Debian 12 1.1.0 6.2.2.4"},
			Risk:  "where auditd has not rotated its files, it does now, and deletes the oldest for good; max_log_file_action = KEEP_LOGS keeps all",
			Needs: NoContainer,
			Want: func(context.Context, *Host) ([]Item, error) {
				s := func(key, value string, ok func(string) bool) Setting {
					return Setting{Path: "/etc/audit/auditd.conf", Name: key, Value: value, Sep: " = ", OK: ok, Mode: 0o640,
						Service: &Service{Reload: [][]string{{"systemctl", "kill", "--signal=HUP", "auditd.service"}}, Unit: "auditd.service"}}
				}
				soft := func(v string) bool {
					action, _, _ := strings.Cut(strings.ToUpper(v), " ")
					switch action {
					case "IGNORE", "SYSLOG", "EMAIL", "EXEC", "ROTATE", "SUSPEND":
						return true
					}
					return false
				}
				return []Item{
					// auditd deletes at once what is more than num_logs when it rotates.
					s("max_log_file", "8", atLeast(6)),
					s("num_logs", "10", atLeast(2)),
					s("max_log_file_action", "ROTATE", func(v string) bool { return strings.EqualFold(v, "ROTATE") || strings.EqualFold(v, "KEEP_LOGS") }),
					s("space_left_action", "SYSLOG", soft),
					s("action_mail_acct", "root", func(v string) bool { return v != "" }),
					s("admin_space_left_action", "SUSPEND", soft),
					s("disk_full_action", "SUSPEND", soft),
					s("disk_error_action", "SUSPEND", soft),
				}, nil
			},
		},
		{
			ID: "audit-rules", Title: "Changes to accounts, rights, time, network, logins and pgha's own files are recorded", Profile: Strict,
			Why:   "these are what an intruder changes first",
			Refs:  []string{"CIS Debian 12 1.1.0 6.2.3.1", "CIS Debian 12 1.1.0 6.2.3.3-5", "CIS Debian 12 1.1.0 6.2.3.8-19", "ANSSI R73", "Lynis ACCT-9630"},
			Risk:  "what people do in shells takes a little longer; PostgreSQL and other services are not looked at",
			Needs: NoContainer,
			Want: func(_ context.Context, h *Host) ([]Item, error) {
				return []Item{File{
					Path: auditRulesFile, Content: auditRuleset(h), Mode: 0o640,
					Service: &Service{Check: [][]string{{"augenrules", "--check"}}, Reload: [][]string{{"augenrules", "--load"}}, Unit: "auditd.service"},
				}}, nil
			},
		},
		{
			ID: "audit-file-modes", Title: "Only root and its group see what is audited", Profile: Strict,
			Why:   "who knows the rules knows how to get around them",
			Refs:  []string{"CIS Debian 12 1.1.0 6.2.4.1-7"},
			Needs: NoContainer,
			Want: func(_ context.Context, h *Host) ([]Item, error) {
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
						if path != auditRulesFile { // made with its mode
							items = append(items, Perm{Path: path, Max: 0o640, Owner: "root", Group: "root"})
						}
					}
				}
				return items, nil
			},
		},
	}
}

// auditWatches are paths whose change is recorded, by the name under which
// ausearch finds it. What is not there is left out: the kernel refuses it.
var auditWatches = []struct {
	key   string
	paths []string
}{
	{"scope", []string{"/etc/sudoers", "/etc/sudoers.d"}},
	{"sudo-log", []string{"/var/log/sudo.log"}},
	{"time-change", []string{"/etc/localtime"}},
	{"system-locale", []string{"/etc/issue", "/etc/issue.net", "/etc/hosts", "/etc/hostname", "/etc/networks", "/etc/network", "/etc/netplan", "/etc/NetworkManager", "/etc/systemd/network", "/etc/resolv.conf"}},
	{"identity", []string{"/etc/passwd", "/etc/group", "/etc/shadow", "/etc/gshadow", "/etc/security/opasswd", "/etc/nsswitch.conf", "/etc/pam.conf", "/etc/pam.d"}},
	{"sshd", []string{"/etc/ssh/sshd_config", "/etc/ssh/sshd_config.d"}},
	{"session", []string{"/var/run/utmp", "/var/log/wtmp", "/var/log/btmp"}},
	{"logins", []string{"/var/log/lastlog", "/var/run/faillock"}},
	{"MAC-policy", []string{"/etc/apparmor", "/etc/apparmor.d"}},
	{"cron", []string{"/etc/crontab", "/etc/cron.d", "/etc/cron.daily", "/etc/cron.hourly", "/etc/cron.weekly", "/etc/cron.monthly", "/var/spool/cron/crontabs"}},
	{"units", []string{"/etc/systemd/system"}},
	{"pgha", []string{"/etc/pgha", "/var/lib/pgha/pki", "/etc/systemd/system/pgha.service"}},
}

// madeLater are watched in any case: their directory is always there.
var madeLater = []string{"/var/log/sudo.log", "/var/log/wtmp", "/var/log/btmp", "/var/log/lastlog", "/var/run/utmp", "/var/run/faillock"}

const auditRulesFile = "/etc/audit/rules.d/50-pgha.rules"

// auditRuleset is what the operator's own rules leave to record. auditctl stops at a rule
// that the kernel has already, and loads none behind it; with -i it goes on, for rules
// that differ in their words alone.
func auditRuleset(h *Host) string {
	var b strings.Builder
	b.WriteString("# Written by pgha harden; pgha harden revert removes it.\n-i\n")
	others := otherAuditRules(h)
	line := func(text string) {
		if !others[text] {
			b.WriteString(text + "\n")
		}
	}
	// The gate is renewed in nftables some times a second, and the kernel records each: in a
	// day that is more than the logs that are kept. What people do there is recorded.
	line("-a always,exclude -F msgtype=NETFILTER_CFG -F auid=unset")
	for _, w := range auditWatches {
		for _, path := range w.paths {
			if slices.Contains(madeLater, path) || h.Exists(path) {
				line("-w " + path + " -p wa -k " + w.key)
			}
		}
	}
	const people = " -F auid>=1000 -F auid!=unset"
	// Only x86 has the calls of old, and programs for 32 bits; a rule with a name that is
	// not known is not loaded.
	x86 := runtime.GOARCH == "amd64"
	both := func(old, calls, rest string) {
		if x86 && old != "" {
			calls = old + "," + calls
		}
		line("-a always,exit -F arch=b64 -S " + calls + rest)
		if x86 {
			line("-a always,exit -F arch=b32 -S " + calls + rest)
		}
	}
	both("", "adjtimex,settimeofday", " -k time-change")
	both("", "clock_settime", " -F a0=0x0 -k time-change")
	both("", "sethostname,setdomainname", " -k system-locale")
	// Of people alone: services have no auid, and are not slowed down.
	both("chmod", "fchmod,fchmodat", people+" -k perm_mod")
	both("chown,lchown", "fchown,fchownat", people+" -k perm_mod")
	both("", "setxattr,lsetxattr,fsetxattr,removexattr,lremovexattr,fremovexattr", people+" -k perm_mod")
	both("", "mount", people+" -k mounts")
	both("unlink,rename", "unlinkat,renameat", people+" -k delete")
	line("-a always,exit -F arch=b64 -S init_module,finit_module,delete_module" + people + " -k kernel_modules")
	for _, p := range []struct{ path, key string }{
		{"/usr/bin/chcon", "perm_chng"},
		{"/usr/bin/setfacl", "perm_chng"},
		{"/usr/bin/chacl", "perm_chng"},
		{"/usr/sbin/usermod", "usermod"},
		{"/usr/bin/kmod", "kernel_modules"},
	} {
		if h.Exists(p.path) {
			line("-a always,exit -F path=" + p.path + " -F perm=x" + people + " -k " + p.key)
		}
	}
	return b.String()
}

// otherAuditRules are the lines of the operator's own rules, with single spaces.
func otherAuditRules(h *Host) map[string]bool {
	lines := map[string]bool{}
	paths, _ := h.glob("/etc/audit/rules.d/*.rules") // the pattern is good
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
